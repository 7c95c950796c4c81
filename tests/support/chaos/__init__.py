"""Seeded faults on pools of real node processes, and an auditor that checks every green status against the disks.

`campaign` runs several `trial`s, each a pool in a process and a network of its own. In a trial, `workload` changes
files and notes that in the `ledger`, `faults` breaks the `nodes`, and `auditor` compares the ledger with what `folders`
reads from the data folders. `originals` deletes watched files on a node's word. Two trials are of another kind:
`night_trial` switches whole machines off and on, and in `household` features meet each other.
"""

"""Seeded faults on pools of real node processes, and an auditor that checks every green status against the disks.

`campaign` runs several `trial`s, each a pool in a process and a network of its own. In a trial, `workload` changes
files and notes that in the `ledger`, `faults` breaks the `nodes`, and `auditor` compares the ledger with what `folders`
reads from the data folders. `household` is a trial of another kind, in which features meet each other.
"""

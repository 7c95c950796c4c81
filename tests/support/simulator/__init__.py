"""Runs a whole pool in one thread and in virtual time, so that one seed always gives one trace.

`simulation` is the entry point. It drives the real engine, namespace, gossip and planner over a simulated network and
simulated disks. `safety` and `liveness` hold the invariants that it checks. Unlike other test code, this package is
checked by mypy, because it must follow the engine's events and effects.
"""

"""Test support that ships with ralnode, for its own tests and those of plugins.

The `*_contract.py` modules are pytest suites that a plugin subclasses to prove that it fills its role; read
planner_contract.py first. The `memory_*.py` modules are in-memory stand-ins for a peer and for the tree of files.
"""

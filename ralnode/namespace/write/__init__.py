"""Local changes to the namespace. `WriteBatch` in batch.py has the basic operations; the other modules support it or
build on it.
"""

"""Implements files in the pool, on top of the block layer and the namespace.

- ingest/ chunks and hashes incoming content.
- write/ finds space for the blocks, stores them, and commits their rows to the namespace.
- tree/ is the file tree that commands, the web page and gateways see.
"""

"""Fills the pool from a snapshot, for `ralnode offsite restore`.

The command reads the snapshot (snapshot_tree.py) and streams it (transfer.py) to its node (receiver.py). Each file is
committed whole together with its attributes, so the pool itself shows where an interrupted restore goes on.
procedure.py has the order of the steps, and marker.py keeps off-site runs away until they are done.
"""

"""Scans, chunks and hashes local files. The node and the command line share this code.

The package knows neither the store nor the namespace, so that a short command can import it quickly. walk.py lists a
tree as `Item`s (model.py), hashing.py cuts files into leaves, and dag_assembly.py builds each file's DAG from them.
"""

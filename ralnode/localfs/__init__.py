"""Walks, chunks and hashes local files. The node and the command line share this code."""

"""The one write path. Every entrance hands its blocks and names to a `WriteTransaction` (transaction.py).

Nothing here imports the block producers in node/add, or node/tree.
"""

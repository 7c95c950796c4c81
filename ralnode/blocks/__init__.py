"""Moves blocks between this node's store, its peers and its readers.

- fetch.py and inventory.py carry out the engine's effects: fetching, listing, releasing and deleting blocks.
- reader.py opens files and folders, and finder.py gets their blocks from the store or from peers.
- writer.py stores blocks in groups, and gc_guard.py protects them until a file refers to them.
- expiry/ deletes the cached blocks of expired contents.
- scrub.py checks the stored blocks against their hashes.

The package ralnode/files builds on this one.
"""

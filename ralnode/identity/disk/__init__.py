"""Watches the data folder and the files in it that do not belong to the block store, which watches its own."""

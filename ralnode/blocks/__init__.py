"""Blocks in and out of the store: fetching, reading, letting go, checking, deleting."""

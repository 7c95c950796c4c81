"""Keeps the helpers that `ralnode.testing` offered to plugin authors in release 5bd0c8b."""

"""Keeps the helpers that `ralnode.testing` offered to plugin authors in the first release."""

"""Detects damage to `names.db` and repairs it."""

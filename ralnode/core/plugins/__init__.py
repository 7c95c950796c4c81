"""Finds plugins, loads them, selects a provider for each role and constructs it."""

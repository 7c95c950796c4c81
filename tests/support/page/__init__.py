"""Clients of the web page, and nodes that serve it."""

"""Starts, watches and restarts the services of a node."""

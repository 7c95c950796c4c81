"""Real tables of names without the rest of a node."""

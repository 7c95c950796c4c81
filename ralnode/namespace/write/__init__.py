"""Local changes to the namespace."""

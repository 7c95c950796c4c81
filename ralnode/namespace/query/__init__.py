"""Read-only queries of the namespace."""

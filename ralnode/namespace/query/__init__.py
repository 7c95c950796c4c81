"""Read-only queries of the namespace: listings, history, the trash, searches and totals. Start with queries.py."""

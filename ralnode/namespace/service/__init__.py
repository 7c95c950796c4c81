"""The asyncio services through which a node reads, changes, synchronises and repairs its namespace. Start with
database.py.
"""

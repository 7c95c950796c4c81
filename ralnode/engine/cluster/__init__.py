"""Membership, node records, anti-entropy and clocks."""

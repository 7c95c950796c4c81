"""Computes the delta that a peer lacks, and merges the deltas that peers send. service/peer_sync.py transports them."""

"""Computes the delta that a peer lacks (delta_encoder.py), and decodes and merges the deltas that peers send (delta.py,
merge.py). service/peer_sync.py transports them.
"""

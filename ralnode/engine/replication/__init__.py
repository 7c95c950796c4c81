"""Fetches the replicas that the plan assigns to this node, and releases the others."""

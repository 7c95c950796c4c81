"""Decides when to compute a plan, for which nodes, and how much space this node offers."""

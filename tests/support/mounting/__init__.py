"""Real mounts, and programs that use them."""

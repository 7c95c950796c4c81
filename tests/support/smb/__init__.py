"""Real Samba servers for the shares of a pool, and a small client."""

"""What decides which tests run, and under which conditions: tiers, parts, the network and the user."""

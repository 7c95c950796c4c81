"""Real nodes and pools of them. `fixtures` has the two usual ways to start one."""

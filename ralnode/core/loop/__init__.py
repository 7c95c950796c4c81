"""The core loop, and what feeds it: saving, exchange of state, UDP, planning."""

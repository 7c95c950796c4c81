"""The in-memory index of all contents and of the blocks that they consist of."""

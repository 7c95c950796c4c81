"""Keys, the join code, the data folder and its backup."""

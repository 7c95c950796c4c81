"""Configuration, and finding and loading plugins."""

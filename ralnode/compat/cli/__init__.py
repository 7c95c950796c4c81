"""Adapters for the commands, flags and JSON keys of earlier releases. `--help` shows none of them."""

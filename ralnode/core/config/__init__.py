"""This package reads a node's configuration from a TOML file, the environment and command-line flags.

Start with effective.py, which combines the three sources. schema.py lists the settings, and parsing.py checks their
values.
"""

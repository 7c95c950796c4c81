"""Lets what belongs to a file or folder follow it when it is renamed."""

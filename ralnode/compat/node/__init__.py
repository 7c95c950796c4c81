"""Adapters for the settings, control commands and metrics of earlier releases."""

"""Adapters that keep programs and plugins of earlier releases working. Nothing new is built on them."""

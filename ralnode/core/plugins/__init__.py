"""This package turns installed plugins into the objects that a node runs.

finder.py finds the plugins, host.py imports them and collects their providers, selection.py chooses the providers for
each role, and construction.py builds them.
"""

"""Control commands: what a running node can be asked and told. `registry.py` has the table.

Nothing is imported here: the command line needs what they answer, not the node that they run on.
"""

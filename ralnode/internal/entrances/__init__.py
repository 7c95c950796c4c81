"""The rules on which the page and the gateways must agree, and the optional extensions of the tree that they use.

These modules know only `ralnode.api`, so a plugin that imports them still works without the node's internals.
"""

"""The node's access to the table of names. Adding, reading and the tree are built on it."""

"""The unix socket through which the command line talks to a node."""

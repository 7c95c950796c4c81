"""The control socket: the Unix socket through which the command line talks to its node. protocol/ holds the messages;
the other modules are the node's side.
"""

"""The messages of the control socket, which the node and the command line share."""

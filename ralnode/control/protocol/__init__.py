"""The messages of the control socket, which the node and the command line share. This package never imports the node.

A command is declared by its handler in control/commands/, whose signature names its parameters (parameters.py) and its
answer (answers.py). The messages of clock.py, links.py and uploads.py are kept apart, since few commands need to load them.
"""

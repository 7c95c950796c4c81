"""This package starts, watches, restarts and stops the services of a node.

supervisor.py handles one service, services.py all the optional ones together, and background.py isolates the plugins of
the role `service`.
"""

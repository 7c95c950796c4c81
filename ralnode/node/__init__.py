"""This package assembles a running node from the other packages, and holds the commands that start one.

main.py runs the process, node.py defines `Node`, assembly.py builds its parts, and api.py presents it to plugins and
peers.
"""

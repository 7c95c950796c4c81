"""This package detects failures of the data folder and of its files, except those of the block store, which monitors
its own. monitor.py turns the failures into problems of the node. open_folder.py notices a disk that has gone, and
stalls.py notices a disk that hangs.
"""

"""The handlers of the control commands, with which a running node is queried and changed. registry.py lists and
dispatches them.
"""

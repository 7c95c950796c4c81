"""The handlers of the control commands, with which a running node is queried and changed. Each handler declares
its command with `@command` (declaration.py), and registry.py dispatches the requests.
"""

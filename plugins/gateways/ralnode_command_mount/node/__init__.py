"""The node's side of a mount. It answers the requests of messages.py from the namespace, and through the write path."""

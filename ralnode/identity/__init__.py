"""A node's identity and its data folder: the node key, the cluster's secret and join code, TLS certificates, and the
checks that keep a node from starting in the wrong folder.
"""

"""This package measures a node for /metrics.

table.py declares the metrics, and the other modules produce samples, which node/status.py collects. The web page's
plugin renders them as Prometheus text.
"""

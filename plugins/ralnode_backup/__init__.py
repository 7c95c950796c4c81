"""What of a node cannot be had again from the others: its key, the cluster's secret, the catalogue, its configuration.

archive.py is the file, encryption.py its encryption, collector.py makes it, restore.py makes a node from it.
"""

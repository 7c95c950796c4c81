"""The machine around a node: its installed files, systemd units, accounts, devices, and the folders granted to the service.

The plugins that install a node or look after its machine share these modules, which know nothing of the pool's files.
"""

"""Interfaces for the plugins that are bundled with ralnode. Unlike `ralnode.api`, they may change in any release.

- entrances/ has what the page and the gateways share.
- system/ has the code for units, accounts and devices.
- The modules beside them let a built-in feature take part in a node, or read a node's data.
"""

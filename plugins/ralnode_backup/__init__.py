"""The backup plugin saves and restores a node's key, the cluster's secret, the node records, the namespace and the
configuration. A backup holds no blocks, since a restored node fetches them from its peers.

This module declares the commands `backup` and `restore`; `ralnode --help` imports it, so it must stay light. archive.py
defines the file format, and encryption.py encrypts it. collector.py gathers a backup, and restore.py recreates a node
from it.
"""

from ralnode.cli.command_table import BuiltinCommand
from ralnode.cliapi import NODE

BACKUP = BuiltinCommand(
    "Back up this node's identity and settings.", "ralnode_backup.command:command", NODE, before="plugins"
)
RESTORE = BuiltinCommand(
    "Restore a node from its backup.", "ralnode_backup.restore_command:command", NODE, before="plugins"
)

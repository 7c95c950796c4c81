"""What of a node cannot be had again from the others: its key, the cluster's secret, the catalogue, its configuration.

archive.py is the file, encryption.py its encryption, collector.py makes it, restore.py makes a node from it.
"""

from ralnode.cli.command_table import BuiltinCommand
from ralnode.cliapi import NODE

BACKUP = BuiltinCommand(
    "Back up this node's identity and settings.", "ralnode_backup.command:command", NODE, before="plugins"
)
RESTORE = BuiltinCommand(
    "Restore a node from its backup.", "ralnode_backup.restore_command:command", NODE, before="plugins"
)

"""The install plugin sets ralnode up as a systemd service and manages that service's disks. This module declares its
commands `install`, `uninstall`, `disk` and `move-data`; `ralnode --help` imports it, so it must stay light. Most
commands first plan a list of repeatable steps (plan.py), and then carry them out.
"""

from ralnode.cli.command_table import BuiltinCommand
from ralnode.cliapi import ADVANCED, NODE

DISK = BuiltinCommand(
    "Add, list, unlock or remove the disks of this machine's service.",
    "ralnode_install.disk_command:app",
    NODE,
    before="storage",
)
MOVE_DATA = BuiltinCommand(
    "Move a stopped node to another data folder.",
    "ralnode_install.move_data_command:command",
    ADVANCED,
    before="plugins",
)
INSTALL = BuiltinCommand(
    "Install this executable as a system service.", "ralnode_install.command:command", NODE, before="run"
)
UNINSTALL = BuiltinCommand(
    "Undo `ralnode install`; your data is kept.", "ralnode_install.uninstall_command:command", NODE, before="version"
)

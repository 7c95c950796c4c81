"""`ralnode install` and `uninstall`: from the file that was tried to the service that stays, without a package manager."""

from ralnode.cli.command_table import BuiltinCommand
from ralnode.cliapi import NODE

DISK = BuiltinCommand(
    "Add, list or remove the disks of this machine's service.",
    "ralnode_install.disk_command:app",
    NODE,
    before="verify",
)
MOVE_DATA = BuiltinCommand(
    "Move a stopped node to another data folder.", "ralnode_install.move_data_command:command", NODE, before="backup"
)
INSTALL = BuiltinCommand(
    "Install this executable as a system service.", "ralnode_install.command:command", NODE, before="version"
)
UNINSTALL = BuiltinCommand(
    "Undo `ralnode install`; your data is kept.", "ralnode_install.uninstall_command:command", NODE, before="version"
)

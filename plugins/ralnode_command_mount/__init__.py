"""A plugin with the command `ralnode mount`, which shows the pool as a local folder through rclone and WebDAV.

`COMMAND` declares it without importing its code, which is in command.py.
"""

from ralnode.cliapi import FILES, CommandPlugin

COMMAND = CommandPlugin(
    "Show the pool as a folder of this machine.",
    "ralnode_command_mount.command:command",
    FILES,
    before="export",
)
SMB = CommandPlugin(
    "Share a folder of the pool over SMB, through Samba.",
    "ralnode_command_mount.smb.command:app",
    FILES,
    before="export",
)

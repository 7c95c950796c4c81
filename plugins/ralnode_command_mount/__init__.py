"""`ralnode mount`: the WebDAV gateway as a local folder, through rclone."""

from ralnode.cliapi import FILES, CommandPlugin

COMMAND = CommandPlugin(
    "Show the pool as a folder of this machine.",
    "ralnode_command_mount.command:command",
    FILES,
    before="export",
)

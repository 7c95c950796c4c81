"""Lists of files (`sources.json`): the service that follows them (plugin.py), and `ralnode sources` (command.py)."""

from ralnode.cliapi import FILES, CommandPlugin

COMMAND = CommandPlugin(
    "Follow, write or import lists of files (sources.json).",
    "ralnode_service_lists.command:app",
    FILES,
    before="export",
)

"""Imports and exports IPFS content: CAR files, and pulls from gateways and IPFS nodes."""

from ralnode.cli.command_table import BuiltinCommand, OptionPlugin
from ralnode.cliapi import FILES

EXPORT = BuiltinCommand(
    "Export a file or folder, or everything, as a CAR file.",
    "ralnode_import.export_command:command",
    FILES,
    before="cid",
)
IMPORT = BuiltinCommand(
    "Add the contents of a CAR file, or everything that a Kubo has.",
    "ralnode_import.command:command",
    FILES,
    before="cid",
)
ADD_FROM = OptionPlugin("Fetch CIDs from IPFS gateways or nodes.", "ralnode_import.from_option:pull_from")

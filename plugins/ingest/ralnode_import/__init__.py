"""This plugin imports and exports IPFS content. This module only declares its commands and one limit, so that `ralnode --help` loads
nothing else.

    ralnode import      command.py         uploads a CAR file to car_import.py
    ralnode export      export_command.py  downloads a CAR file from car_export.py
    ralnode add --from  from_option.py     has pull/ fetch a DAG from a gateway or from IPFS nodes

The modules on the right run in the node, behind the routes of extension.py.
"""

from typing import Final

from ralnode.cli.command_table import BuiltinCommand, OptionPlugin
from ralnode.cliapi import ADVANCED

SILENT_SECONDS: Final = 60.0
"""The time that a pull from IPFS nodes waits for a block.

Kubo repeats its search of the LAN every 30 s, and a search in the public DHT takes 10 to 20 s.
"""

EXPORT = BuiltinCommand(
    "Export a file or folder, or everything, as a CAR file.",
    "ralnode_import.export_command:command",
    ADVANCED,
    before="rebuild-index",
)
IMPORT = BuiltinCommand(
    "Add the contents of a CAR file, or everything that a Kubo has.",
    "ralnode_import.command:command",
    ADVANCED,
    before="rebuild-index",
)
ADD_FROM = OptionPlugin("Fetch CIDs from IPFS gateways or nodes.", "ralnode_import.from_option:pull_from")

"""A plugin that adds the option `--from-kubo` to `ralnode import`, to take over the content of a Kubo (IPFS) node.

`COMMAND` declares it without importing its code, which is in command.py.
"""

from ralnode.cli.command_table import OptionPlugin

COMMAND = OptionPlugin("Take over all files and pins of a Kubo.", "ralnode_command_kubo.command:import_from_kubo")

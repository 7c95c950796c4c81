"""`ralnode import --from-kubo`: lists what a Kubo has, and lets the node pull it."""

from ralnode.cli.command_table import OptionPlugin

COMMAND = OptionPlugin("Take over all files and pins of a Kubo.", "ralnode_command_kubo.command:import_from_kubo")

"""`ralnode plan simulate`: compares planners on the present pool or on a described one."""

from ralnode.cliapi import CommandPlugin

COMMAND = CommandPlugin(
    "Compare planners on this pool, or on one that you describe.", "ralnode_command_simulate.command:simulate"
)

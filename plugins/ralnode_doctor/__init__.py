"""`ralnode doctor`: looks at this machine, its configuration and the running node; each finding has its remedy."""

from ralnode.cli.command_table import BuiltinCommand
from ralnode.cliapi import NODE

DOCTOR = BuiltinCommand(
    "Check this machine for problems and suggest fixes.", "ralnode_doctor.command:command", NODE, before="version"
)

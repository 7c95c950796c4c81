"""The doctor plugin checks this machine, its configuration and the running node, and suggests a remedy for each fault.
This module declares the command `ralnode doctor`; `ralnode --help` imports it, so it must stay light. command.py runs
the checks, each of which has a module of its own.
"""

from ralnode.cli.command_table import BuiltinCommand
from ralnode.cliapi import SAFETY

DOCTOR = BuiltinCommand(
    "Check this machine for problems and suggest fixes.", "ralnode_doctor.command:command", SAFETY, before="verify"
)

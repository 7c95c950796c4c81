"""Fixtures that run the command line as a process."""

from command_line.cli_process import cli, new_node, node, program  # noqa: F401

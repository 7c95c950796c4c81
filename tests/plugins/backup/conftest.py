"""The fixtures that start nodes as processes."""

from cli_process import new_node as new_node
from cli_process import program as program

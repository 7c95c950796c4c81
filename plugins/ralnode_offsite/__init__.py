"""`ralnode offsite run`: restic reads a read-only mount of the pool. We encrypt and transfer nothing ourselves."""

from ralnode.cli.command_table import BuiltinCommand
from ralnode.cliapi import CLUSTER

OFFSITE = BuiltinCommand(
    "Keep an encrypted copy of all files outside the house.", "ralnode_offsite.command:app", CLUSTER, before="forget"
)

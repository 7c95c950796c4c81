"""The smart plugin warns before a disk dies.

Root's unit ralnode-smart.service runs survey.py, which asks the disks through smartctl.py and writes a report for each
node (report.py). The node only reads that report, and turns it into a problem (extension.py). This module declares the
command `ralnode smart`; `ralnode --help` imports it, so it must stay light.
"""

from ralnode.cli.command_table import BuiltinCommand
from ralnode.cliapi import SAFETY

SMART = BuiltinCommand(
    "Show what the disks say about their own health.", "ralnode_smart.command:command", SAFETY, before="doctor"
)

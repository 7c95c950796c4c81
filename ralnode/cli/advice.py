"""Writes the commands in advice so that they run as printed: with `sudo` for an owner who has used it.

A node cannot know how its caller has reached it, so its sentences and all JSON name commands without `sudo`. The command
line adds that word when it prints them for people.
"""

from __future__ import annotations

import os
import re
import sys
from typing import Final

_QUOTED_OR_COMMAND: Final = re.compile(
    r"""
    (?<=[ =]) (?: '[^'\n]*' | "'" )+ (?!\w)
    | (?: ^ | (?<=^[ ][ ]) | (?<=[`(]) | (?<=[:;,][ ]) | (?<=\b[Rr]un[ ]) | (?<=\bwith[ ]) | (?<=\bthen[ ]) | (?<=\bor[ ]) | (?<=&&[ ]) )
      (?P<command> ralnode [ ] (?P<word> [a-z][a-z-]* ) | timedatectl [ ] set-ntp )
    """,
    re.VERBOSE | re.MULTILINE,
)
"""A quoted argument, which must stay as it is, or the start of a command at a place where a sentence suggests one."""
_COMMANDS_WITHOUT_SUDO: Final = frozenset({"manual", "run"})
"""The commands that need no access to a running node."""


def has_used_sudo() -> bool:
    return "SUDO_USER" in os.environ


def as_typed(command: str, *, needs_root: bool = False) -> str:
    """Return a command with `sudo` if the owner has used that for the present command, or will need it."""
    needs_sudo = has_used_sudo() or (needs_root and os.geteuid() != 0)
    return f"sudo {command}" if needs_sudo else command


def with_sudo(text: str) -> str:
    """Apply `as_typed` to each command that a finished sentence suggests, such as an error or a node's finding.

    Do not pass listings, because a file's name may look like advice. Whatever is quoted, or stands in an argument of
    the present command, is left alone for the same reason.
    """
    if not has_used_sudo():
        return text
    from ralnode.cli.command_table import CORE_COMMANDS
    from ralnode.cli.plugin_commands import builtin_commands

    words = {*CORE_COMMANDS, *builtin_commands()} - _COMMANDS_WITHOUT_SUDO

    def replace(found: re.Match[str]) -> str:
        is_command = found["command"] and (found["word"] is None or found["word"] in words)
        is_advice = is_command and not any(found["command"] in each for each in sys.argv[1:])
        return as_typed(found[0]) if is_advice else found[0]

    return _QUOTED_OR_COMMAND.sub(replace, text)

"""Defines the rich console through which commands print for people. It treats every string as plain text."""

from __future__ import annotations

import re
import sys
from typing import Any, Final

from rich.console import Console, Group, RenderableType
from rich.text import Text

from ralnode.cli.text import clean, clean_lines

PIPED_COLUMNS: Final = 2000
"""The console's width if the output is no terminal. It exceeds any line, so that nothing is wrapped."""
_COMMAND: Final = re.compile(r"\b(sudo|ralnode) [a-z-]")
"""The start of a command that a reader may copy."""


class TextConsole(Console):
    """The console of all commands. It prints a string as it is: no markup, emoji codes or control characters."""

    def render_str(self, text: str, **options: Any) -> Text:
        literal = {**options, "markup": False, "emoji": False, "highlight": False}
        return super().render_str(clean_lines(text), **literal)


def console() -> Console:
    """Return a console for standard output. It wraps lines only on a terminal."""
    is_terminal = sys.stdout.isatty()
    return TextConsole(soft_wrap=not is_terminal, width=None if is_terminal else PIPED_COLUMNS)


def print_keeping_words_whole(text: RenderableType) -> None:
    """Print to standard output. Leave the wrapping of a text to the terminal if it has a command, or a word that is
    wider than the terminal. A command, a join code or a link can then be copied in one piece.
    """
    target = console()
    parts = text.renderables if isinstance(text, Group) else [text]

    def must_stay_whole(part: RenderableType) -> bool:
        if not isinstance(part, str | Text):
            return False
        has_wide_word = any(len(word) > target.width for word in str(part).split())
        return has_wide_word or _COMMAND.search(str(part)) is not None

    if target.soft_wrap or not any(map(must_stay_whole, parts)):
        target.print(text)
        return
    for part in parts:
        target.print(part, soft_wrap=must_stay_whole(part))


def plain(text: str, style: str = "") -> Text:
    """Return untrusted text, such as a file's name, for printing without markup or control characters."""
    return Text(clean(text), style=style)

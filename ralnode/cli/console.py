"""Defines the rich console through which commands print for people. It treats every string as plain text."""

from __future__ import annotations

import sys
from typing import Any, Final

from rich.console import Console, Group, RenderableType
from rich.text import Text

from ralnode.cli.text import clean, clean_lines

PIPED_COLUMNS: Final = 2000
"""The console's width if the output is no terminal. It exceeds any line, so that nothing is wrapped."""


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
    """Print to standard output. If a word is wider than the terminal, leave the wrapping to the terminal, so that a
    join code or a link can be copied in one piece.
    """
    target = console()
    parts = text.renderables if isinstance(text, Group) else [text]

    def has_wide_word(part: RenderableType) -> bool:
        return isinstance(part, str | Text) and any(len(word) > target.width for word in str(part).split())

    if target.soft_wrap or not any(map(has_wide_word, parts)):
        target.print(text)
        return
    for part in parts:
        target.print(part, soft_wrap=has_wide_word(part))


def plain(text: str, style: str = "") -> Text:
    """Return untrusted text, such as a file's name, for printing without markup or control characters."""
    return Text(clean(text), style=style)

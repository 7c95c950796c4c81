"""Small words for people: counts, and names that come from elsewhere made harmless for a terminal."""

from __future__ import annotations

import shlex

from ralnode.api.limits import FORBIDDEN_IN_NAMES
from ralnode.api.paths import path_argument


def clean(text: str) -> str:
    """Control characters shown as \\x1b and the like: a file's name from a peer must not steer the terminal."""
    return FORBIDDEN_IN_NAMES.sub(lambda found: found[0].encode("unicode_escape").decode("ascii"), text)


def quoted(text: str) -> str:
    """A name as it can be typed into a shell."""
    return shlex.quote(clean(text))


def argument(path: str) -> str:
    """Format a path as the last argument of a suggested command."""
    return path_argument(clean(path))


def count(number: int, one: str, many: str = "") -> str:
    """`1 file`, `1,204 files`."""
    return f"{number:,} {one if number == 1 else many or one + 's'}"


def files(number: int) -> str:
    """`1 file or folder`, `3 files and folders`: what was added."""
    return count(number, "file or folder", "files and folders")

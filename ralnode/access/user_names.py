"""Defines the form of users' names, which may have letters of any script. Every entrance compares names by these rules."""

from __future__ import annotations

import re
import unicodedata
from typing import Final

from ralnode.api.access import User

NAME_CHARS_MAX: Final = 32


def normalize_name(typed: str) -> str:
    """Return a name as it is stored: in lower case, and the same however a keyboard composes accents."""
    return unicodedata.normalize("NFC", typed.strip().lower())


def is_user_name(name: str) -> bool:
    """Tell whether a stored name is valid. A name has no dot, because a user's keys are called `USER.KEY`."""
    return (
        0 < len(name) <= NAME_CHARS_MAX
        and name == unicodedata.normalize("NFKC", name.lower())
        and name[0].isalnum()
        and all(each.isalnum() or each in "-_" or unicodedata.category(each) in ("Mn", "Mc") for each in name)
    )


def key_prefix(user: User) -> str:
    """Return the start of the names of a user's keys, such as `teen.` or, for zoë, `zoe-3f9a.`.

    S3 clients and release 0.3.0 accept only ASCII in a key's name. The start of the user's id keeps zoë and zoe apart.
    """
    if user.name.isascii():
        return f"{user.name}."
    letters = re.sub("[^a-z0-9]", "", unicodedata.normalize("NFD", user.name))
    return f"{letters or 'user'}-{user.id[:4]}."

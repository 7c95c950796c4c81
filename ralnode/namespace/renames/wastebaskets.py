"""Recognises the folders into which file managers move what they delete. No writer or link follows a move there."""

from __future__ import annotations

from typing import Final

_WASTEBASKETS: Final = frozenset({".trash", ".trashes", "$recycle.bin", "#recycle", "@recycle", ".recycle"})
"""Their names, in lower case. `.Trash-UID` and `share/Trash` are wastebaskets too."""


def is_in_wastebasket(path: str) -> bool:
    names = path.lower().split("/")
    if any(name in _WASTEBASKETS or name.startswith(".trash-") for name in names):
        return True
    return "/share/Trash/" in f"/{path}/"

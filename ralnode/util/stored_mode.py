"""Reads the permission bits that a `Reading` may have, for archives and downloads."""

from __future__ import annotations

from typing import Protocol

from ralnode.util.optional import offers


class HasMode(Protocol):
    """An optional extension of `Reading`."""

    @property
    def mode(self) -> int | None: ...


def stored_mode_of(reading: object) -> int | None:
    """Return the mode that was stored with an open file or folder, or None."""
    return reading.mode if offers(reading, HasMode) else None

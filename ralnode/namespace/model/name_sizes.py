"""Estimates the room that a row takes in the table of names, which is what a quota counts for it."""

from __future__ import annotations

from typing import Final

ROW_BYTES: Final = 400
"""A row with its checksum and its entries in the indexes, apart from its path and its facts."""
PATH_COPIES: Final = 4
"""A row and its indexes hold its path three or four times."""
NAME_ALLOWANCE_BYTES: Final = 10_000
"""A quota does not count this many bytes of names, so that a few files can fill it to the byte."""
NAME_BYTES_SQL: Final = (
    f"({ROW_BYTES} + {PATH_COPIES} * (length(CAST(r.parent || r.name AS BLOB)) + (r.parent != '')) + length(r.facts))"
)
"""The same formula as `name_bytes`, as an SQL expression over `rows r`."""


def name_bytes(path: str, facts: bytes = b"") -> int:
    """Return the size of one row, whether it is live or has ended."""
    return ROW_BYTES + PATH_COPIES * len(path.encode()) + len(facts)

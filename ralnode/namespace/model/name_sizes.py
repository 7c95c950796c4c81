"""Estimates the space that a row takes in `names.db`.

Folder quotas (folder_quotas.py) charge this size for each row, so that empty files and former names cannot grow without
limit.
"""

from __future__ import annotations

from typing import Final

ROW_BYTES: Final = 400
"""The size of a row with its checksum and index entries, excluding its path and facts."""
PATH_COPIES: Final = 4
"""The factor by which a path's length is charged. A row and its indexes store the path three or four times."""
NAME_ALLOWANCE_BYTES: Final = 10_000
"""A quota does not count this many bytes of names, so that a few files can fill it to the byte."""
NAME_BYTES_SQL: Final = (
    f"({ROW_BYTES} + {PATH_COPIES} * (length(CAST(r.parent || r.name AS BLOB)) + (r.parent != '')) + length(r.facts))"
)
"""The same formula as `name_bytes`, as an SQL expression over `rows r`."""


def name_bytes(path: str, facts: bytes = b"") -> int:
    """Return the estimated size of one row, whether it is live or has ended."""
    return ROW_BYTES + PATH_COPIES * len(path.encode()) + len(facts)

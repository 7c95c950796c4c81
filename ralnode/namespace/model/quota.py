"""How large the table of names may grow: by the limit of rows, and by the capacity of its node.

Only new files are refused. Removing needs room as well, but is the way back.
"""

from __future__ import annotations

from typing import Final

from ralnode.api import RefusedError, Usage, limits
from ralnode.api.quantities import format_size
from ralnode.engine.placement.space_offer import SWAP_BYTES_MIN
from ralnode.namespace.model.hide_markers import DELETION
from ralnode.namespace.model.rows import NEVER
from ralnode.namespace.model.table import Table

_STORE_BYTES: Final = 3_500_000
"""What an empty block store takes of the capacity."""
_FULL_PARTS: Final = 20
"""A node with less than one part in so many free counts as full, as in the status."""
_RECOUNT_MS: Final = 3_600_000
"""Counting blank deletions reads the whole trash, which a client must not cause with every request."""
PEAK_PER_DELTA_BYTE: Final = 7
"""A row that is sent as 140 bytes takes 420 in the table, and as much in the WAL until it is committed."""


class NamesTooLargeError(RefusedError):
    """The table of names would not fit the capacity of this node."""

    def __init__(self, needed_bytes: int, capacity_bytes: int) -> None:
        super().__init__(
            f"with the list of files this machine needs about {format_size(needed_bytes)}, and it shares "
            f"{format_size(capacity_bytes)}. Nothing was changed. Raise that with `ralnode capacity`"
        )
        self.needed_bytes = needed_bytes
        self.capacity_bytes = capacity_bytes


class NamespaceQuota:
    """Measures one transaction, from when this is made. A capacity of 0 is none; `delta_bytes` are being merged.

    `kept_bytes`: what the node uses now, this table included, and cannot give up to make room.
    """

    def __init__(self, table: Table, capacity_bytes: int = 0, delta_bytes: int = 0, kept_bytes: int = 0) -> None:
        self._table = table
        self._capacity_bytes = capacity_bytes
        self._delta_bytes = delta_bytes
        self._kept_bytes = kept_bytes
        self._before_bytes = table.size_bytes() if capacity_bytes else 0

    def check_capacity(self) -> None:
        """Raise NamesTooLargeError if the table has grown beyond the capacity. New pages count twice: they are in the WAL too."""
        if self._capacity_bytes and (grown_bytes := self._table.size_bytes() - self._before_bytes) > 0:
            fixed_bytes = max(_STORE_BYTES + self._before_bytes, self._kept_bytes)
            if (needed_bytes := fixed_bytes + 2 * grown_bytes + self._delta_bytes) > self._capacity_bytes:
                expected_bytes = fixed_bytes + PEAK_PER_DELTA_BYTE * self._delta_bytes
                raise NamesTooLargeError(max(needed_bytes, expected_bytes), self._capacity_bytes)


def capacity_needed(usage: Usage, table_bytes: int) -> int:
    """Return the capacity that a node needs because of its table of names; 0 if the table is not what makes it short."""
    kept_bytes, capacity_bytes = usage.used_bytes - usage.cache_bytes, usage.capacity_bytes
    if 2 * table_bytes > capacity_bytes:  # it takes most of the node: is there still room for blocks?
        needed_bytes = max(kept_bytes, table_bytes) + max(SWAP_BYTES_MIN, capacity_bytes // _FULL_PARTS)
        return needed_bytes if needed_bytes > capacity_bytes > 0 else 0
    return kept_bytes if 0 < kept_bytes - capacity_bytes <= 2 * table_bytes else 0  # twice: with its WAL


def has_more_rows_than(table: Table, limit: int) -> bool:
    """Tell it without counting where that can be done: each new row takes a number of its writer."""
    (numbers,) = table.db.execute("SELECT total(seen) FROM writers").fetchone()
    count, numbers_then = table.counted
    if count + numbers - numbers_then <= limit:
        return False
    table.counted = (table.db.execute("SELECT count(*) FROM rows").fetchone()[0], numbers)
    return table.counted[0] > limit


def admit_blank_deletion(table: Table, now_ms: int) -> bool:
    """Count one more deletion of a file that is not there, unless `BLANK_DELETIONS_MAX` are kept.

    Those of other nodes are noticed only by a new count, so each node may add that many.
    """
    count, counted_ms = table.blank_deletions or (NEVER, -_RECOUNT_MS)
    if count >= limits.BLANK_DELETIONS_MAX and abs(now_ms - counted_ms) >= _RECOUNT_MS:
        query = f"SELECT count(*) FROM rows WHERE until < {NEVER} AND root = x'' AND facts = ?"
        count, counted_ms = table.db.execute(query, (DELETION,)).fetchone()[0], now_ms
    has_room = count < limits.BLANK_DELETIONS_MAX
    table.blank_deletions = (count + has_room, counted_ms)
    return has_room


def too_many_rows() -> RefusedError:
    """Return the refusal of a write past `NAME_ROWS_MAX`."""
    return RefusedError(
        f"a pool holds at most {limits.NAME_ROWS_MAX:,} files, old versions and former names, and has no room for these. "
        "Nothing was changed. Pack small files into archives, or delete files for good (ralnode rm --now, "
        "ralnode rm --trash)"
    )

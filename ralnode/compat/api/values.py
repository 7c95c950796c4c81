"""Keeps the value types and limits that `ralnode.api` had in the first release, so that old plugins can still import
them. `restore` in this package loads them on first use. The node applies none of these limits.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field
from typing import Final, Protocol, runtime_checkable

from ralnode.api.model import BlockKey
from ralnode.api.status import EntryStatus, Health
from ralnode.compat.api import removed
from ralnode.compat.api.blockset import BlockSet

RECORDS_PER_AUTHOR_MAX: Final = 200_000
SYNC_RECORDS_BYTES: Final = 64 * 1024
TOMBSTONE_DAYS: Final = 30


@dataclass(frozen=True, slots=True)
class Holding:
    """The leaves of one source that a node has, as replicas (`owned`) and as linked blocks."""

    has_interior: bool = False
    owned: BlockSet = field(default_factory=BlockSet)
    linked: BlockSet = field(default_factory=BlockSet)

    @property
    def servable(self) -> BlockSet:
        return self.owned | self.linked


@runtime_checkable
class ListingStorage(Protocol):
    """A storage that lists its copies. The node calls `Storage.copies` instead."""

    def owned_blocks(self) -> AsyncIterator[Sequence[tuple[BlockKey, int]]]:
        """Yield the key and size of every copy, in groups."""
        ...


@dataclass(frozen=True, slots=True)
class SourceStatus:
    """The status of a top-level file or folder in the first release, which `EntryStatus` has replaced."""

    root: str
    name: str
    size_bytes: int
    leaf_count: int
    copies: int
    health: Health
    histogram: tuple[int, ...]
    unreachable_count: int
    is_directory: bool
    added_unix_ms: int
    stored: dict[str, str]
    wanted: dict[str, str]


class EntryAsSource:
    """An `EntryStatus` under the field names of `SourceStatus`."""

    def __init__(self, entry: EntryStatus) -> None:
        self.root, self.name, self.size_bytes = entry.root, entry.name, entry.size_bytes
        self.copies, self.health = entry.copies, entry.health
        self.is_directory, self.added_unix_ms = entry.is_folder, entry.changed_unix_ms

    leaf_count = removed("SourceStatus.leaf_count")
    histogram = removed("SourceStatus.histogram")
    unreachable_count = removed("SourceStatus.unreachable_count")
    stored = removed("SourceStatus.stored")
    wanted = removed("SourceStatus.wanted")


sources = property(lambda status: tuple(map(EntryAsSource, status.entries)))
"""The property `ClusterStatus.sources`, which presents the status's entries in their old form."""

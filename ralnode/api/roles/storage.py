"""The storage role: blocks by key, durable when acknowledged, under a hard quota. IO; never blocks the loop over 50 ms."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol, runtime_checkable

import numpy as np
import numpy.typing as npt

from ralnode.api.model import Block, BlockKey, FileSlice, Held, Keys, Usage
from ralnode.compat.api import restore


class Reservation(Protocol):
    """Bytes set aside under the quota before they are written."""

    @property
    def remaining_bytes(self) -> int: ...

    async def release(self) -> None:
        """Give back what was not used. May be called twice."""
        ...


@dataclass(frozen=True, slots=True)
class VerifyProgress:
    checked_count: int
    total_count: int
    checked_bytes: int
    bad: tuple[BlockKey, ...] = ()
    """Found bad since the last report; no longer held. Their bytes are kept until the block is put again or deleted, since
    there may be no other copy."""
    position: bytes = b""
    """For `Storage.verify(after=…)`, also after a restart; empty when all is checked."""
    quarantined: tuple[BlockKey, ...] = ()
    """In the last report: blocks that were set aside earlier, were tried again, and still cannot be read."""
    recovered_count: int = 0
    """In the last report: how many blocks that were set aside earlier have turned out to be good."""


class Storage(Protocol):
    """Blocks by key, durable when acknowledged, under a hard quota. The contract suite is `ralnode.testing.storage_contract`.

    A block is a *copy*, which stays until it is released or deleted, or it is *cache*, which the store evicts by itself when it
    needs room, least used first. Staged blocks are cache that is not evicted for a day, or until the store is closed:
    what an add has stored or relies on."""

    async def open(self, on_lost: Callable[[Sequence[BlockKey]], None]) -> None:
        """Opens or creates. `on_lost` is called on the event loop when blocks turn out bad or a linked file changed;
        they are then no longer held. Raises StorageError (a disk that is missing, a schema too new, …)."""
        ...

    async def close(self) -> None: ...

    async def reserve(self, size_bytes: int) -> Reservation:
        """Sets bytes aside; evicts cache for it. Raises StorageFullError when copies and staged blocks leave too little room."""
        ...

    async def put(
        self,
        blocks: Sequence[Block],
        reservation: Reservation | None = None,
        written: Callable[[], None] | None = None,
        *,
        staged: bool = False,
    ) -> None:
        """Stores blocks that the caller has verified, as copies; on return they are durable. All or nothing. A block that is here
        already is written again only if it is damaged, and cache becomes a copy; a linked one becomes a copy of its own. Raises StorageFullError
        before anything is written.

        `staged`: see above; `keep` makes copies of them. Copies and cache that are here already stay what
        they are, and stay here for as long; a linked block is stored, since its file may change.

        `written` is called on the event loop once `blocks` will not be looked at again, which may be long before they are
        durable: a caller that keeps several puts under way may let go of the content then."""
        ...

    async def keep(self, keys: Sequence[BlockKey]) -> Sequence[BlockKey]:
        """Cached and staged blocks become copies, without their bytes being written again; durable on return. The add that staged
        them relies on them no longer. Returns those that are not here (any more) or only linked, which the caller has to bring."""
        ...

    async def release(self, keys: Sequence[BlockKey], *, staged_only: bool = False) -> None:
        """Copies and staged blocks become cache that may go at once; durable on return. The caller knows that others have them.

        `staged_only`: copies stay what they are. For an add that has failed."""
        ...

    async def link(self, path: Path, slices: Sequence[FileSlice]) -> None:
        """Holds blocks by reference into `path`. Durable on return. Blocks already held are skipped."""
        ...

    async def get(self, key: BlockKey) -> bytes | None:
        """The verified bytes, or None if not held (or found bad: then `on_lost` has been called).

        Raises StorageError if the disk fails or hangs, which says nothing about the block. The node then asks its peers."""
        ...

    async def get_many(self, keys: Sequence[BlockKey]) -> list[bytes | None]:
        """As `get`, in the order of the keys; reads are coalesced where blocks lie side by side."""
        ...

    async def held(self, keys: Sequence[BlockKey]) -> list[Held]:
        """An index look-up, no data is read. Fast for hundreds of thousands of keys."""
        ...

    async def find(self, keys: Keys) -> Sequence[BlockKey]:
        """The blocks here with these short keys, in any order. Fast for tens of thousands."""
        ...

    async def copies(self) -> Keys:
        """Short keys of all copies, ascending. Takes a second for millions, and holds nothing up."""
        ...

    async def delete(self, keys: Sequence[BlockKey]) -> int:
        """Forgets copies, cache and links; returns how many were held. A user's file is never touched. What was staged within the
        last day, or was here when it was staged, and was neither kept nor released since, stays as cache: an add relies on it."""
        ...

    def usage(self) -> Usage:
        """As of the last change or `measure`; no IO."""
        ...

    async def measure(self) -> Usage:
        """As `usage`, after a new look at the disk: other programs fill it, and free it again."""
        ...

    async def set_capacity(self, capacity_bytes: int) -> None:
        """A hard limit from now on; cache goes for it. When copies take more, they all stay, and nothing new is stored until enough
        of them were released."""
        ...

    async def save_state(self, items: Mapping[bytes, bytes | None]) -> None:
        """Small durable documents beside the blocks (catalogue, counters); None deletes. One transaction."""
        ...

    async def load_state(self, prefix: bytes) -> dict[bytes, bytes]:
        """All documents whose name starts with `prefix`."""
        ...

    def verify(self, *, bytes_per_second: int | None = None, after: bytes = b"") -> AsyncIterator[VerifyProgress]:
        """Re-hashes everything held. With a limited pace it also lets other reads and writes go first. `after` is the
        `position` of an earlier report: it goes on from there, and so do the counts."""
        ...

    async def rebuild_index(self, progress: Callable[[int, int], None]) -> int:
        """Rebuilds the index from the segments; `progress(done_bytes, total_bytes)`; returns the count of blocks."""
        ...


@runtime_checkable
class ListsHeld(Protocol):
    """Optional for a `Storage`: it lists its blocks in bulk, so that a start need not ask `held` about each."""

    async def held_between(self, first: int, last: int) -> tuple[Keys, npt.NDArray[np.uint8]]:
        """Return the short keys from `first` to `last` of all blocks that are held, ascending, and how each is held: 1 cached,
        2 linked, 3 as a copy. A short key that several blocks share comes once, with the highest of their numbers."""
        ...


@runtime_checkable
class RecoveringStorage(Protocol):
    """Optional for a `Storage` that mends itself while it is open."""

    def report_recovery(
        self, on_recovered: Callable[[Sequence[BlockKey]], None], on_rebuilt: Callable[[], None]
    ) -> None:
        """Register two callbacks, which the store calls on the event loop. The node calls this before `open`.

        `on_recovered` gets blocks that were lost and are held again. `on_rebuilt` says that the index was rebuilt: any
        block may be gone, and cache may have become copies."""
        ...


@runtime_checkable
class UnlinkingStorage(Protocol):
    """Optional for a `Storage`: it can give up its links into a folder that the node will no longer be able to read."""

    async def unlink_folder(self, folder: Path, on_unlinked: Callable[[Sequence[BlockKey]], None]) -> None:
        """Forget the blocks that are held only by reference into files below `folder`. Durable on return.

        They are reported to `on_unlinked` and not to `on_lost`, since the caller knows that the readable ones have copies.
        Links that cannot be read just now stay."""
        ...


restore(__name__)

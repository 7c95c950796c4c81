"""The operations that change a store, as command objects that the writer (writer.py) carries out in groups.

The writer first appends a change's `blocks` to a segment. The committer then calls its `apply` in a thread, inside the
group's transaction, and the result goes to whoever submitted the change. Within a group, puts come before links, and
both come before anything that removes or moves blocks. So what admission found out about a put's blocks is still true
when the put is applied.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping, Sequence
from typing import Any, Concatenate, Final, NamedTuple, ParamSpec

from ralnode.api import Block, BlockKey, FileSlice, StorageError
from ralnode.dag._checksums import carried_checksums
from ralnode_storage_sqlite.cache import STAGED_MINUTES, Cache, released_until, staged_until
from ralnode_storage_sqlite.disk import Stamp
from ralnode_storage_sqlite.index import Place
from ralnode_storage_sqlite.schema import PAGE_BYTES
from ralnode_storage_sqlite.space_account import Reservation
from ralnode_storage_sqlite.transaction import Transaction

P = ParamSpec("P")
ROWS_PER_CHANGE: Final = 200
"""The usual size of the pieces into which long lists of keys are split, so that other callers are served in between and
the WAL stays small.
"""

ANY_RANK: Final = -1
"""The rank of a change that touches no blocks, and may stand anywhere in a group."""

_GONE: Final = Stamp(-1, -1, -1)
"""The stamp of a linked file whose blocks are being dropped. No real file matches it."""


class BadBlock(NamedTuple):
    """A block that did not verify where the index says it is."""

    key: BlockKey
    place: Place
    reason: str


class Change:
    """The base class of all changes. An `apply` that raises StorageError must not have changed anything yet."""

    rank = 2
    """The order within a batch: a change may follow only changes of the same or a lower rank."""
    blocks: Sequence[Block] = ()
    """The blocks to append to a segment."""
    size_bytes = 0
    """The size of the block data that the change brings."""

    @property
    def row_count(self) -> int:
        return ROWS_PER_CHANGE

    @property
    def only_appends(self) -> bool:
        """Tell whether recovery.py could repeat this change from the segments alone. Ask after its blocks are written."""
        return False

    def apply(self, transaction: Transaction) -> Any:
        raise NotImplementedError


class PutBlocks(Change):
    """Stores the `offered` blocks as replicas, or as staged blocks.

    `PutAdmission` fills in four attributes. `blocks` are those that must be written. `linked` gives the places of those
    that exist only in users' files. `damaged` are the keys whose stored bytes are bad. `settled` are the keys whose
    rows need no update.
    """

    rank = 0

    def __init__(
        self,
        offered: Sequence[Block],
        reservation: Reservation | None,
        written: Callable[[], None] | None = None,
        *,
        staged: bool = False,
    ) -> None:
        self.offered = offered
        self.reservation = reservation
        self.linked: dict[BlockKey, Place] = {}
        self.damaged: Container[BlockKey] = ()
        self.settled: Container[BlockKey] = ()
        self._is_staged = staged
        self.size_bytes = sum(len(block.data) for block in offered)
        self._keys: Sequence[BlockKey] = ()
        self._checksums: Mapping[BlockKey, int] = {}
        self._known: Sequence[BlockKey] = ()
        self._row_count = len(offered)
        self._written = written

    @property
    def row_count(self) -> int:
        return self._row_count

    @property
    def is_void(self) -> bool:
        """Tell whether the put changes nothing, and so needs no transaction."""
        return not self._keys and not self._known and not self.blocks

    @property
    def only_appends(self) -> bool:
        """Tell whether the put only adds new replicas. Recovery would take a staged block for a replica too, and would
        leave the row of a cached or damaged block as it was.
        """
        replaces = any(key in self.damaged or key in self.linked for key in self._keys)
        return not (self._is_staged or self._known or replaces)

    def until(self, before: int, minute: int) -> int:
        """Return the new `until` (see cache.py) of a block that is already stored."""
        return staged_until(before, minute) if self._is_staged else 0

    def drop_data(self, *, has_failed: bool) -> None:
        """Drop the block data and keep only the keys and checksums, once the write is over. Call the `written` callback
        unless the put has failed.
        """
        self._keys = [block.key for block in self.blocks]
        self._checksums = carried_checksums(self.blocks)
        known = {block.key for block in self.offered}.difference(self._keys)
        self._known = [key for key in known if key not in self.settled]
        self.offered = self.blocks = ()
        if self._written is not None and not has_failed:
            self._written()

    def apply(self, transaction: Transaction) -> bool:
        """Record the blocks in the index, and return whether damaged blocks were replaced."""
        minute = transaction.minute
        linked = [self.linked[key] for key in self._keys if key in self.linked]
        bad = transaction.entries([key for key in self._keys if key in self.damaged])
        if bad:
            QuarantineBlocks([BadBlock(key, old.place, "stored anew") for key, old in bad.items()]).apply(transaction)
        for key, old in bad.items():
            transaction.add_appended([key], (), self.until(old.until, minute))
        new = [key for key in self._keys if key not in bad]
        transaction.add_appended(new, linked, minute + STAGED_MINUTES if self._is_staged else 0)
        transaction.set_checksums(self._checksums)
        if self._known:
            transaction.update_until(self._known, lambda before: self.until(before, minute))
        return bool(bad)


class _KeysChange(Change):
    """A change to the rows of a list of keys."""

    def __init__(self, keys: Sequence[BlockKey]) -> None:
        self._keys = keys

    @property
    def row_count(self) -> int:
        return len(self._keys)


class KeepBlocks(_KeysChange):
    """Turns cached and staged blocks into plain replicas. Its result is the list of keys that are in no segment."""

    def apply(self, transaction: Transaction) -> list[BlockKey]:
        in_segments = transaction.update_until(self._keys, lambda _before: 0)
        return [key for key in self._keys if key not in in_segments]


class ReleaseBlocks(_KeysChange):
    """Turns replicas and staged blocks into cache that may be evicted at once. With `staged_only`, replicas are left
    alone.
    """

    def __init__(self, keys: Sequence[BlockKey], *, staged_only: bool = False) -> None:
        super().__init__(keys)
        self._staged_only = staged_only

    def apply(self, transaction: Transaction) -> None:
        transaction.update_until(self._keys, lambda before: self._until(before, transaction.minute))

    def _until(self, before: int, minute: int) -> int:
        return before if self._staged_only and before <= 0 else released_until(before, minute)


class EvictCache(Change):
    """Evicts about `size_bytes` of cache, oldest first; recently read blocks get a second chance. Its result is the
    bytes evicted, and whether any candidates were found.
    """

    def __init__(self, size_bytes: int, cache: Cache) -> None:
        self._wanted_bytes = size_bytes
        self._cache = cache

    def apply(self, transaction: Transaction) -> tuple[int, bool]:
        oldest = transaction.oldest_cache(ROWS_PER_CHANGE)
        read = self._cache.take_read([key for key, _ in oldest])
        victims: list[tuple[BlockKey, Place]] = []
        size_bytes = 0
        for key, place in oldest:
            if key not in read and size_bytes < self._wanted_bytes:
                victims.append((key, place))
                size_bytes += place.length
        if read:
            transaction.update_until(list(read), lambda _before: transaction.minute)
        if victims:
            transaction.remove(victims)
        return size_bytes, bool(oldest)


class SaveState(Change):
    """Stores or deletes small named documents, which are independent of blocks."""

    rank = ANY_RANK

    def __init__(self, items: Mapping[bytes, bytes | None]) -> None:
        self._items = items

    @property
    def row_count(self) -> int:
        """Count pages instead of rows, since a document may be long."""
        return sum(2 + len(document or b"") // PAGE_BYTES for document in self._items.values())

    def apply(self, transaction: Transaction) -> None:
        gone = [(name,) for name, document in self._items.items() if document is None]
        kept = [(name, document) for name, document in self._items.items() if document is not None]
        transaction.many("DELETE FROM state WHERE name = ?", gone)
        transaction.many(
            "INSERT INTO state(name, document) VALUES(?, ?)"
            " ON CONFLICT(name) DO UPDATE SET document = excluded.document",
            kept,
        )


class LinkFile(Change):
    """Records slices of a user's file as linked blocks. Blocks that the store already has are skipped."""

    rank = 1

    def __init__(self, path: bytes, stamp: Stamp, slices: Sequence[FileSlice]) -> None:
        self._path = path
        self._stamp = stamp
        self._slices = {piece.key: piece for piece in slices}

    @property
    def row_count(self) -> int:
        return len(self._slices)

    def apply(self, transaction: Transaction) -> None:
        held = transaction.places(list(self._slices))
        fresh = [piece for key, piece in self._slices.items() if key not in held]
        if not fresh:
            return
        file_id, stamp = transaction.linked_file(self._path, self._stamp)
        if stamp != self._stamp:
            raise StorageError(f"cannot link {self._path!r}: it changed meanwhile. Add it again.")
        transaction.link([(key, Place(-file_id, offset, length)) for key, offset, length in fresh])


class DropFile(Change):
    """Removes some blocks of a linked file from the index. Its result is their keys, and whether the file has no
    more.
    """

    def __init__(self, file_id: int, stamp: Stamp) -> None:
        self._file_id = file_id
        self._stamp = stamp

    def apply(self, transaction: Transaction) -> tuple[list[BlockKey], bool]:
        now = transaction.rows("SELECT size, mtime_ns, inode FROM linked_files WHERE id = ?", (self._file_id,))
        if not now or Stamp(*now[0]) not in (self._stamp, _GONE):
            return [], True
        rows = transaction.rows(
            "SELECT key, file, offset, length FROM blocks WHERE file = ? LIMIT ?", (-self._file_id, ROWS_PER_CHANGE)
        )
        transaction.rows(
            "UPDATE linked_files SET size = ?, mtime_ns = ?, inode = ? WHERE id = ?", (*_GONE, self._file_id)
        )
        transaction.remove([(row[0], Place(*row[1:])) for row in rows])
        transaction.forget_empty_files([-self._file_id])
        return [row[0] for row in rows], len(rows) < ROWS_PER_CHANGE


class DeleteBlocks(_KeysChange):
    """Deletes blocks, but keeps as cache those on which an add relies. Its result is the number of keys that
    were held.
    """

    def apply(self, transaction: Transaction) -> int:
        held = transaction.entries(self._keys)
        staged = [key for key, entry in held.items() if transaction.is_relied_on(entry.until)]
        transaction.update_until(staged, abs)
        deleted = [(key, entry.place) for key, entry in held.items() if not transaction.is_relied_on(entry.until)]
        transaction.remove(deleted, may_be_cache=any(entry.until > 0 for entry in held.values()))
        transaction.drop_quarantined(self._keys)
        return len(held)


class QuarantineBlocks(Change):
    """Moves bad blocks into the quarantine, unless they have moved since they were read. Its result is the list of
    their keys.

    Their bytes stay on disk until the block is stored again or deleted, because there may be no other copy.
    """

    def __init__(self, found: Sequence[BadBlock]) -> None:
        self._found = found

    def apply(self, transaction: Transaction) -> list[BlockKey]:
        places = transaction.places([bad.key for bad in self._found])
        bad = {bad.key: bad for bad in self._found if places.get(bad.key) == bad.place}
        transaction.remove([(key, one.place) for key, one in bad.items()], keeps_bytes=True)
        transaction.quarantine(list(bad.values()))
        return list(bad)


class CompactBlocks(Change):
    """Copies live blocks from a wasteful segment to the tail segment. `places` are their old places."""

    def __init__(self, blocks: Sequence[Block], places: Mapping[BlockKey, Place]) -> None:
        self.blocks = blocks
        self.size_bytes = sum(len(block.data) for block in blocks)
        self._places = places

    @property
    def row_count(self) -> int:
        return len(self.blocks)

    def apply(self, transaction: Transaction) -> None:
        now = transaction.places(list(self._places))
        same = [(key, place) for key, place in self._places.items() if now.get(key) == place]
        transaction.move(same)
        gone = self._places.keys() - dict(same).keys()
        transaction.queue_dead([*same, *((key, transaction.appended[key]) for key in gone)])


class UpdateIndex(Change):
    """Calls one method of `Transaction` with these arguments, and has its result."""

    def __init__(self, method: Callable[Concatenate[Transaction, P], Any], *args: P.args, **kwargs: P.kwargs) -> None:
        self._update: Callable[[Transaction], Any] = lambda transaction: method(transaction, *args, **kwargs)

    def apply(self, transaction: Transaction) -> Any:
        return self._update(transaction)


class SealTail(Change):
    """Closes the tail segment so that it can be compacted. The next block begins a new segment."""

    def apply(self, transaction: Transaction) -> None:
        """Change no rows. The committer closes the segment after the commit."""

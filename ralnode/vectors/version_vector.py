"""`VersionVector` holds what a namespace has seen of each writer, in a form whose cost does not grow with the pool's age.

Every start of a node adds a writer, and none is ever forgotten, so an old pool has thousands. A write changes only one.
A vector is therefore immutable, and shares all unchanged parts with the vector that it was made from. Updating it,
comparing it with a related vector, and computing its digests all take time only for the writers that differ.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Mapping
from hashlib import blake2b
from itertools import compress
from operator import is_not
from typing import Any, Final, NamedTuple
from zlib import crc32

from ralnode.api import NodeId

WRITER_BYTES: Final = 36
"""A writer is a node's id, followed by four bytes that are new at each start."""
DIGEST_BYTES: Final = 16
_NODE_BYTES: Final = 32
_BUCKET_COUNT: Final = 256
"""The number of buckets, the parts that vectors share. With 60,000 writers, copying one bucket takes about as long as
checking which of the others are shared.
"""
_COUNTER: Final = struct.Struct(f">{WRITER_BYTES}sQ")
_SHORT_DIGEST_MARK: Final = b"sum1"
"""The first bytes of a `short_digest`. Nodes compare digests across releases, so the mark must stay."""


class Counters(NamedTuple):
    """What a namespace knows of one writer. The table `writers` in namespace/model/schema.py explains both numbers."""

    seen: int
    gone: int = 0


UNSEEN: Final = Counters(0, 0)
_Bucket = Mapping[bytes, Counters]
_NO_BUCKETS: Final[tuple[_Bucket, ...]] = ({},) * _BUCKET_COUNT


class VersionVector(Mapping[bytes, int]):
    """An immutable mapping from each writer to the number up to which all its changes are seen. It also carries `gone`.

    Writers of which nothing was seen are left out. Equality compares only `seen`; `fingerprint` covers `gone` too.
    """

    __slots__ = ("_buckets", "_gone_hash", "_node_totals", "_seen_hash", "_writer_count")

    def __init__(self) -> None:
        """Create the empty vector."""
        self._buckets = _NO_BUCKETS
        self._writer_count = 0
        self._node_totals: dict[NodeId, int] = {}
        self._seen_hash = 0
        """The XOR of one hash for each writer and its `seen`."""
        self._gone_hash = 0
        """The same for each `gone` that is not 0."""

    @classmethod
    def of(cls, seen: Mapping[bytes, int]) -> VersionVector:
        """Return a mapping as a `VersionVector`. One that is already such a vector costs nothing."""
        if isinstance(seen, VersionVector):
            return seen
        return cls().updated({writer: Counters(number) for writer, number in seen.items()})

    # --- single writers -----------------------------------------------------------------------------------------------

    def counters(self, writer: bytes) -> Counters:
        return self._buckets[_bucket_index(writer)].get(writer, UNSEEN)

    def has_seen(self, dot: tuple[bytes, int]) -> bool:
        """Tell whether this vector covers a dot, which is a writer and one of its numbers."""
        writer, number = dot
        return number <= self.counters(writer).seen

    def __getitem__(self, writer: bytes) -> int:
        return self._buckets[_bucket_index(writer)][writer].seen

    def get(self, writer: bytes, default: Any = None) -> Any:
        return self.counters(writer).seen or default

    def __iter__(self) -> Iterator[bytes]:
        for bucket in self._buckets:
            yield from bucket

    def __len__(self) -> int:
        return self._writer_count

    def __eq__(self, other: object) -> bool:
        if isinstance(other, VersionVector):
            return self._seen_hash == other._seen_hash
        return super().__eq__(other)

    def __hash__(self) -> int:
        return hash(self._seen_hash)

    def __repr__(self) -> str:
        return f"VersionVector.of({dict(self)!r})"

    # --- totals and digests -------------------------------------------------------------------------------------------

    @property
    def node_totals(self) -> Mapping[NodeId, int]:
        """The number of changes that were seen of each node, over all its writers."""
        return self._node_totals

    @property
    def total(self) -> int:
        """The number of all changes that were seen."""
        return sum(self._node_totals.values())

    @property
    def fingerprint(self) -> bytes:
        """A hash of all writers with both their counters, by which two nodes name this vector."""
        return _hash(self._seen_hash.to_bytes(DIGEST_BYTES) + self._gone_hash.to_bytes(DIGEST_BYTES))

    def short_digest(self, expired_ms: int) -> bytes:
        """Return the vector digest, which nodes compare to find out whether they must pull. It includes the trash date."""
        digest = _hash(self._seen_hash.to_bytes(DIGEST_BYTES) + expired_ms.to_bytes(8))
        return (_SHORT_DIGEST_MARK + digest)[:DIGEST_BYTES]

    def packed(self) -> bytes:
        """Return the full form: every writer with its `seen`, in ascending order."""
        return b"".join(
            sorted(_COUNTER.pack(writer, each.seen) for bucket in self._buckets for writer, each in bucket.items())
        )

    # --- comparing ----------------------------------------------------------------------------------------------------

    def changes_from(self, base: VersionVector) -> dict[bytes, Counters]:
        """Return this vector's counters for the writers in which `base` differs. `base.updated` turns them into this vector."""
        changes: dict[bytes, Counters] = {}
        for index in self._unshared_indexes(base):
            own = self._buckets[index]
            differing = {writer for writer, _ in own.items() ^ base._buckets[index].items()}
            for writer in sorted(differing):
                changes[writer] = own.get(writer, UNSEEN)
        return changes

    def ahead_of(self, other: VersionVector) -> dict[bytes, int]:
        """Return the writers of which this vector has seen more than `other`, each with this vector's number."""
        changes = self.changes_from(other)
        return {writer: each.seen for writer, each in changes.items() if each.seen > other.counters(writer).seen}

    def has_dropped_beyond(self, other: VersionVector) -> bool:
        """Tell whether rows have been dropped here whose end `other` has not seen."""
        return any(each.gone > other.counters(writer).seen for writer, each in self.changes_from(other).items())

    def _unshared_indexes(self, other: VersionVector) -> Iterable[int]:
        if self._buckets is other._buckets:
            return ()
        return compress(range(_BUCKET_COUNT), map(is_not, self._buckets, other._buckets, strict=True))

    # --- deriving -----------------------------------------------------------------------------------------------------

    def updated(self, changes: Mapping[bytes, Counters]) -> VersionVector:
        """Return a vector in which these writers have these counters. A `seen` of 0 removes its writer."""
        if not changes:
            return self
        result = self._copy()
        edited: dict[int, dict[bytes, Counters]] = {}
        for writer, counters in changes.items():
            index = _bucket_index(writer)
            if index not in edited:
                edited[index] = dict(self._buckets[index])
            bucket = edited[index]
            if writer in bucket:
                result._count(writer, bucket.pop(writer), -1)
            if counters.seen:
                bucket[writer] = counters
                result._count(writer, counters, 1)
        result._replace_buckets(edited)
        return result

    def joined(self, other: VersionVector) -> VersionVector:
        """Return the vector that results from merging a namespace with the vector `other` into one with this vector."""
        higher: dict[bytes, Counters] = {}
        for writer, theirs in other.changes_from(self).items():
            own = self.counters(writer)
            higher[writer] = Counters(max(own.seen, theirs.seen), max(own.gone, theirs.gone))
        return self.updated(higher)

    def sharing_with(self, other: VersionVector) -> VersionVector:
        """Return an equal vector that shares its equal parts with `other`, which saves memory and later comparisons."""
        unshared = self._unshared_indexes(other)
        equal = {index: other._buckets[index] for index in unshared if self._buckets[index] == other._buckets[index]}
        result = self._copy()
        result._replace_buckets(equal)
        return result

    def _copy(self) -> VersionVector:
        copy = VersionVector()
        copy._buckets = self._buckets
        copy._writer_count = self._writer_count
        copy._node_totals = dict(self._node_totals)
        copy._seen_hash = self._seen_hash
        copy._gone_hash = self._gone_hash
        return copy

    def _replace_buckets(self, replacements: Mapping[int, _Bucket]) -> None:
        buckets = list(self._buckets)
        for index, bucket in replacements.items():
            buckets[index] = bucket
        self._buckets = tuple(buckets)

    def _count(self, writer: bytes, counters: Counters, sign: int) -> None:
        """Add a writer to the totals and hashes of a vector that is being built, or remove it if `sign` is -1."""
        self._writer_count += sign
        node = writer[:_NODE_BYTES]
        node_total = self._node_totals.pop(node, 0) + sign * counters.seen
        if node_total:
            self._node_totals[node] = node_total
        self._seen_hash ^= int.from_bytes(_hash(_COUNTER.pack(writer, counters.seen)))
        if counters.gone:
            self._gone_hash ^= int.from_bytes(_hash(_COUNTER.pack(writer, counters.gone)))


EMPTY_VECTOR: Final = VersionVector()


def _bucket_index(writer: bytes) -> int:
    return crc32(writer) % _BUCKET_COUNT


def _hash(data: bytes) -> bytes:
    return blake2b(data, digest_size=DIGEST_BYTES).digest()

"""The body of a sync request or answer: one DAG-CBOR array `[version, type, …]`, strictly bounded.

Questions about blocks go the same way (engine/replication/have.py). Unknown trailing elements are ignored, so that fields can be added. What
the parts mean is the catalogue's and the gossip's business; here they are only framed.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from ralnode.api.limits import AUTHORS_MAX, RECORD_BYTES_MAX, SYNC_BYTES_MAX
from ralnode.engine.cluster.record_versions import Digest, PackedDigest, pack_digest, unpack_digest
from ralnode.engine.encoding import dagcbor, fields

VERSION: Final = 2
TYPE_SYNC: Final = 1


@dataclass(frozen=True, slots=True)
class SyncBody:
    """The same shape in both directions; records may travel in either."""

    digest: Digest = field(default_factory=dict)
    records: tuple[bytes, ...] = ()
    """Bounded here, and opened only by the catalogue."""
    gossip: bytes = b""
    """`Gossip.exchange()`, at most SYNC_BYTES_MAX / 4."""
    unix_ms: int = 0
    """The sender's wall clock when it wrote this: it shows whose clock is wrong."""
    run: int = 0
    """A number drawn at the sender's start. Two that answer at the same time with one key and other numbers are two
    machines, one of them on a copy of the other's disk."""
    run_seconds: int = 0
    """How long ago that start was, by the monotonic clock: the other one may be years off."""
    names: bytes = b""
    """Equal where two tables of names are."""


def encode_sync(body: SyncBody) -> bytes:
    """Raises ValueError if it is larger than limits.SYNC_BYTES_MAX: the caller put too much into it."""
    times = [body.unix_ms, body.run, body.run_seconds]
    data = dagcbor.encode(
        [VERSION, TYPE_SYNC, pack_digest(body.digest), list(body.records), body.gossip, *times, body.names]
    )
    if len(data) > SYNC_BYTES_MAX:
        raise ValueError(f"the sync body has {len(data)} bytes; at most {SYNC_BYTES_MAX} are allowed")
    return data


def decode_sync(data: bytes, mine: Callable[[], Digest] = dict) -> SyncBody:
    """Raises ValueError on anything that is not a sync body of a known version. `mine`: what is known here, asked for only if
    needed; if the same bytes come, this very object is in the result, which saves reading them."""
    if len(data) > SYNC_BYTES_MAX:
        raise ValueError(f"the sync body has {len(data)} bytes; at most {SYNC_BYTES_MAX} are allowed")
    items = fields.array(dagcbor.decode(data), "the sync body", 2)
    if items[:2] != [VERSION, TYPE_SYNC]:
        version, kind = fields.integer(items[0], "the version"), fields.integer(items[1], "the type")
        raise ValueError(f"sync version {version}, type {kind}: made by another version of ralnode")
    digest, records, gossip, unix_ms, run, run_seconds, names = fields.array(items, "the sync body", 9)[2:9]
    return SyncBody(
        digest=_read_digest(digest, mine()),
        records=tuple(
            fields.binary(each, "a record", RECORD_BYTES_MAX)
            for each in fields.array(records, "the records", 0, AUTHORS_MAX)
        ),
        gossip=fields.binary(gossip, "the gossip exchange", SYNC_BYTES_MAX // 4),
        unix_ms=fields.integer(unix_ms, "the time"),
        run=fields.integer(run, "the number of the run"),
        run_seconds=fields.integer(run_seconds, "the time since the start"),
        names=fields.binary(names, "the mark of the names", 16),
    )


def _read_digest(value: object, mine: Digest) -> Digest:
    data = fields.binary(value, "the digest", SYNC_BYTES_MAX)
    return mine if isinstance(mine, PackedDigest) and mine.packed == data else unpack_digest(data)

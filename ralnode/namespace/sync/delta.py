"""Decodes and validates deltas, which delta_encoder.py writes and merge.py applies.

A delta is a sequence of CBOR frames, each preceded by its length: a head (see `Delta`), then frames of rows. Rows
refer to writers by their index in the head.
"""

from __future__ import annotations

import re
from collections import UserDict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import islice, pairwise
from typing import Any, Final, TypeVar

import cbor2

from ralnode.api import PeerError
from ralnode.api.limits import AUTHORS_MAX, CLOCK_AHEAD_MS_MAX, KIB, LEAVES_PER_SOURCE_MAX, MIB
from ralnode.dag.cid import is_hash
from ralnode.dag.dagcbor import decode_plain
from ralnode.engine.encoding import fields
from ralnode.namespace.model.rows import (
    AHEAD_MS_MAX,
    DAY_MS,
    KINDS,
    LARGE_FACTS_BYTES_MAX,
    NEVER,
    WRITER_BYTES,
    Content,
    Dot,
    Row,
    Runs,
    Writer,
    check_options,
    check_path,
    decode_facts,
)
from ralnode.namespace.model.table import Table
from ralnode.namespace.sync.delta_spool import DeltaSpool

T = TypeVar("T")
VERSION: Final = 1
FRAME_ROWS: Final = 500
"""The number of rows that are encoded or decoded together, in one frame."""
_ELEMENTS_MAX: Final = 4_000_000
"""The most CBOR elements in one frame. The head may be large, since it can list every writer's remaining rows."""
_USUAL_FRAME_BYTES: Final = 256 * KIB
_FRAME_BYTES_MAX: Final = 256 * MIB
"""The largest frame, which is read into memory whole. It equals the limit of release 636bb0d for an entire delta."""
_PLAIN_FACTS: Final = re.compile(rb"\x81\x1b\0\0[^\0].{5}", re.DOTALL)
"""Matches facts that hold only a modification time, as those of most files do. They need no decoding to be
validated.
"""
_ROOT_BYTES_MAX: Final = 128
_CHANGES_MAX: Final = 10_000


def batched(values: Iterable[T], count: int) -> Iterator[list[T]]:
    """Yield lists of up to `count` values, like `itertools.batched` of Python 3.12."""
    left = iter(values)
    while found := list(islice(left, count)):
        yield found


@dataclass(frozen=True, slots=True)
class Delta:
    """A decoded delta. The head is validated at once, and the rows as they are read."""

    expired: int
    """The sender's trash date."""
    latest: int
    """A time after which no row of the delta was born or ended."""
    writers: Sequence[tuple[Writer, str, int, int]]
    """The sender's version vector, as (writer, machine, seen, gone); see model/schema.py."""
    entries: Sequence[tuple[str, int, int, str, int, int, int]]
    """The changed options of top-level names, as (name, copies, priority, origin, time, writer's index, number)."""
    remaining: Sequence[Sequence[tuple[int, int]]] | None
    """The (first, last) ranges of the rows that the sender still has, for each writer. None if the receiver needs no
    such list.
    """
    rows: Callable[..., Iterator[tuple[Row, list[tuple[int, int]]]]]
    """Iterates over the rows, each with its changes as (writer's index, number). Given a string, it may skip rows that
    do not contain it. Raises PeerError.
    """
    digest: int | None = None
    """The digest of all the sender's rows. Release 636bb0d sends none."""

    def has_same_vector(self, table: Table) -> bool:
        """Tell whether both sides have seen the same changes, so that their rows must be equal."""
        vector = {writer: counter for writer, _, counter, _ in self.writers if counter}
        return vector == table.version_vector() and self.expired == table.value("expired")


def _rows_in(
    data: bytes | DeltaSpool, writers: Sequence[tuple[Writer, str, int, int]], latest: int, text: str = ""
) -> Iterator[tuple[Row, list[tuple[int, int]]]]:
    try:
        for frame in islice(_frames(data), 1, None):
            if text.encode() in frame:
                found = [read_row(each, writers) for each in fields.array(_decoded(frame), "the rows", 1, FRAME_ROWS)]
                if any(latest < row.born != NEVER or latest < row.ended != NEVER for row, _ in found):
                    raise ValueError("a row is later than it may be")
                yield from found
    except ValueError as error:
        raise _malformed(error) from error


class _NoTags(UserDict[int, Any]):
    """A `semantic_decoders` mapping for cbor2 that refuses every CBOR tag before it is decoded."""

    def __missing__(self, tag: int) -> Any:
        raise ValueError("tags are not used here")


def _decoded(frame: bytes) -> Any:
    """Decode a frame of the usual size with cbor2, five times as fast; `read_row` checks each type. Raises ValueError."""
    if len(frame) <= _USUAL_FRAME_BYTES:
        with suppress(cbor2.CBORError):
            found = cbor2.loads(frame, semantic_decoders=_NoTags(), max_depth=8)
            if cbor2.dumps(found) == frame:
                return found
    return decode_plain(frame, 8, _ELEMENTS_MAX)


def read_delta(data: bytes | DeltaSpool, now_ms: int, known_ms: int = 0) -> Delta:
    """Decode and validate the head of a delta. Raises PeerError if it is malformed, or dated so late that a clock must
    be wrong.

    `known_ms` is the latest date in this node's table. If it lies in the future, it is the limit instead of `now_ms`,
    because every later change must be dated after it.
    """
    try:
        values = fields.array(decode_plain(next(_frames(data)), 8, _ELEMENTS_MAX), "the delta", 6)
        version, expired, latest, writers, entries, remaining = values[:6]
        if version != VERSION:
            raise ValueError("made by another version of ralnode")
        known = [_writer(each) for each in fields.array(writers, "the writers", 0, 4 * AUTHORS_MAX)]
        runs = None if remaining is None else fields.array(remaining, "what is held", len(known), len(known))
        delta = Delta(
            fields.integer(expired, "the clock of the trash", now_ms + AHEAD_MS_MAX + DAY_MS),
            fields.integer(latest, "a time"),
            known,
            [read_entry(each, len(known)) for each in fields.array(entries, "the entries")],
            None if runs is None else [_runs(each) for each in runs],
            partial(_rows_in, data, known, latest),
            values[6] if len(values) > 6 and type(values[6]) is int else None,  # 636bb0d accepts anything here
        )
    except ValueError as error:
        raise _malformed(error) from error
    if delta.latest > (known_ms if known_ms > now_ms + CLOCK_AHEAD_MS_MAX else now_ms) + CLOCK_AHEAD_MS_MAX:
        raise PeerError("the names that another node has sent are dated ahead: one of the two clocks is wrong")
    return delta


def _frames(data: bytes | DeltaSpool) -> Iterator[bytes]:
    """Yield the frames of a delta, of which there must be at least one. Raises ValueError."""
    at = 0
    while not at or at < len(data):
        size = int.from_bytes(data[at : at + 4], "big")
        if not size or at + 4 + size > len(data):
            raise ValueError("the delta is truncated")
        if size > _FRAME_BYTES_MAX:
            raise ValueError("a frame of the delta is too long")
        yield data[at + 4 : at + 4 + size]
        at += 4 + size


def _malformed(error: Exception) -> PeerError:
    return PeerError(f"the names that another node has sent are malformed: {error}")


def _writer(value: Any) -> tuple[Writer, str, int, int]:
    writer, machine, counter, gone = fields.array(value, "a writer", 4)[:4]
    return (
        fields.binary(writer, "a writer", WRITER_BYTES, WRITER_BYTES),
        fields.text(machine, "the name of a machine", 1024),
        fields.integer(counter, "a number"),
        fields.integer(gone, "a number"),
    )


def read_entry(value: Any, writer_count: int) -> tuple[str, int, int, str, int, int, int]:
    """Validate and return a top-level name's options as they are sent. Raises ValueError."""
    name, copies, priority, origin, set_ms, writer, number = fields.array(value, "an entry", 7)[:7]
    return (
        check_path(fields.text(name, "a name", 255)),
        *check_options(copies, priority, origin),
        fields.integer(set_ms, "a time"),
        fields.integer(writer, "a writer", writer_count - 1),
        fields.integer(number, "a number"),
    )


def read_row(value: Any, writers: Sequence[tuple[Writer, str, int, int]]) -> tuple[Row, list[tuple[int, int]]]:
    """Validate and decode a row as it is sent, and return it with its changes. Raises ValueError."""
    items = fields.array(value, "a row", 17)
    writer, number, path, kind, root, size, dag, leaves, leaf_bytes, interiors, interior_bytes = items[:11]
    facts, born, ended, until, beside, changes = items[11:17]
    last = len(writers) - 1
    if kind not in (1, 2, 3, 4) or type(path) is not str:
        raise ValueError("a row of an unknown kind")
    if fields.binary(root, "the root", _ROOT_BYTES_MAX) and not is_hash(root):
        raise ValueError("the root is the CID of no block")
    if not _PLAIN_FACTS.fullmatch(fields.binary(facts, "the facts", LARGE_FACTS_BYTES_MAX)):
        decode_facts(facts)
    for each in (writer, number, size, dag, leaves, leaf_bytes, interiors, interior_bytes, born, ended, until, beside):
        if type(each) is not int or not 0 <= each <= fields.INT_MAX:
            raise ValueError("a size, time or number of a row is not a number, or out of range")
    if writer > last or not number or beside > 1 or ended > NEVER or until > NEVER:
        raise ValueError("the writer, number, flag or end of a row is out of range")
    if leaves > LEAVES_PER_SOURCE_MAX or interiors > LEAVES_PER_SOURCE_MAX:
        raise ValueError(f"a file has more than {LEAVES_PER_SOURCE_MAX} blocks")
    content = Content(KINDS[kind], root, size, dag, leaves, leaf_bytes, interiors, interior_bytes)
    row = Row(Dot(writers[writer][0], number), check_path(path), content, facts, born, ended, until, bool(beside))
    if changes == []:
        return row, changes
    pairs = fields.array(changes, "the changes", 0, 2 * _CHANGES_MAX)
    return row, [
        (fields.integer(changer, "a writer", last), fields.integer(change, "a number"))
        for changer, change in zip(pairs[::2], pairs[1::2], strict=True)
    ]


def _runs(value: Any) -> list[tuple[int, int]]:
    numbers = [fields.integer(each, "a number") for each in fields.array(value, "the numbers")]
    runs = Runs.unpack(numbers)
    if any(earlier[1] >= later[0] for earlier, later in pairwise(runs)):
        raise ValueError("the numbers of its rows are out of order, so its table is damaged")
    return runs

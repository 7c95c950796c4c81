"""The encoding of the membership table for SWIM's push/pull exchange, which goes over the transport. `Swim` writes and
reads tables here, and merger.py merges them.

A table is a version, a fingerprint, and length-prefixed rows, of which the first is the sender's own. A row is the CBOR
array [alive record, signature, host hint, state, age in seconds, left record, signature]. Rows are decoded one by one,
so that a hostile table is dropped at its first bad row.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

import cbor2

from ralnode.api import Liveness
from ralnode_gossip_swim.membership import is_specified
from ralnode_gossip_swim.options import (
    EXCHANGE_BYTES_MAX,
    EXCHANGE_DEPTH_MAX,
    HOST_BYTES_MAX,
    MEMBERS_MAX,
    ROW_BYTES_MAX,
)
from ralnode_gossip_swim.records import Alive, Left, Signed, read_alive, read_left
from ralnode_gossip_swim.roster import RosterEntry
from ralnode_gossip_swim.strict import decode

_VERSION: Final = 2
_HEAD: Final = struct.Struct(">BQ")
_LENGTH: Final = struct.Struct(">H")
_FIELDS_MAX: Final = 16
"""The most fields in a row. Those beyond the first seven are reserved for later versions."""
_STATES: Final = (Liveness.ALIVE, Liveness.SUSPECT, Liveness.DEAD, Liveness.LEFT)
_CODES: Final = {state: code for code, state in enumerate(_STATES)}
_AGE_SECONDS_MAX: Final = 2**40


class Row(NamedTuple):
    """One node in a peer's table. `claim` and `leaving` are the decoded forms of the records `signed` and `left`."""

    signed: Signed
    claim: Alive
    host: str
    state: Liveness
    age_seconds: float
    """The time since the node was found dead or left."""
    left: Signed | None
    leaving: Left | None


class Table(NamedTuple):
    rows: list[Row]
    fingerprint: int
    """The sender's hash of the live nodes and their stamps."""


def write(mine: Signed, left: Signed | None, entries: Iterable[RosterEntry], fingerprint: int, now: float) -> bytes:
    """Encode this node's table, live nodes first. Rows that would exceed `EXCHANGE_BYTES_MAX` are left out."""
    own = Liveness.ALIVE if left is None else Liveness.LEFT
    rows = [cbor2.dumps(_fields(mine, "", own, 0, left))]
    size = _HEAD.size + _LENGTH.size + len(rows[0])
    for entry in sorted(entries, key=lambda entry: not entry.is_live):
        row = cbor2.dumps(_row(entry, now))
        size += _LENGTH.size + len(row)
        if size > EXCHANGE_BYTES_MAX:
            break
        rows.append(row)
    return join(rows, fingerprint)


def join(rows: Iterable[bytes], fingerprint: int) -> bytes:
    """Build a table from encoded rows."""
    return _HEAD.pack(_VERSION, fingerprint) + b"".join(_LENGTH.pack(len(row)) + row for row in rows)


def split(data: bytes) -> tuple[list[bytes], int]:
    """Return a table's encoded rows and its fingerprint. Raise ValueError if the framing is wrong or exceeds a
    limit.
    """
    if not _HEAD.size < len(data) <= EXCHANGE_BYTES_MAX or data[0] != _VERSION:
        raise ValueError("not a membership table of this version")
    rows: list[bytes] = []
    at = _HEAD.size
    while at < len(data):
        start = at + _LENGTH.size
        at = start + int.from_bytes(data[at:start], "big")
        if at > len(data) or at - start > ROW_BYTES_MAX or len(rows) > MEMBERS_MAX:
            raise ValueError("cut off, or too many rows or bytes")
        rows.append(data[start:at])
    return rows, _HEAD.unpack_from(data)[1]


def read(data: bytes) -> Table:
    """Decode a table. Raise ValueError if anything in it is malformed."""
    rows, fingerprint = split(data)
    return Table([_read_row(decode(row, EXCHANGE_DEPTH_MAX)) for row in rows], fingerprint)


def _row(entry: RosterEntry, now: float) -> list[Any]:
    hint = "" if is_specified(entry.claim.host) else entry.host
    state = Liveness.DEAD if entry.disputed else entry.liveness
    age = 0 if entry.is_live else max(0, int(now - entry.since))
    return _fields(entry.signed, hint, state, age, entry.left)


def _fields(signed: Signed, host: str, state: Liveness, age: int, left: Signed | None) -> list[Any]:
    return [*signed, host, _CODES[state], age, *(left or (None, None))]


def _read_row(item: Any) -> Row:
    if type(item) is not list or not 7 <= len(item) <= _FIELDS_MAX:
        raise ValueError("bad row")
    record, signature, host, code, age, left_record, left_signature = item[:7]
    if type(host) is not str or len(host) > HOST_BYTES_MAX:
        raise ValueError("bad host")
    if type(code) is not int or not 0 <= code < len(_STATES):
        raise ValueError("bad state")
    if type(age) is not int or not 0 <= age <= _AGE_SECONDS_MAX:
        raise ValueError("bad age")
    signed = _signed(record, signature)
    left = _signed(left_record, left_signature) if left_record is not None else None
    if (left is None) == (_STATES[code] is Liveness.LEFT):
        raise ValueError("state and left record disagree")
    claim = read_alive(signed.record)
    leaving = read_left(left.record) if left is not None else None
    if leaving is not None and leaving.id != claim.id:
        raise ValueError("left record of another node")
    return Row(signed, claim, host, _STATES[code], age, left, leaving)


def _signed(record: object, signature: object) -> Signed:
    if type(record) is not bytes or type(signature) is not bytes or len(signature) != 64:
        raise ValueError("bad record or signature")
    return Signed(record, signature)

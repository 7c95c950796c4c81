"""The two signed records by which a node speaks for itself in gossip: `alive`, with its name and address, and `left`.
`RecordSigner` signs and verifies them, so no other node can forge them.

The signed bytes are kept and passed on as received, never encoded again. Of two records, the one with the later stamp
wins.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple, TypeAlias

import cbor2

from ralnode.api import Address, Identity, Member, NodeId
from ralnode_gossip_swim.options import HOST_BYTES_MAX, NAME_BYTES_MAX, RECORD_BYTES_MAX
from ralnode_gossip_swim.strict import decode

_VERSION: Final = 1
_ALIVE: Final = 1
_LEFT: Final = 2
_INCARNATION_MAX: Final = 2**32 - 1

Stamp: TypeAlias = tuple[int, int]
"""A boot number and an incarnation, compared in that order. The stamp grows with every start and every refutation."""


class Signed(NamedTuple):
    """A record's bytes, exactly as its subject encoded them, and their signature."""

    record: bytes
    signature: bytes


class Alive(NamedTuple):
    """The fields of an `alive` record. A `host` of 0.0.0.0 means the address from which the node is seen."""

    id: NodeId
    stamp: Stamp
    name: str
    host: str
    port: int
    transport_port: int


class Left(NamedTuple):
    """The fields of a `left` record."""

    id: NodeId
    stamp: Stamp


class RecordSigner:
    """Signs this node's records and verifies those of others. A signature is valid in one cluster only."""

    __slots__ = ("_identity", "_prefix")

    def __init__(self, identity: Identity) -> None:
        self._identity = identity
        self._prefix = b"ralnode gossip record v1" + identity.derive("gossip-record-v1", length=16)

    def alive(self, me: Member, stamp: Stamp) -> Signed:
        name = me.name.encode()[:NAME_BYTES_MAX].decode(errors="ignore")
        host, port = me.address
        return self._sign([_VERSION, _ALIVE, me.id, *stamp, name, host, port, me.transport_port])

    def left(self, me: NodeId, stamp: Stamp) -> Signed:
        return self._sign([_VERSION, _LEFT, me, *stamp])

    def verify(self, author: NodeId, signed: Signed) -> bool:
        """Tell whether `author` signed the record. This takes 0.12 ms, so make cheaper checks first."""
        return self._identity.verify(author, signed.signature, self._prefix + signed.record)

    def _sign(self, fields: list[Any]) -> Signed:
        record = cbor2.dumps(fields)
        return Signed(record, self._identity.sign(self._prefix + record))


def read_alive(record: bytes) -> Alive:
    """Decode an `alive` record, ignoring unknown trailing fields. Raise ValueError if it is malformed."""
    fields = _read(record, _ALIVE, 9)
    name, host, port, transport_port = fields[5:9]
    if type(name) is not str or len(name.encode()) > NAME_BYTES_MAX:
        raise ValueError("bad name")
    if type(host) is not str or len(host) > HOST_BYTES_MAX:
        raise ValueError("bad host")
    Address(host, 0).check_host()
    if not name.isprintable():  # it reaches logs and terminals
        name = "".join(character if character.isprintable() else " " for character in name)
    return Alive(fields[2], (fields[3], fields[4]), name, host, _port(port), _port(transport_port))


def read_left(record: bytes) -> Left:
    """Decode a `left` record, ignoring unknown trailing fields. Raise ValueError if it is malformed."""
    fields = _read(record, _LEFT, 5)
    return Left(fields[2], (fields[3], fields[4]))


def is_stamp(boot: object, incarnation: object) -> bool:
    """Tell whether two values from a peer are a valid boot number and incarnation."""
    return type(boot) is int and type(incarnation) is int and 0 <= boot < 2**64 and 0 <= incarnation <= _INCARNATION_MAX


def _read(record: bytes, kind: int, count_min: int) -> list[Any]:
    if len(record) > RECORD_BYTES_MAX:
        raise ValueError("too long a record")
    fields = decode(record, 4)
    if type(fields) is not list or len(fields) < count_min or fields[:2] != [_VERSION, kind]:
        raise ValueError("not a record of this kind and version")
    if type(fields[2]) is not bytes or len(fields[2]) != 32 or not is_stamp(fields[3], fields[4]):
        raise ValueError("bad id or stamp")
    return fields


def _port(value: object) -> int:
    if type(value) is not int or not 0 <= value < 65536:
        raise ValueError("bad port")
    return value

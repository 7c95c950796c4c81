"""What nodes ask each other about blocks: which of these have you? Asked through the exchange of state, by short key.

Nobody tells others what it has: who needs to know asks, up to 65,536 keys at once. A node that wants to let go of copies
also says how far it knows everybody's records: only a node that knows as much may vouch for its own copies, since another
might still delete them for a file that is gone. Pure.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

import numpy as np
import numpy.typing as npt

from ralnode.api import Keys, limits
from ralnode.engine.encoding import dagcbor, fields

VERSION: Final = 1
TYPE_HAVE: Final = 3
"""Beside the types of engine/cluster/sync_messages.py."""
_SEEN: Final = struct.Struct(">36sQ")
Flags = npt.NDArray[np.bool_]


@dataclass(frozen=True, slots=True)
class HaveRequest:
    """`keys` ascending. `seen`: for every writer of names how far the asker knows its changes; only when it wants to let go of its own
    copies."""

    keys: Keys
    seen: Mapping[bytes, int] | None = None
    is_urgent: bool = False
    """A write waits for these names and copies. Older releases ignore it, and get them at their usual pace."""


@dataclass(frozen=True, slots=True)
class HaveResponse:
    """An element for each key, in the order of the question."""

    copies: Flags
    """Copies that the node keeps."""
    there: Flags
    """What it can send: copies, cache and what lies in users' files."""
    is_behind: bool = False
    """It does not know all records that the asker knows, and vouches for nothing yet. Asked without `seen`: it is still
    finding out what it has."""


def is_request(body: bytes) -> bool:
    """Whether a message of the exchange is one of these rather than state."""
    return body[1:3] == bytes([VERSION, TYPE_HAVE])


def encode_request(question: HaveRequest) -> bytes:
    seen = None if question.seen is None else b"".join(_SEEN.pack(*each) for each in sorted(question.seen.items()))
    urgent = [True] if question.is_urgent else []
    return dagcbor.encode([VERSION, TYPE_HAVE, question.keys.astype(">u8").tobytes(), seen, *urgent])


def decode_request(body: bytes) -> HaveRequest:
    """Raises ValueError."""
    _, _, packed, seen, *more = fields.array(dagcbor.decode(body), "the question", 4)
    packed = fields.binary(packed, "the keys", 8 * limits.KEYS_MAX)
    if len(packed) % 8:
        raise ValueError("the keys have a wrong length")
    keys = np.frombuffer(packed, ">u8").astype(np.uint64)
    if (keys[1:] <= keys[:-1]).any():
        raise ValueError("the keys are not in order")
    return HaveRequest(keys, None if seen is None else _read_seen(seen), bool(more) and more[0] is True)


def encode_response(answer: HaveResponse) -> bytes:
    return dagcbor.encode(
        [
            VERSION,
            TYPE_HAVE,
            np.packbits(answer.copies).tobytes(),
            np.packbits(answer.there).tobytes(),
            answer.is_behind,
        ]
    )


def decode_response(body: bytes, count: int) -> HaveResponse:
    """`count` of the keys that were asked for. Raises ValueError."""
    version, kind, copies, there, is_behind = fields.array(dagcbor.decode(body), "the answer", 5)[:5]
    if (version, kind) != (VERSION, TYPE_HAVE):
        raise ValueError("that is no answer to a question about blocks")
    return HaveResponse(_flags(copies, count), _flags(there, count), fields.boolean(is_behind, "is_behind"))


def _read_seen(value: object) -> Mapping[bytes, int]:
    data = fields.binary(value, "the versions seen", 4 * limits.AUTHORS_MAX * _SEEN.size)
    if len(data) % _SEEN.size:
        raise ValueError("the versions seen have a wrong length")
    return dict(_SEEN.iter_unpack(data))


def _flags(value: object, count: int) -> Flags:
    size = (count + 7) // 8
    packed = fields.binary(value, "the flags", size, size)
    return np.unpackbits(np.frombuffer(packed, np.uint8), count=count).astype(bool)

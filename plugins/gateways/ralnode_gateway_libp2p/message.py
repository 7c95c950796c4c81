"""The wire format of Bitswap 1.2, the protocol with which IPFS peers request and send blocks.

`gateway.py` decodes incoming messages, and `bitswap_client.py` and `bitswap_server.py` encode outgoing ones. See
https://specs.ipfs.tech/bitswap-protocol/
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from ralnode.api.limits import BLOCK_BYTES_MAX
from ralnode.dag import cid as cids
from ralnode.dag.errors import DagError
from ralnode_gateway_libp2p.fields import Buffer, Fields, WireError, put_head, put_number, put_part
from ralnode_gateway_libp2p.limits import CID_BYTES_MAX

PROTOCOL: Final = "/ipfs/bitswap/1.2.0"
_V0_PREFIX: Final = bytes((0, cids.DAG_PB, cids.SHA2_256, 32))
"""The prefix of a block that was requested by a CIDv0. Kubo waits for ever if a block comes with the other version's
prefix.
"""


class Want(NamedTuple):
    """One entry of a want list: a request for a block, or the cancellation of one."""

    cid: bytes
    """The CID in the version that the peer used, which the answer must repeat."""
    priority: int = 1
    is_cancel: bool = False
    is_have: bool = False
    """Whether the sender asks only if the block is available, and not for its data."""
    send_dont_have: bool = True
    """Whether the sender wants an explicit answer if the block is missing."""


class Message(NamedTuple):
    """A decoded Bitswap message."""

    wants: Sequence[Want] = ()
    is_full: bool = False
    """Whether these wants replace all earlier wants of the sender."""
    blocks: Sequence[tuple[bytes, Buffer]] = ()
    """Pairs of CID prefix and data. The data has not been verified."""
    have: Sequence[bytes] = ()
    """The CIDs of blocks that the sender has."""
    dont_have: Sequence[bytes] = ()
    """The CIDs of blocks that the sender lacks."""


def decode(message: bytes) -> Message:
    """Parse a message. Raises WireError if it is malformed or exceeds a limit."""
    fields = Fields(memoryview(message))
    wantlists, blocks, presences = (fields.inner(number) for number in (1, 3, 4))
    return Message(
        [_want(entry) for wantlist in wantlists for entry in wantlist.inner(1)],
        any(wantlist.number(2) for wantlist in wantlists),
        [(block.part(1), _block(block)) for block in blocks],
        [_cid(each.part(1)) for each in presences if not each.number(2)],
        [_cid(each.part(1)) for each in presences if each.number(2)],
    )


def encode_wants(wants: Iterable[Want]) -> bytes:
    entries = (
        put_part(
            1,
            put_part(1, want.cid)
            + put_number(2, want.priority)
            + put_number(3, want.is_cancel)
            + put_number(4, want.is_have)
            + put_number(5, want.send_dont_have),
        )
        for want in wants
    )
    return put_part(1, b"".join(entries))


def encode_presence(cid: bytes, *, has_block: bool) -> bytes:
    """Encode the statement that a block is available or missing. Any number of these can be concatenated into a
    message.
    """
    return put_part(4, put_part(1, cid) + put_number(2, not has_block))


def block_head(cid: bytes, size_bytes: int) -> bytes:
    """Encode the bytes that precede a block's data in a message. Any number of heads with their blocks can be
    concatenated.
    """
    prefix = put_part(1, _V0_PREFIX if cids.is_v0(cid) else cids.head(cid))
    data = put_head(2, size_bytes)
    return put_head(3, len(prefix) + len(data) + size_bytes) + prefix + data


def _want(entry: Fields) -> Want:
    priority = entry.number(2)
    return Want(
        _cid(entry.part(1)),
        priority - (1 << 64) if priority >> 63 else priority,
        bool(entry.number(3)),
        entry.number(4) == 1,
        bool(entry.number(5)),
    )


def _cid(data: bytes) -> bytes:
    try:
        cid, end = cids.read(data)
    except DagError as error:
        raise WireError(f"no CID: {error}") from None
    if end != len(data) or end > CID_BYTES_MAX:
        raise WireError("a CID with something behind it")
    return cid


def _block(block: Fields) -> Buffer:
    parts = block.parts(2)
    data = parts[-1] if parts else b""
    if len(data) > BLOCK_BYTES_MAX:
        raise WireError(f"a block of {len(data)} bytes")
    return data

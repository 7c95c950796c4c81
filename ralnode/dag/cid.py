"""Makes, parses, formats and verifies CIDs and libp2p peer ids.

CIDs are plain bytes here, because a `multiformats.CID` object costs 114 µs to build. A *key* is the binary CIDv1 by
which stores and peers know a block; a CIDv0 is converted to v1 dag-pb for that. Text is used only towards users and
other programs.

Formats: https://github.com/multiformats/cid, https://github.com/libp2p/specs/blob/master/peer-ids/peer-ids.md.
"""

from __future__ import annotations

import base64
import hashlib
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Final

import numpy as np

from ralnode.api.model import Keys
from ralnode.dag import base58, varint
from ralnode.dag.errors import DagError

RAW: Final = 0x55
DAG_PB: Final = 0x70
DAG_CBOR: Final = 0x71
DAG_JSON: Final = 0x0129
CBOR: Final = 0x51
JSON: Final = 0x0200
_LIBP2P_KEY: Final = 0x72

IDENTITY: Final = 0x00
SHA2_256: Final = 0x12
_SHA2_512: Final = 0x13
DBL_SHA2_256: Final = 0x56
_BLAKE2B_256: Final = 0xB220

DIGEST_BYTES_MAX: Final = 128
"""The most data in an identity CID (IPIP-512). Every real hash is shorter."""
CID_BYTES_MAX: Final = DIGEST_BYTES_MAX + 32
TEXT_CHARS_MAX: Final = 8 * CID_BYTES_MAX + 1
"""The length of the longest CID in base2, which is the longest multibase."""

_V0_PREFIX: Final = b"\x12\x20"
_V0_BYTES: Final = 34
_RAW_PREFIX: Final = bytes((1, RAW, SHA2_256, 32))
_DAG_PB_PREFIX: Final = bytes((1, DAG_PB, SHA2_256, 32))
_V0_TO_V1_PREFIX: Final = bytes((1, DAG_PB))
_PEER_PREFIX: Final = bytes.fromhex("002408011220")
"""The start of a peer id: an identity multihash of a libp2p PublicKey message with a 32-byte Ed25519 key."""

_HASHES: Final[Mapping[int, tuple[int, Callable[[bytes], bytes]]]] = {
    SHA2_256: (32, lambda data: hashlib.sha256(data).digest()),
    _SHA2_512: (64, lambda data: hashlib.sha512(data).digest()),
    DBL_SHA2_256: (32, lambda data: hashlib.sha256(hashlib.sha256(data).digest()).digest()),
    _BLAKE2B_256: (32, lambda data: hashlib.blake2b(data, digest_size=32).digest()),
}


def make(codec: int, data: bytes) -> bytes:
    """Return the sha2-256 CIDv1 of `data`, which has 36 bytes for a one-byte codec."""
    return b"\x01" + varint.encode(codec) + _V0_PREFIX + hashlib.sha256(data).digest()


def make_v0(data: bytes) -> bytes:
    """Return the 34-byte CIDv0 of a dag-pb block."""
    return _V0_PREFIX + hashlib.sha256(data).digest()


def raw_key(digest: bytes) -> bytes:
    """Return the key of the raw block with this sha2-256 digest."""
    return _RAW_PREFIX + digest


def make_like(prefix: bytes, data: bytes) -> bytes:
    """Return the key of `data` under a prefix, which is a CID without its digest as Bitswap sends it. Raises
    DagError.
    """
    if prefix == _V0_PREFIX or prefix == b"\0" + _V0_TO_V1_PREFIX[1:] + _V0_PREFIX:
        prefix = _DAG_PB_PREFIX
    _, code, start, length = _header(prefix, 0)
    known_length, function = _HASHES.get(code, (-1, bytes))
    if start != len(prefix) or length != known_length:
        raise DagError(f"a block by a hash that we do not know: {prefix[:16].hex()}")
    return prefix + function(data)


def read(buffer: bytes | bytearray | memoryview, offset: int = 0) -> tuple[bytes, int]:
    """Read a binary CID at `offset`, and return it with the offset after it. Raises DagError, a ValueError."""
    if bytes(buffer[offset : offset + 2]) == _V0_PREFIX:
        end = offset + _V0_BYTES
    else:
        _, _, start, length = _header(buffer, offset)
        end = start + length
    if end > len(buffer):
        raise DagError("a CID is cut off")
    return bytes(buffer[offset:end]), end


def parse(text: str) -> bytes:
    """Parse a CID in any multibase, or a CIDv0 (`Qm…`), to its binary form. Raises ValueError."""
    if len(text) > TEXT_CHARS_MAX:
        raise DagError(f"a CID has at most {TEXT_CHARS_MAX} characters, this has {len(text)}")
    try:
        binary = _decode_text(text)
        cid, end = read(binary)
    except (ValueError, KeyError) as error:
        raise DagError(f"{text!r} is not a CID") from error
    if end != len(binary) or (len(cid) == _V0_BYTES and cid[:2] == _V0_PREFIX and text[:2] != "Qm"):
        raise DagError(f"{text!r} is not a CID")
    return cid


def from_address(text: str) -> str:
    """Strip `/ipfs/` or `ipfs://` from the start of an address, and a trailing slash.

    `ipfs:/` is accepted too, because `pathlib.Path` collapses the two slashes.
    """
    return re.sub("^(ipfs:/+|/ipfs/)", "", text).removesuffix("/")


def to_text(cid: bytes) -> str:
    """Format a CIDv0 as base58btc (`Qm…`), and a CIDv1 as base32 (`baf…`)."""
    if is_v0(cid):
        return base58.encode(cid)
    return "b" + base64.b32encode(cid).decode("ascii").rstrip("=").lower()


def is_v0(cid: bytes) -> bool:
    return len(cid) == _V0_BYTES and cid.startswith(_V0_PREFIX)


def to_key(cid: bytes) -> bytes:
    """Return the CIDv1 that a block is known by. A CIDv0 becomes v1 dag-pb."""
    return _V0_TO_V1_PREFIX + cid if is_v0(cid) else cid


def to_v0(cid: bytes) -> bytes | None:
    """Return the CIDv0 of the same block, or None if it has none."""
    if is_v0(cid):
        return cid
    return cid[2:] if cid.startswith(_DAG_PB_PREFIX) and len(cid) == _V0_BYTES + 2 else None


def codec_of(cid: bytes) -> int:
    """Return a CID's codec, such as RAW or DAG_PB. Raises ValueError."""
    if cid.startswith(_RAW_PREFIX):
        return RAW
    if cid.startswith((_DAG_PB_PREFIX, _V0_PREFIX)):
        return DAG_PB
    return _header(cid, 0)[0]


def short_key(key: bytes) -> int:
    """Return the first 8 bytes of a key's digest as an integer. Plans and requests between nodes use this number."""
    if key.startswith((_RAW_PREFIX, _DAG_PB_PREFIX)):
        return int.from_bytes(key[4:12], "big")
    start = len(head(key))
    return int.from_bytes(to_key(key)[start : start + 8].ljust(8, b"\0"), "big")


def multihash(cid: bytes) -> bytes:
    """Return a CID without its version and codec, which is how DHTs identify a block."""
    _, at = varint.decode(to_key(cid), 0)
    _, at = varint.decode(to_key(cid), at)
    return to_key(cid)[at:]


def head(key: bytes) -> bytes:
    """Return the bytes of a key before its digest: version, codec, hash function and length."""
    return to_key(key)[: _header(to_key(key), 0)[2]]


def short_keys(keys: Iterable[bytes]) -> Keys:
    """Return an array with the `short_key` of each key, in order."""
    return np.fromiter(map(short_key, keys), dtype=np.uint64)


def identity_data(cid: bytes) -> bytes | None:
    """Return the block inside an identity CID, or None for any other CID. Such blocks are never stored."""
    if cid.startswith((_RAW_PREFIX, _DAG_PB_PREFIX, _V0_PREFIX)):
        return None
    _, code, start, length = _header(cid, 0)
    return cid[start : start + length] if code == IDENTITY else None


def is_hash(cid: bytes) -> bool:
    """Tell whether `cid` is a complete CID with a known hash function, so that its block can be stored and checked."""
    if len(cid) == _V0_BYTES + 2 and cid.startswith((_RAW_PREFIX, _DAG_PB_PREFIX)):
        return True
    try:
        _, code, start, length = _header(to_key(cid), 0)
    except ValueError:
        return False
    return length == _HASHES.get(code, (-1, bytes))[0] == len(to_key(cid)) - start


def verify(key: bytes, data: bytes) -> bool:
    """Tell whether `data` hashes to `key`. An unknown or truncated hash gives False; this never raises."""
    if key.startswith((_RAW_PREFIX, _DAG_PB_PREFIX)):
        return hashlib.sha256(data).digest() == key[4:]
    try:
        _, code, start, length = _header(to_key(key), 0)
    except DagError:
        return False
    digest = to_key(key)[start:]
    if code == IDENTITY:
        return len(digest) == length and digest == data
    known_length, function = _HASHES.get(code, (-1, bytes))
    return length == known_length == len(digest) and function(data) == digest


def peer_id(node_id: bytes) -> str:
    """Return the libp2p peer id (`12D3KooW…`) of an Ed25519 public key."""
    return base58.encode(_PEER_PREFIX + node_id)


def parse_peer_id(text: str) -> bytes:
    """Return the 32-byte Ed25519 key in a peer id that is written in base58btc or as a CID. Raises ValueError."""
    try:
        binary = base58.decode(text) if text.startswith("1") else _peer_multihash(parse(text))
    except ValueError as error:
        raise DagError(f"{text!r} is not a peer id: {error}") from None
    if len(binary) != len(_PEER_PREFIX) + 32 or not binary.startswith(_PEER_PREFIX):
        raise DagError(f"{text!r} is not the peer id of an Ed25519 key")
    return binary[len(_PEER_PREFIX) :]


def _header(buffer: bytes | bytearray | memoryview, offset: int) -> tuple[int, int, int, int]:
    """Return a CIDv1's codec, hash code, digest offset and digest length."""
    version, at = varint.decode_shortest(buffer, offset)
    if version != 1:
        raise DagError(f"CID version {version} is not known")
    codec, at = varint.decode_shortest(buffer, at)
    code, at = varint.decode_shortest(buffer, at)
    length, at = varint.decode_shortest(buffer, at)
    if length > DIGEST_BYTES_MAX:
        raise DagError(f"a digest of {length} bytes is longer than {DIGEST_BYTES_MAX}")
    return codec, code, at, length


def _decode_text(text: str) -> bytes:
    if text.startswith("Qm"):
        return base58.decode(text)
    if text.startswith("b"):
        body = text[1:]
        if not body.islower():
            raise DagError("mixed case")
        return base64.b32decode(body.upper() + "=" * (-len(body) % 8))
    if text.startswith("z"):
        return base58.decode(text[1:])
    from multiformats import multibase  # noqa: PLC0415 - the import takes 60 ms, and other bases are rare

    return multibase.decode(text)


def _peer_multihash(cid: bytes) -> bytes:
    if codec_of(cid) != _LIBP2P_KEY:
        raise DagError("not a libp2p-key CID")
    return cid[2:]

"""What peers ask of each other below `/ral/v1/`: blocks by their short keys, interior nodes by the root that they belong to."""

from __future__ import annotations

from typing import Final

import numpy as np

from ralnode.api import Keys, PeerError, Root
from ralnode.dag import cid as cids

BLOCKS_PATH: Final = "/ral/v1/blocks"
COPY_TARGET: Final = f"{BLOCKS_PATH}?for=copy"
READ_TARGET: Final = f"{BLOCKS_PATH}?for=read"
"""Release 636bb0d sends no query, and ignores it."""
INTERIOR_PATH: Final = "/ral/v1/interior"
SYNC_PATH: Final = "/ral/v1/sync"
COMMAND_PATH: Final = "/ral/v1/command"
GATEWAY_PATH: Final = "/ipfs/"

KEY_BYTES: Final = 8
_KEYS: Final = np.dtype(">u8")
"""Big-endian: the beginning of each digest as it is."""


def encode_keys(keys: Keys) -> bytes:
    return keys.astype(_KEYS).tobytes()


def decode_keys(body: bytes) -> Keys:
    """In the order of the request. Raises PeerError."""
    if len(body) % KEY_BYTES:
        raise PeerError(f"the request for blocks has {len(body)} bytes, which are no keys of {KEY_BYTES} bytes")
    keys = np.frombuffer(body, _KEYS).astype(np.uint64)
    ordered = np.sort(keys)
    if (ordered[1:] == ordered[:-1]).any():
        raise PeerError("the request for blocks names a key twice")
    return keys


def decode_root(body: bytes) -> Root:
    """Raises PeerError."""
    try:
        if cids.read(body)[1] == len(body):
            return body
    except ValueError:
        pass
    raise PeerError("the request for interior nodes names no root")

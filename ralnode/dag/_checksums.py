"""Hashes blocks in batches, and gives each large block the checksum by which the store checks it at later reads.

The checksum is a CRC-64 of a block's data followed by its key, and costs a small part of a hash. The CRC of the data is
always computed before the hash. A bit that flips in memory therefore spoils the hash or the checksum, and the checksum
never vouches for damaged bytes.

This module is not a promised interface.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

import anycrc

from ralnode.api.limits import KIB
from ralnode.api.model import Block, BlockKey
from ralnode.dag import cid as cids
from ralnode.dag.build import Leaf, make_leaf
from ralnode.dag.profile import Profile
from ralnode.util.sha256 import sha256_all

CHECKSUMMED_BYTES_MIN: Final = 64 * KIB
"""The smallest block that gets a checksum. Hashing a smaller block costs less than finding it in the store."""
_CRC: Final = anycrc.Model("CRC64-NVME")


class _ChecksummedBlock(Block):
    """A block that carries its checksum to the store. Any other code sees a plain `Block`."""

    checksum: int | None = None


def make_leaves(profile: Profile, chunks: Sequence[bytes]) -> list[tuple[Leaf, Block]]:
    """Return `make_leaf` of each chunk. The blocks of large raw leaves carry their checksums. This blocks."""
    if not profile.raw_leaves:
        return [make_leaf(profile, chunk) for chunk in chunks]
    crcs = [_crc_if_large(chunk) for chunk in chunks]
    keys = [cids.raw_key(digest) for digest in sha256_all(chunks)]
    return [
        (Leaf(key, len(chunk), len(chunk)), _block(key, chunk, crc))
        for key, chunk, crc in zip(keys, chunks, crcs, strict=True)
    ]


def verify_all(blocks: Sequence[Block]) -> list[Block | None]:
    """Hash blocks. Return each good one, with its checksum if it is large, and None for each bad one. This blocks."""
    crcs = [_crc_if_large(block.data) for block in blocks]
    raw_positions = [at for at, block in enumerate(blocks) if block.key.startswith(cids._RAW_PREFIX)]
    digests = dict(zip(raw_positions, sha256_all([blocks[at].data for at in raw_positions]), strict=True))
    verified: list[Block | None] = []
    for at, (key, data) in enumerate(blocks):
        is_good = cids.raw_key(digests[at]) == key if at in digests else cids.verify(key, data)
        verified.append(_block(key, data, crcs[at]) if is_good else None)
    return verified


def carried_checksums(blocks: Iterable[Block]) -> dict[BlockKey, int]:
    """Return the checksums that `make_leaves` or `verify_all` has attached to some of these blocks."""
    return {
        block.key: block.checksum
        for block in blocks
        if isinstance(block, _ChecksummedBlock) and block.checksum is not None
    }


def matches_checksum(key: BlockKey, data: bytes, checksum: int) -> bool:
    """Tell whether a block is still what it was when it got this checksum."""
    return _checksum(key, _CRC.calc(data)) == checksum


def _crc_if_large(data: bytes) -> int | None:
    return int(_CRC.calc(data)) if len(data) >= CHECKSUMMED_BYTES_MIN else None


def _checksum(key: BlockKey, data_crc: int) -> int:
    """Continue the CRC of a block's data over its key, and return it as the signed integer that SQLite can store."""
    crc: int = _CRC.calc(key, data_crc)
    return int.from_bytes(crc.to_bytes(8), signed=True)


def _block(key: BlockKey, data: bytes, data_crc: int | None) -> Block:
    if data_crc is None:
        return Block(key, data)
    block = _ChecksummedBlock(key, data)
    block.checksum = _checksum(key, data_crc)
    return block

"""Makes deterministic file content for tests, and builds the real DAGs of files into a dictionary.

The content is the key stream that the test vectors of IPIP-499 use.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator
from typing import TypeAlias

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms

from ralnode.api.model import Block
from ralnode.dag.build import Built, FileBuilder, make_leaf
from ralnode.dag.profile import V1_2025, Profile

Blocks: TypeAlias = dict[bytes, bytes]


def key_stream(seed: str, size_bytes: int, chunk_bytes: int = 1 << 20) -> Iterator[bytes]:
    """Yield reproducible, incompressible bytes: ChaCha20 with the key sha256(seed) and a zero nonce."""
    key = hashlib.sha256(seed.encode()).digest()
    stream = Cipher(algorithms.ChaCha20(key, bytes(16)), None).encryptor()
    zeros = bytes(chunk_bytes)
    for start in range(0, size_bytes, chunk_bytes):
        yield stream.update(zeros[: min(chunk_bytes, size_bytes - start)])


def content(seed: str, size_bytes: int) -> bytes:
    return b"".join(key_stream(seed, size_bytes))


def store(into: Blocks, blocks: Iterable[Block]) -> None:
    into.update((block.key, block.data) for block in blocks)


def build_file(into: Blocks, data: bytes, profile: Profile = V1_2025) -> Built:
    """Build a file's DAG, put its blocks into `into`, and return its root."""
    builder = FileBuilder(profile)
    for start in range(0, max(1, len(data)), profile.chunk_bytes):
        leaf, block = make_leaf(profile, data[start : start + profile.chunk_bytes])
        store(into, [block, *builder.add(leaf)])
    built, last = builder.finish()
    store(into, last)
    return built

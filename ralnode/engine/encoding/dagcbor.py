"""DAG-CBOR as records and sync bodies use it: integers, bytes, text, lists, bool and null, in the one encoding of each value."""

from __future__ import annotations

from typing import Any, Final

import cbor2

from ralnode.dag.dagcbor import decode_plain

DEPTH_MAX: Final = 8
"""A sync body nests four deep; the rest is room for later versions."""
ELEMENTS_MAX: Final = 20_000
"""In all lists of one value together, which take 10 ms. 256 records of as many authors in one exchange have 2,000; what a node
has of 3,000 sources, 15,000."""


def encode(value: Any) -> bytes:
    """Canonical bytes of a value made of int (64 bits), bytes, str, list, tuple, bool and None."""
    return cbor2.dumps(value, canonical=True)


def decode(data: bytes) -> Any:
    """Inverse of `encode`; lists come back as lists. Raises ValueError on anything else."""
    return decode_plain(data, DEPTH_MAX, ELEMENTS_MAX)

"""Handles blocks that are IPLD documents (CBOR or JSON) instead of files.

It decodes them by codec, lists their links, and follows a path through them, for `path.py` and `carplan.py`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import Final

from ralnode.dag import cid as cids
from ralnode.dag import dagcbor, dagjson
from ralnode.dag.errors import DagError, PathError
from ralnode.dag.ipld import Link, Value

LINKED: Final = (cids.DAG_CBOR, cids.DAG_JSON)
"""Codecs whose documents can link, so that paths lead through them."""
_INDEX_CHARS_MAX: Final = 9


def decode(codec: int, block: bytes) -> Value:
    """Decode DAG-CBOR, DAG-JSON, or plain CBOR or JSON that stays within IPLD's data model. Raises DagError."""
    if codec in (cids.DAG_CBOR, cids.CBOR):
        return dagcbor.decode(block)
    if codec in (cids.DAG_JSON, cids.JSON):
        return dagjson.decode(block, is_plain=codec == cids.JSON)
    raise DagError(f"codec {codec:#x} is none of a document")


def links(codec: int, block: bytes) -> Iterator[bytes]:
    """Yield a document's CIDs in order, including repeats. `codec` is one of LINKED. Raises DagError."""
    if codec == cids.DAG_CBOR:
        return dagcbor.links(block)
    return _links(decode(codec, block))


def enter(value: Value, names: deque[bytes]) -> bytes | None:
    """Follow a path into a document, and return the CID of the first link, or None if the path ends before any link.

    The names that were followed are removed from `names`. Raises PathError.
    """
    while not isinstance(value, Link):
        if not names:
            return None
        value = _child(value, names[0].decode("utf-8", "surrogateescape"))
        names.popleft()
    return value.cid


def _child(value: Value, name: str) -> Value:
    if isinstance(value, dict) and name in value:
        return value[name]
    if isinstance(value, list) and _is_index(name) and int(name) < len(value):
        return value[int(name)]
    raise PathError(f"there is no {name.encode('utf-8', 'replace').decode()!r} in the document")


def _is_index(name: str) -> bool:
    return name.isascii() and name.isdigit() and len(name) <= _INDEX_CHARS_MAX


def _links(value: Value) -> Iterator[bytes]:
    if isinstance(value, Link):
        yield value.cid
    elif isinstance(value, dict):
        for each in value.values():
            yield from _links(each)
    elif isinstance(value, list):
        for each in value:
            yield from _links(each)

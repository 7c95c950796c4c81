"""The IPLD data model (https://ipld.io/docs/data-model/): null, booleans, numbers, text, bytes, lists, maps and links.

dagcbor.py and dagjson.py encode and decode these values within the limits set here. document.py follows paths through
them.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, TypeAlias, Union

from ralnode.dag import cid as cids
from ralnode.dag.errors import DagError

DEPTH_MAX: Final = 128
"""The deepest nesting: enough for real documents, and far below Python's recursion limit."""
VALUES_MAX: Final = 1 << 18
"""The most values in a document. A hostile 2 MiB block could hold a million, and take a hundred times its size in
memory.
"""
INTEGER_MAX: Final = (1 << 64) - 1


@dataclass(frozen=True, slots=True)
class Link:
    cid: bytes


Value: TypeAlias = Union[bool, int, float, str, bytes, Link, list["Value"], dict[str, "Value"], None]  # noqa: UP007 - the names in quotes


def read_link(data: bytes) -> Link:
    """Parse bytes that are exactly one CID. Raises DagError."""
    cid, end = cids.read(data)
    if end != len(data):
        raise DagError("a link has bytes behind its CID")
    return Link(cid)


def check_depth(depth: int) -> None:
    if depth > DEPTH_MAX:
        raise DagError(f"the document is more than {DEPTH_MAX} levels deep")


class Budget:
    """A count of the values that a document may still have. `take` raises DagError when it runs out."""

    __slots__ = ("_left",)

    def __init__(self) -> None:
        self._left = VALUES_MAX

    def take(self, count: int) -> None:
        self._left -= count
        if self._left < 0:
            raise DagError(f"the document has more than {VALUES_MAX} values")

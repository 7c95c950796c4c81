"""Holds the caches that one node's adapters keep between requests. They stay empty until a script asks for figures of
release 5bd0c8b.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

from ralnode.api import Entry
from ralnode.compat.node.census import CensusTaker


class FolderRoot(NamedTuple):
    """The CID of a folder. It holds while the engine has this very `entry`: every change replaces that object."""

    entry: Entry
    text: str
    made_seconds: float


class Leftovers(NamedTuple):
    """Copies that belong to no file, as counted last."""

    state: str = "idle"
    block_count: int = 0
    size_bytes: int = 0


@dataclass(slots=True)
class Memo:
    """The caches of one node's adapters."""

    census: CensusTaker = field(default_factory=CensusTaker)
    folder_roots: dict[str, FolderRoot] = field(default_factory=dict)
    leftovers: Leftovers = field(default_factory=Leftovers)

"""Describes rows as the entries of a mount. ralnode/internal/posix_facts.py says how their attributes are stored."""

from __future__ import annotations

import stat
from typing import Final

from ralnode.api import Facts
from ralnode.internal.posix_facts import attributes_of
from ralnode.namespace.model import folders
from ralnode.namespace.model.attributes import HOLE_BYTES
from ralnode.namespace.model.rows import (
    Row,
    decode_facts,
)
from ralnode_command_mount.messages import Attributes, MountEntry

_MS_NS: Final = 1_000_000


def entry_of_row(name: str, row: Row | None) -> MountEntry:
    """Return the entry for a row. None is a folder without a row, whose times are unknown and given as 0."""
    if row is None:
        return MountEntry(name, Attributes(stat.S_IFDIR | 0o755, 0))
    facts = decode_facts(row.facts)
    attributes = attributes_of(row, facts)
    if not stat.S_ISREG(attributes.mode):
        return MountEntry(name, attributes, ctime_ns=row.born * _MS_NS)
    content = row.content
    holes = facts.meta.get(HOLE_BYTES, "")
    hole_bytes = min(int(holes), content.size_bytes) if holes.isascii() and holes.isdigit() else 0
    return MountEntry(name, attributes, content.root, content.size_bytes, row.born * _MS_NS, hole_bytes)


def other_facts(row: Row | None) -> Facts:
    """Return the facts that a change of attributes keeps. A folder with attributes is no longer merely implied."""
    return Facts() if row is None or folders.is_implied(row) else decode_facts(row.facts)

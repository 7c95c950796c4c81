"""Keeps the content of open files in the pool after their versions were replaced or deleted.

Such a version is in the trash, from which any node may evict it. A pin is a hidden row with the same content, written as
a part of a spill (files/write/spill.py), so every node respects it and it cannot outlast this run of the node. A user's
erase overrides the pin.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from ralnode.api import RalnodeError, Root
from ralnode.files.write.spill import Spill
from ralnode.internal.extension import NodeAccess
from ralnode.namespace.model.rows import Dot, Row
from ralnode.namespace.query import by_content
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.write.batch import WriteBatch
from ralnode_command_mount import messages


class _Pin(NamedTuple):
    spill: Spill
    version: Dot
    """The row whose content is pinned."""


class Pins:
    """The pins of one mount."""

    def __init__(self, node: NodeAccess) -> None:
        self._node = node
        self._pins: dict[Root, _Pin] = {}

    async def replace(self, request: messages.Pin) -> None:
        roots, pins, spiller = set(request.roots), dict(self._pins), self._node.writes.spiller
        if not roots and not pins:
            return
        erased = await self._node.namespace_db.read(lambda txn: [r for r, p in pins.items() if _was_erased(txn, p)])
        for root in (pins.keys() - roots).union(erased) & self._pins.keys():
            spiller.close(self._pins.pop(root).spill)
        for row in await self._node.namespace_db.read(partial(_trashed, roots=roots - pins.keys())):
            source = self._node.engine.content_set.get(row.content.root)
            copies = source.copies if source is not None else self._node.writes.destinations.default_copies
            pin = _Pin(spiller.open(copies, 0), row.id)
            if self._pins.setdefault(row.content.root, pin) is pin:
                with suppress(RalnodeError):  # a full disk; the version stays in the trash meanwhile
                    await self._node.namespace_db.change(partial(_write, pin=pin))
                if pin.spill.part_count:
                    continue
                self._pins.pop(row.content.root, None)
            spiller.close(pin.spill)

    def close(self) -> None:
        """Release all pins."""
        while self._pins:
            self._node.writes.spiller.close(self._pins.popitem()[1].spill)


def _trashed(txn: ReadTransaction, roots: Collection[Root]) -> list[Row]:
    """Return an ended row for each of these contents that is not empty and has no live row."""
    rows = [by_content.row_in_trash_only(txn.table, root) for root in roots]
    return [row for row in rows if row is not None]


def _write(batch: WriteBatch, pin: _Pin) -> None:
    if (row := batch.table.by_id(pin.version)) is not None and row.content.root:
        pin.spill.write_parts([row.content], batch)


def _was_erased(txn: ReadTransaction, pin: _Pin) -> bool:
    row = txn.table.by_id(pin.version)
    return row is not None and not row.content.root and not row.was_evicted

"""Holds the leaves of an add by reference into the files they were read from."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from ralnode.api import LocalError, Storage, StorageError
from ralnode.blocks.writer import await_all
from ralnode.localfs.dag_assembly import LinkedRun
from ralnode.localfs.hashing import changed_error
from ralnode.localfs.model import Item
from ralnode.localfs.walk import stamp_of

_LINKS_AHEAD: Final = 32
"""Small files are linked one by one; the store groups what waits."""


async def link_runs(storage: Storage, runs: Sequence[LinkedRun]) -> dict[Item, LocalError]:
    """Link leaves into their files, and return the files that have changed since they were hashed."""
    waiting = iter(runs)

    async def work() -> None:
        for run in waiting:
            try:
                await storage.link(Path(os.fsdecode(run.item.local_path)), run.slices)
            except StorageError:
                if await asyncio.to_thread(_is_unchanged, run.item):
                    raise

    if not runs:
        return {}
    await await_all(*(work() for _ in range(min(_LINKS_AHEAD, len(runs)))))
    return await asyncio.to_thread(
        lambda: {run.item: changed_error(run.item) for run in runs if not _is_unchanged(run.item)}
    )


def _is_unchanged(item: Item) -> bool:
    try:
        return stamp_of(Path(os.fsdecode(item.local_path)).stat()) == item.stamp
    except OSError:
        return False

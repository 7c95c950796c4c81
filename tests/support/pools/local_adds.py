"""Stores a local file or folder through a node's `Ingest`, without a client or a watched folder."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from ralnode.files.ingest import Added, AddOptions, Progress
from ralnode.files.ingest.ingest import Ingest, _check
from ralnode.localfs.walk import pool_name, resolve, scan


async def add_path(
    ingest: Ingest, path: Path, options: AddOptions, report: Callable[[Progress], None] = lambda _progress: None
) -> Added:
    """Check the options as for an upload, and store all but the hidden entries. The name defaults to that of `path`."""
    _check(options)
    items = await asyncio.to_thread(lambda: list(scan(resolve(path), hidden=False)))
    return await ingest.add_items(items, replace(options, name=options.name or pool_name(path.name)), report)

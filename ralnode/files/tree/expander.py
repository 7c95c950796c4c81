"""Expands a folder that was added by its CID into one row for each of its files.

Such a folder is at first a single row that points to a directory DAG. The tree calls `DagExpander` before it changes
anything inside the folder, or shows its files to a gateway. The expansion is one atomic change, and the original row
stays in the trash.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from ralnode.api import RefusedError, Root
from ralnode.blocks.finder import BlockFinder, WantedBlocks
from ralnode.dag import cid as cids
from ralnode.dag.build import Built
from ralnode.dag.drive import Get, drive, stream
from ralnode.dag.errors import DagError
from ralnode.dag.listing import list_directory
from ralnode.dag.path import read_node, resolve
from ralnode.dag.unixfs import Kind as NodeKind
from ralnode.dag.walk import Bounds, Dag, enumerate_dag
from ralnode.files.ingest.publish import new_files
from ralnode.localfs.model import DIRECTORY, FILE, SYMLINK, IngestedFile, Item, Stamp
from ralnode.namespace.model.folders import imported_folder_above
from ralnode.namespace.service.database import NamespaceDb
from ralnode.namespace.service.path_resolver import dag_path
from ralnode.namespace.write.add_rules import NewFile
from ralnode.namespace.write.batch import WriteBatch
from ralnode.util.folders import joined

ENTRIES_MAX: Final = 1_000_000
"""The most entries that a folder may expand to. A few blocks with repeated links could otherwise describe any number of
files.
"""
_FOLDERS: Final = (NodeKind.DIRECTORY, NodeKind.SHARD)


class DagExpander:
    """Reads directory DAGs and replaces their rows with the rows of their files."""

    def __init__(self, finder: BlockFinder, namespace_db: NamespaceDb) -> None:
        self._finder = finder
        self._namespace_db = namespace_db
        self._last_path_without_import: tuple[str, int] | None = None
        """The last path that had nothing to expand above it, and the namespace's `change_count` before that lookup."""

    async def expand_above(self, path: str, *, must_exist: bool = False) -> bool:
        """Expand the folder above this path that was added by its CID, and return whether there was one. With
        `must_exist`, expand it only if it contains the path.

        Raise RefusedError if the folder has names that the pool does not allow, and UnavailableError if its blocks
        cannot be fetched. Nothing is changed then.
        """
        # A mount asks when it reserves room for a file, and again when it commits.
        question = (path, self._namespace_db.change_count)
        if question == self._last_path_without_import:
            return False
        found = await self._namespace_db.read(lambda txn: imported_folder_above(txn.table, path))
        if found is None:
            self._last_path_without_import = question
            return False
        if must_exist and not await self.is_within(path):
            return False
        folder, row = found
        root = row.content.root
        try:
            files = new_files([ingested async for ingested in _entries(root, self._get)])
        except DagError as error:
            raise RefusedError(f"nothing can be changed in {folder}: {error}. Nothing was changed") from error
        await self._namespace_db.change(partial(_open, folder=folder, root=root, files=files))
        return True

    async def is_within(self, path: str) -> bool:
        """Tell whether this path exists inside a folder that was added by its CID and is not expanded yet."""
        found = await self._namespace_db.read(lambda txn: imported_folder_above(txn.table, path))
        if found is None:
            return False
        folder, row = found
        try:
            await drive(resolve(row.content.root, dag_path(path[len(folder) + 1 :])), self._get)
        except DagError:
            return False
        return True

    async def _get(self, keys: Sequence[bytes]) -> list[bytes]:
        return await self._finder.get(WantedBlocks(None, keys))


def _open(batch: WriteBatch, folder: str, root: Root, files: Sequence[NewFile]) -> None:
    """Replace the row of a folder with the rows of its files, unless the folder has another root by now."""
    found = batch.table.shown_at(folder)
    if found is None or found.content.root != root:
        return  # somebody else has changed it meanwhile
    batch.settings.carry_options(folder, folder)
    batch.unlink(folder)
    with batch.checks.restoring():
        for file in files:
            batch.put(joined(folder, file.path) if file.path else folder, file.content, file.facts)


async def _entries(root: Root, get: Get) -> AsyncIterator[IngestedFile]:
    """Yield a directory and everything in it, at any depth. Raise DagError if it is malformed or has too many
    entries.
    """
    yield IngestedFile(Item((), DIRECTORY, Stamp(0, 0)))
    waiting: list[tuple[tuple[bytes, ...], Root]] = [((), root)]
    count = 0
    while waiting:
        path, folder = waiting.pop()
        async for batch in stream(list_directory((await drive(read_node(folder), get)).node), get):
            count += len(batch.entries)
            if count > ENTRIES_MAX:
                raise DagError(f"it has more than {ENTRIES_MAX:,} files")
            for entry in batch.entries:
                ingested = await _read_entry((*path, entry.name), entry.cid, entry.tsize, get)
                if ingested.item.kind == DIRECTORY:
                    waiting.append((ingested.item.path, entry.cid))
                yield ingested


async def _read_entry(path: tuple[bytes, ...], root: Root, tsize: int, get: Get) -> IngestedFile:
    # The link describes a raw leaf completely, so the block need not be read.
    if cids.codec_of(root) == cids.RAW and cids.identity_data(root) is None:
        dag = await drive(enumerate_dag(root, Bounds(single_leaf_bytes=tsize)), get)
        return _file(path, Built(root, tsize, tsize), replace(dag, content_bytes=tsize))
    node = (await drive(read_node(root), get)).node
    if node.kind in _FOLDERS:
        return IngestedFile(Item(path, DIRECTORY, Stamp(0, 0)))
    if node.kind == NodeKind.SYMLINK:
        return IngestedFile(Item(path, SYMLINK, Stamp(0, 0), target=node.data))
    return _file(path, Built(root, tsize, node.size_bytes), await drive(enumerate_dag(root), get))


def _file(path: tuple[bytes, ...], built: Built, dag: Dag) -> IngestedFile:
    return IngestedFile(Item(path, FILE, Stamp(built.content_bytes, 0)), built, dag)

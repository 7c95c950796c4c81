"""Lists, searches and describes files and folders, for commands such as `ralnode ls` and for the web page.

`NodeTree` delegates these read-only requests to `Browser`. Most answers come from the namespace; a folder that was
added by its CID is listed from its DAG. `ralnode.api.PoolTree` documents the methods.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import aclosing
from dataclasses import dataclass, replace
from functools import partial

from ralnode.api import ClusterStatus, Keys, Listed, Root
from ralnode.api.damaged import format_need
from ralnode.api.tree_answers import FileAnswer, FolderAnswer, HolderLine, ListingLine
from ralnode.blocks.finder import BlockFinder
from ralnode.blocks.location_sample import sample_map
from ralnode.dag import cid
from ralnode.engine.blockmap.key_sets import distinct
from ralnode.engine.pool_view import PoolView
from ralnode.files.tree.access import NamespaceAccess
from ralnode.files.tree.name_finder import line_of, make_cursor, parse_cursor
from ralnode.files.tree.policies import PathPolicies
from ralnode.namespace.model.rows import Kind, entry_of
from ralnode.namespace.query.paged_walk import Walk, find_step
from ralnode.namespace.query.patterns import Pattern
from ralnode.namespace.query.queries import DirEntry, ReadTransaction
from ralnode.namespace.query.views import View
from ralnode.util.folders import joined


@dataclass(eq=False, repr=False)
class Browser:
    """Implements `browse`, `search` and `describe` of `PoolTree`."""

    namespace: NamespaceAccess
    policies: PathPolicies
    engine: PoolView
    finder: BlockFinder
    status: Callable[[], ClusterStatus]

    async def browse(self, path: str, start: str = "", limit: int = 1000) -> FolderAnswer:
        return await self._with_damage_counts(await self._list(await self.namespace.reader.resolve(path), start, limit))

    async def _with_damage_counts(self, folder: FolderAnswer) -> FolderAnswer:
        """Return the listing with the number of unreadable files added to the folder and to each entry."""
        damaged = await self.namespace.damaged.paths()
        if not (count := damaged.count(folder.path)):
            return folder
        counts = (damaged.count(joined(folder.path, line.path)) for line in folder.entries)
        lines = zip(folder.entries, counts, strict=True)
        entries = tuple(replace(line, unreadable_count=each) if each else line for line, each in lines)
        return replace(folder, entries=entries, unreadable_count=count)

    async def _list(self, path: str, start: str, limit: int) -> FolderAnswer:
        dir_entry = await self.namespace.read(partial(ReadTransaction.stat, path=path))
        if dir_entry is None or (dir_entry.row is not None and dir_entry.row.content.kind is Kind.DAG):
            return replace(await self._list_dag(path, start, limit), is_fixed=dir_entry is None)
        if not dir_entry.is_folder:
            return FolderAnswer(path, is_folder=False)
        return await self.namespace.read(partial(_folder, path=path, start=start, limit=limit))

    async def _list_dag(self, path: str, start: str, limit: int) -> FolderAnswer:
        """List one page of a folder that was added by its CID, or of a folder inside it."""
        opened = await self.namespace.reader.open(path)
        if opened.kind != "directory":
            return FolderAnswer(path, is_folder=False)
        if not opened.cid:  # a folder at a past time, whose entries cannot be addressed below this path
            raise await self.namespace.reader.not_found_error(path)
        found: list[Listed] = []
        async with aclosing(opened.entries()) as entries:  # type: ignore[type-var]
            async for listed in entries:
                if found or not start or listed.name == start:
                    found.append(listed)
                if len(found) > limit:
                    break
        following = found.pop().name if len(found) > limit else ""
        lines = (ListingLine(each.name, cid.to_text(each.cid), each.size_bytes) for each in found)
        return FolderAnswer(path, is_folder=True, entries=tuple(lines), next=following)

    async def search(self, folder: str, words: str, limit: int = 1000, start: str = "") -> FolderAnswer:
        folder, pattern, found = await self.namespace.reader.resolve(folder), Pattern(words), list[DirEntry]()
        _, position = parse_cursor(folder, None, start)

        def step(txn: ReadTransaction) -> tuple[list[DirEntry], str]:
            return find_step(View(txn), Walk(folder, position), pattern, limit - len(found))

        while len(found) < limit:
            more, position = await self.namespace.read(step)
            found += more
            if not position:
                break
        lines = (replace(line_of(dir_entry), path=dir_entry.path[len(folder) :].lstrip("/")) for dir_entry in found)
        answer = FolderAnswer(folder, is_folder=True, entries=tuple(lines), next=make_cursor(None, position))
        return await self._with_damage_counts(answer)

    async def describe(self, path: str) -> FileAnswer:
        dir_entry = await self.namespace.stat(path)
        rows = await self.namespace.below(dir_entry.path)
        roots = [row.content.root for row in rows if row.content.root]
        holders = await self._holders(roots)
        health = self._health(dir_entry.path)
        settings = await self.policies.describe(dir_entry.path)
        root_text = ""
        warning = ""
        if dir_entry.row is not None and dir_entry.row.content.root:  # a file, or a folder that was added by its CID
            root_text = cid.to_text(dir_entry.row.content.root)
            warning = await self._warning(dir_entry.path, roots[0])
        return FileAnswer(
            path=dir_entry.path,
            is_folder=dir_entry.is_folder,
            size_bytes=sum(row.content.size_bytes for row in rows),
            file_count=sum(row.content.kind is not Kind.FOLDER for row in rows),
            leaf_count=sum(row.content.leaf_count for row in rows),
            root=root_text,
            copies=settings.policy.copies,
            settings=settings,
            warning=warning,
            health=health,
            changed_unix_ms=max((row.born for row in rows), default=0),
            holders=holders,
        )

    async def _holders(self, roots: list[Root]) -> tuple[HolderLine, ...]:
        """Ask the nodes which parts of these contents they have, judging by a sample of the leaves."""
        if not roots:
            return ()
        names = {node.id: node.name for node in self.engine.nodes()}
        cells_by_node = await sample_map(self.finder, self.engine, self._keys_of(roots))
        holders = []
        for node_id, cells in cells_by_node.items():
            if node_id in names:
                holders.append(HolderLine(cid.peer_id(node_id), names[node_id], *cells))
        return tuple(holders)

    def _health(self, path: str) -> str:
        """Return the health of a path's top-level name, or "" if the status does not list that name."""
        top_name = entry_of(path)
        for entry in self.status().entries:
            if entry.name == top_name:
                return entry.health.value
        return ""

    async def _warning(self, path: str, root: Root) -> str:
        needs = [
            f"It cannot be read now: {format_need(file)}."
            for file in (await self.namespace.damaged.page(path, limit=1)).files
        ]
        return " ".join([*needs, await self.namespace.reader.fallbacks.warning(path, root)]).strip()

    def _keys_of(self, roots: list[bytes]) -> Keys:
        """Return the short keys of the leaves of these contents, as far as the block table knows them."""
        table = self.engine.table
        return distinct(table.leaves(table.roots.numbers_of(roots)).keys)


def _folder(txn: ReadTransaction, path: str, start: str, limit: int) -> FolderAnswer:
    """Read one page of a folder, together with the name at which the next page starts."""
    *found, last = [*txn.page(path, start, limit + 1), None]
    if len(found) > limit:
        last = found.pop()
    following = "" if last is None else f"{last.name}/" if last.is_folder else last.name
    return FolderAnswer(path, is_folder=True, entries=tuple(map(line_of, found)), next=following)

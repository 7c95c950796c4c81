"""`FileVersions`: history as gateways show it. It only ever adds to history."""

from __future__ import annotations

from collections.abc import Sequence

from ralnode.api import ChangedError, FileVersion, Item, NotFoundError, Root
from ralnode.names.modes import keep_private
from ralnode.names.rows import Kind, joined
from ralnode.names.timeline import Step, kept_names, timeline
from ralnode.names.writing import WriteBatch
from ralnode.node.tree.access import NamespaceAccess
from ralnode.node.tree.contents import ContentWriter
from ralnode.node.tree.item_rows import item_of, version_of


class FileVersions:
    """Implements `timeline` and `revert` of `ralnode.api.VersionedTree`, and the past in `list_kept`."""

    def __init__(self, namespace: NamespaceAccess, contents: ContentWriter) -> None:
        self._namespace = namespace
        self._contents = contents

    async def with_deleted(self, present: Sequence[Item], folder: str, start: str, limit: int) -> Sequence[Item]:
        """Add what is only kept to a page of `Tree.list`."""
        found = {item.name + "/" * item.is_folder: item for item in present}
        for name in await self._namespace.look(lambda names: kept_names(names.table, folder, start, limit)):
            if name not in found or found[name].is_vacant:
                found[name] = Item(joined(folder, name.removesuffix("/")), is_folder=name.endswith("/"))
        return [found[name] for name in sorted(found)[:limit]]

    async def timeline(self, path: str) -> Sequence[FileVersion]:
        return await self._namespace.look(lambda names: [_version(path, step) for step in timeline(names.table, path)])

    async def revert(self, path: str, latest: str, to: str) -> None:
        def checked(writing: WriteBatch) -> list[Step]:
            steps = timeline(writing.table, path)
            if not steps or _id(steps[0]) != latest:
                raise ChangedError(f"{path} has changed meanwhile. Nothing was changed")
            return steps

        def delete(writing: WriteBatch) -> None:
            if not checked(writing)[0].is_deletion:
                writing.delete(path)

        def write(writing: WriteBatch) -> Root:
            row = next((step.row for step in checked(writing) if not step.is_deletion and _id(step) == to), None)
            if row is None:
                raise NotFoundError(f"this version of {path} is not kept any more. Nothing was changed")
            writing.put(path, row.content, keep_private(row.facts, Kind.FILE, writing.table.shown_at(path)), keeps=True)
            return row.content.root

        if not to:
            await self._namespace.remove(delete)
            return
        await self._namespace.prepare(path)
        async with self._contents.syncing(path):
            root = await self._namespace.change(write)
        await self._namespace.copies.confirm([root])


def _id(step: Step) -> str:
    return version_of(step.row.id) + "-deleted" * step.is_deletion


def _version(path: str, step: Step) -> FileVersion:
    if step.is_deletion:
        return FileVersion(Item(path, False, version=_id(step), written_ms=step.time_ms), is_deletion=True)
    return FileVersion(item_of(path, step.row))

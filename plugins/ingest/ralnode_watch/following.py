"""This module keeps a watched folder's saved state in step with its bookmark (target.py).

A move gives every file a new row. So the index entries get those rows as their versions, and only then is the bookmark's
count of moves reset. After a crash in between, the pass is repeated.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from ralnode.files.ingest.file_index import IndexEntry, Presence
from ralnode.internal.extension import NodeAccess
from ralnode.internal.system.folder_list import WatchedFolder
from ralnode.localfs.walk import text_of
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.renames.bookmarks import bookmark_after, read_bookmark, write_bookmark
from ralnode.namespace.renames.heard_moves import mark_now
from ralnode.namespace.write.batch import WriteBatch
from ralnode_watch.publisher import Publisher, index_pages
from ralnode_watch.target import Target, read_target


async def add_bookmark(
    node: NodeAccess, folder: WatchedFolder, top_names: Mapping[str, str], *, is_from_last_run: bool
) -> None:
    """Give a folder a bookmark if it has none. Paths from the last run first follow the moves since the node's start."""

    def write(batch: WriteBatch) -> None:
        table = batch.table
        moves = table.heard_moves.between(0, mark_now(table)) if is_from_last_run else []
        bookmark = bookmark_after(table, Target(folder.to, top_names).bookmark(), moves)
        write_bookmark(table, folder.index_key, bookmark)

    if await node.namespace.read(lambda names: read_bookmark(names.table, folder.index_key)) is None:
        await node.namespace_db.change(write)


async def follow_moves(publisher: Publisher) -> bool:
    """Bring `top_names` and the file index up to date with the bookmark, and write a bookmark that is missing. Return
    whether the target has moved.
    """

    def read(names: ReadTransaction) -> tuple[Target, bool]:
        target = publisher.target_in(names)
        return target, read_bookmark(names.table, publisher.folder.index_key) == target.bookmark()

    def write(batch: WriteBatch) -> None:
        present = read_target(batch.table, publisher.folder, publisher.saved.top_names)
        remaining = replace(present, move_count=max(0, present.move_count - target.move_count))
        write_bookmark(batch.table, publisher.folder.index_key, remaining.bookmark())

    target, is_marked = await publisher.node.namespace.read(read)
    publisher.folder = replace(publisher.folder, to=target.to)
    if target.top_names != publisher.saved.top_names:
        await _save_top_names(publisher, target.top_names)
    if target.move_count:
        for presence in Presence:
            await _renew_versions(publisher, presence)
    if target.move_count or not is_marked:
        await publisher.node.namespace_db.change(write)
    return target.move_count > 0


def log_move(node: NodeAccess, local_path: Path, pool_path: str) -> None:
    node.log_event("info", f"{text_of(str(local_path))} now goes to /{pool_path} in the pool")


async def _save_top_names(publisher: Publisher, top_names: Mapping[str, str]) -> None:
    node, folder, saved = publisher.node, publisher.folder, publisher.saved
    for top, name in top_names.items():
        if name != saved.top_names[top]:
            log_move(node, folder.path / top, name)
    saved.top_names = dict(top_names)
    await publisher.save_state()


async def _renew_versions(publisher: Publisher, presence: Presence) -> None:
    index, key = publisher.node.file_index, publisher.folder.index_key
    async for page in index_pages(index, key, publisher.disk, presence):
        if renewed := await publisher.node.namespace.read(partial(_with_new_versions, publisher, page)):
            await publisher.disk.run(partial(index.update, key, renewed))


def _with_new_versions(publisher: Publisher, entries: Sequence[IndexEntry], names: ReadTransaction) -> set[IndexEntry]:
    target = publisher.target_in(names)
    present = {target.with_present_version(names.table, entry) for entry in entries}
    return present.difference(entries)

"""Commands about files and folders by name: what there is, its versions, the trash, and changes that copy no block."""

from __future__ import annotations

from contextlib import aclosing
from dataclasses import replace
from functools import partial
from typing import Final

import numpy as np

from ralnode.api import Keys, Listed, UsageError
from ralnode.core.keysets import distinct
from ralnode.dag import cid
from ralnode.names.looking import DirEntry, ReadTransaction, Version
from ralnode.names.rows import NEVER, Kind, decode_facts
from ralnode.node.blocks.sample import sample_map
from ralnode.node.commands import answers
from ralnode.node.commands.params import FindParams, ListParams, MoveParams, Nothing, PathParams, RemoveParams
from ralnode.node.node import Node

_LINES_MAX: Final = 1000


async def entries(node: Node, _params: Nothing) -> answers.EntriesAnswer:
    return answers.EntriesAnswer(node.status().entries)


async def list_folder(node: Node, params: ListParams) -> answers.FolderAnswer:
    """A page costs what it returns, not what the folder holds; of a folder that came by its CID, also what comes before."""
    path = params.path.strip("/")
    seen = await node.tree.look(partial(ReadTransaction.stat, path=path))
    if seen is None or (seen.row is not None and seen.row.content.kind is Kind.DAG):
        return replace(await _list_dag(node, path, params), is_fixed=seen is None)
    if not seen.is_folder:
        return answers.FolderAnswer(path, is_folder=False)
    return await node.tree.look(partial(_folder, path=path, params=params))


def _folder(looking: ReadTransaction, path: str, params: ListParams) -> answers.FolderAnswer:
    """In the thread of the table, since there may be many."""
    *found, last = [*looking.page(path, params.start, params.limit + 1), None]
    if len(found) > params.limit:
        last = found.pop()
    following = "" if last is None else f"{last.name}/" if last.is_folder else last.name
    return answers.FolderAnswer(path, is_folder=True, entries=tuple(map(_line, found)), next=following)


async def find(node: Node, params: FindParams) -> answers.FolderAnswer:
    """Files and folders at any depth, by words in their names; named from this folder on."""
    path = params.path.strip("/")
    found = await node.tree.look(partial(ReadTransaction.find, folder=path, words=params.words, limit=params.limit))
    lines = (replace(_line(seen), path=seen.path[len(path) :].lstrip("/")) for seen in found)
    return answers.FolderAnswer(path, is_folder=True, entries=tuple(lines))


def _line(seen: DirEntry) -> answers.ListingLine:
    if seen.row is None:
        return answers.ListingLine(seen.name, "", kind="directory")
    content, facts = seen.row.content, decode_facts(seen.row.facts)
    kind = "directory" if seen.is_folder else "symlink" if content.kind is Kind.LINK else "file"
    root = cid.to_text(content.root) if content.root else ""
    return answers.ListingLine(seen.name, root, content.size_bytes, kind, facts.target, facts.mtime_ms or seen.row.born)


async def _list_dag(node: Node, path: str, params: ListParams) -> answers.FolderAnswer:
    opened = await node.tree.open(path)
    if opened.kind != "directory":
        return answers.FolderAnswer(path, is_folder=False)
    if not opened.cid:  # as it was at a time: what is in it has other names than this path and its own
        raise await node.tree.reader.unknown(path)
    found: list[Listed] = []
    async with aclosing(opened.entries()) as entries:  # type: ignore[type-var]
        async for listed in entries:
            if found or not params.start or listed.name == params.start:
                found.append(listed)
            if len(found) > params.limit:
                break
    following = found.pop().name if len(found) > params.limit else ""
    lines = (answers.ListingLine(each.name, cid.to_text(each.cid), each.size_bytes) for each in found)
    return answers.FolderAnswer(path, is_folder=True, entries=tuple(lines), next=following)


async def show(node: Node, params: PathParams) -> answers.FileAnswer:
    """One file or folder in full, and which machines have it: they are asked."""
    seen = await node.tree.stat(params.path)
    rows = await node.tree.below(seen.path)
    roots = [row.content.root for row in rows if row.content.root]
    info = {each.id: each for each in node.engine.nodes()}
    found = await sample_map(node.finder, node.engine, keys_of(node, roots)) if roots else {}
    status = next((each for each in node.status().entries if each.name == seen.path.partition("/")[0]), None)
    is_single = seen.row is not None and bool(seen.row.content.root)
    return answers.FileAnswer(
        path=seen.path,
        is_folder=seen.is_folder,
        size_bytes=sum(row.content.size_bytes for row in rows),
        file_count=sum(row.content.kind is not Kind.FOLDER for row in rows),
        leaf_count=sum(row.content.leaf_count for row in rows),
        root=cid.to_text(seen.row.content.root) if is_single and seen.row else "",
        copies=status.copies if status else 0,
        health=status.health.value if status else "",
        changed_unix_ms=max((row.born for row in rows), default=0),
        holders=tuple(
            answers.HolderLine(cid.peer_id(each), info[each].name, *cells)
            for each, cells in found.items()
            if each in info
        ),
    )


async def copies(node: Node, params: PathParams) -> answers.CopiesAnswer:
    """All machines that answer are asked."""
    seen = await node.tree.stat(params.path)
    rows = await node.tree.below(seen.path)
    roots = {row.content.root for row in rows if row.content.root}
    found = await node.tree.copies.of(roots)
    return answers.CopiesAnswer(seen.path, min((found.get(root, 0) for root in roots), default=len(node.engine.live())))


async def cid_of(node: Node, params: PathParams) -> answers.CidAnswer:
    """Of a folder it is made now, the same that `ipfs add` gives."""
    found = await node.tree.open(params.path.strip("/"))
    return answers.CidAnswer(params.path, cid.to_text(found.cid or await node.folders.cid_of(params.path.strip("/"))))


def keys_of(node: Node, roots: list[bytes]) -> Keys:
    """The leaves of these files, as far as they are known here."""
    table = node.engine.table
    known = [table.leaves_of(root) for root in roots if root in table]
    return distinct(np.concatenate(known)) if known else np.empty(0, np.uint64)


async def remove(node: Node, params: RemoveParams) -> answers.RemovedAnswer:
    """Into the trash, for 30 days; or for good, with all versions."""
    path = params.path.strip("/")
    if not path:
        raise UsageError("say which file or folder. Nothing was changed")
    rows = await (node.tree.erase(path) if params.now else node.tree.delete(path))
    sizes = {row.content.root if params.now else row.id: row.content.size_bytes for row in rows}
    paths = {row.path for row in rows if row.content.kind is not Kind.FOLDER}
    return answers.RemovedAnswer(path, len(paths), sum(sizes.values()), is_for_good=params.now)


async def empty_trash(node: Node, _params: Nothing) -> answers.RemovedAnswer:
    """Whatever is kept of deleted files, and all old versions, for good."""
    size_bytes = await node.tree.look(ReadTransaction.trash_bytes)
    return answers.RemovedAnswer("", await node.tree.empty_trash(), size_bytes, is_for_good=True)


async def undelete(node: Node, params: PathParams) -> answers.BroughtBackAnswer:
    """What was deleted last at this path, or what was there at a time (`NAME@TIME`)."""
    path = params.path.strip("/")
    if not path:
        raise UsageError("say which file or folder. Nothing was changed")
    path, rows = await node.tree.bring_back(path)
    files = [row for row in rows if row.content.kind is not Kind.FOLDER]
    return answers.BroughtBackAnswer(path, len(files), sum(row.content.size_bytes for row in files))


async def move(node: Node, params: MoveParams) -> answers.MovedAnswer:
    """Copies no block."""
    old, new = params.old.strip("/"), params.new.strip("/")
    return answers.MovedAnswer(old, await node.tree.move(old, new, replaces=params.replaces))


async def log(node: Node, params: PathParams) -> answers.LogAnswer:
    """All versions of a file, or the latest changes in a folder; the newest first."""
    path = params.path.strip("/")
    versions = await node.tree.versions(path, _LINES_MAX)
    return answers.LogAnswer(path, tuple(map(_version, versions)))


def _version(version: Version) -> answers.VersionLine:
    row = version.row
    return answers.VersionLine(
        path=row.path,
        born_unix_ms=row.born,
        ended_unix_ms=0 if row.ended == NEVER else row.ended,
        kept_until_unix_ms=0 if row.until == NEVER else row.kept_until,
        what=version.what,
        size_bytes=row.content.size_bytes,
        machine=version.machine,
        root=cid.to_text(row.content.root) if row.content.root else "",
        other=version.other,
    )


async def trash(node: Node, params: PathParams) -> answers.TrashAnswer:
    """What was deleted and can be brought back: at the top, or in a folder."""
    path = params.path.strip("/")
    found, size_bytes = await node.tree.deleted(path, _LINES_MAX), await node.tree.look(ReadTransaction.trash_bytes)
    lines = (
        answers.DeletedLine(each.path, each.is_folder, each.file_count, each.size_bytes, each.deleted_ms, each.until_ms)
        for each in found
    )
    return answers.TrashAnswer(path, tuple(lines), size_bytes)

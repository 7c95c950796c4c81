"""Handles the control commands that list, search, move, remove and restore files and folders, or set their policies.

Most handlers strip the slashes around a path and pass the parameters on to `node.tree` (files/tree/node_tree.py).
registry.py parses the requests and turns the answers into JSON.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from ralnode.api.damaged import DamagedPage
from ralnode.api.finding import FoundPage, UsagePage
from ralnode.api.tree_answers import (
    BroughtBackAnswer,
    FileAnswer,
    FolderAnswer,
    LogAnswer,
    MovedAnswer,
    PolicyAnswer,
    PolicyPreview,
    RemovedAnswer,
    TrashAnswer,
)
from ralnode.control.commands.declaration import command
from ralnode.control.commands.uploads import uploads
from ralnode.control.protocol import answers
from ralnode.control.protocol.params import (
    DamagedParams,
    EmptyTrashParams,
    FindParams,
    ListParams,
    MoveParams,
    Nothing,
    PathParams,
    RemoveParams,
    SetParams,
    UndeleteParams,
    UsageParams,
    WalkParams,
)
from ralnode.control.protocol.uploads import UploadsParams
from ralnode.dag import cid

if TYPE_CHECKING:
    from ralnode.node.node import Node


@command("entries", from_page=True)
async def entries(node: Node, _params: Nothing) -> answers.EntriesAnswer:
    return answers.EntriesAnswer(node.status().entries)


@command("copies", from_page=True)
async def copies(node: Node, params: PathParams) -> answers.CopiesAnswer:
    """Ask all machines whether each file at a path has the copies that its own policy wants."""
    path = (await node.namespace.stat(params.path)).path
    wanted = await node.writes.destinations.wanted_copies(path)
    least, is_complete = await node.writes.copies.count(wanted, node.engine.seen())
    return answers.CopiesAnswer(path, least, max(wanted.values(), default=0), is_complete)


@command("cid", from_page=True)
async def cid_of(node: Node, params: PathParams) -> answers.CidAnswer:
    """Return the CID of a path. A folder's CID is computed on demand, and equals the one that `ipfs add` gives."""
    path = await node.namespace.reader.resolve(params.path.strip("/"))
    found = await node.namespace.reader.open(path)
    return answers.CidAnswer(params.path, cid.to_text(found.cid or await node.folders.cid_of(path)))


@command("list", from_page=True)
async def list_folder(node: Node, params: ListParams) -> FolderAnswer:
    return await node.tree.browse(params.path.strip("/"), params.start, params.limit)


@command("find", from_page=True)
async def find(node: Node, params: FindParams) -> FolderAnswer:
    return await node.tree.search(params.path.strip("/"), params.words, params.limit, params.start)


@command("walk", from_page=True)
async def walk(node: Node, params: WalkParams) -> FoundPage:
    return await node.tree.find(params.path, params, params.start)


@command("usage", from_page=True)
async def usage(node: Node, params: UsageParams) -> UsagePage:
    page = await node.tree.usage(params.path, params.depth, params.start)
    if params.start or page.time_unix_ms is not None:
        return page
    return replace(page, uploads=(await uploads(node, UploadsParams(page.path), asks_all=False)).uploads)


@command("damaged", from_page=True)
async def damaged(node: Node, params: DamagedParams) -> DamagedPage:
    return await node.tree.damaged(params.path.strip("/"), params.start, params.limit)


@command("show", from_page=True)
async def show(node: Node, params: PathParams) -> FileAnswer:
    return await node.tree.describe(params.path.strip("/"))


@command("rm", from_page=True)
async def remove(node: Node, params: RemoveParams) -> RemovedAnswer:
    removed = await node.tree.remove(params.path.strip("/"), for_good=params.now)
    if params.now:
        await uploads(node, UploadsParams(removed.path, end=True), asks_all=False)
    return removed


@command("empty_trash", from_page=True)
async def empty_trash(node: Node, params: EmptyTrashParams) -> RemovedAnswer:
    return await node.tree.empty_trash((params.path or "").strip("/"))


@command("undelete", from_page=True)
async def undelete(node: Node, params: UndeleteParams) -> BroughtBackAnswer:
    return await node.tree.restore(params.path.strip("/"), trash_later=params.trash_later)


@command("mv", from_page=True)
async def move(node: Node, params: MoveParams) -> MovedAnswer:
    old, new = params.old.strip("/"), params.new.lstrip("/")
    return await node.tree.rename(old, new, replaces=params.replaces, into_folder=True)


@command("log", from_page=True)
async def log(node: Node, params: PathParams) -> LogAnswer:
    return await node.tree.history(params.path.strip("/"))


@command("trash", from_page=True)
async def trash(node: Node, params: PathParams) -> TrashAnswer:
    return await node.tree.trash(params.path.strip("/"))


@command("set", from_page=True)
async def set_policy(node: Node, params: SetParams) -> PolicyAnswer:
    return await node.tree.set_policy(params.path.strip("/"), params.settings, makes_folder=params.create)


@command("preview_set", from_page=True)
async def preview_policy(node: Node, params: SetParams) -> PolicyPreview:
    return await node.tree.preview_policy(params.path.strip("/"), params.settings)

"""Handles the control commands that inspect, search, remove and restore files and folders, or set their policies.

Most handlers strip the slashes around a path and pass the parameters on to the tree (files/tree/node_tree.py). The
names of commands are released, so some differ from the methods: `find` calls `search`, and `walk` calls `find`.
registry.py parses the requests and turns the answers into JSON.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from ralnode.api import tree_answers
from ralnode.api.damaged import DamagedPage
from ralnode.api.finding import FoundPage, UsagePage
from ralnode.api.tree_answers import RemovedAnswer
from ralnode.control.access import ControlAccess
from ralnode.control.commands.declaration import command
from ralnode.control.commands.uploads import uploads
from ralnode.dag import cid
from ralnode.files.tree.snapshots import find_in_snapshot, refuse_snapshot
from ralnode.files.write.sync import wait_until_known
from ralnode.internal.possible_copies import possible_copies
from ralnode.protocol import adds, listings, parameters
from ralnode.protocol.deleted import DeletedParams
from ralnode.protocol.uploads import UploadsParams

_CATCH_UP_SECONDS: Final = 2.0
"""How long a count of copies waits for the peers to merge this node's latest changes. A peer's copies count only
after it has merged them.
"""


@command("entries", from_page=True, needs_names=True)
async def entries(node: ControlAccess, _params: parameters.Nothing) -> listings.EntriesAnswer:
    return listings.EntriesAnswer(node.status().entries)


@command("copies", from_page=True, needs_names=True)
async def copies(node: ControlAccess, params: parameters.PathParams) -> adds.CopiesAnswer:
    """Ask all machines whether each file at a path has the copies that its own policy wants."""
    path = (await node.namespace.stat(params.path)).path
    wanted = await node.writes.destinations.wanted_copies(path)
    version_vector = node.engine.version_vector()
    with suppress(TimeoutError):
        async with asyncio.timeout(_CATCH_UP_SECONDS):
            await wait_until_known(path, partial(node.writes.copies.have_all_merged, version_vector))
    least, is_complete = await node.writes.copies.count(wanted, version_vector)
    has_only_copy = False
    if least and possible_copies(node, node.api.status()) == 1:
        _, has_only_copy = await node.writes.copies.count(dict.fromkeys(wanted, 1), version_vector)
    return adds.CopiesAnswer(path, least, max(wanted.values(), default=0), is_complete, has_only_copy)


@command("cid", from_page=True, needs_names=True)
async def cid_of(node: ControlAccess, params: parameters.PathParams) -> listings.CidAnswer:
    """Return the CID of a path. A folder's CID is computed on demand, and equals the one that `ipfs add` gives."""
    await refuse_snapshot(node.namespace, params.path)
    path = await node.namespace.reader.resolve(params.path.strip("/"))
    found = await node.namespace.reader.open(path)
    return listings.CidAnswer(params.path, cid.to_text(found.cid or await node.folders.cid_of(path)))


@command("list", from_page=True, needs_names=True)
async def list_folder(node: ControlAccess, params: parameters.ListParams) -> tree_answers.FolderAnswer:
    return await node.tree.browse(params.path.strip("/"), params.start, params.limit)


@command("find", from_page=True, needs_names=True)
async def find(node: ControlAccess, params: parameters.FindParams) -> tree_answers.FolderAnswer:
    return await node.tree.search(params.path.strip("/"), params.words, params.limit, params.start)


@command("walk", from_page=True, needs_names=True)
async def walk(node: ControlAccess, params: parameters.WalkParams) -> FoundPage:
    if in_snapshot := await find_in_snapshot(node.namespace, params.path):
        return await in_snapshot.find(params, params.start)
    page = await node.tree.find(params.path, params, params.start)
    return replace(page, past=node.catch_up.mark_unheard(page.past)) if page.past else page


@command("usage", from_page=True, needs_names=True)
async def usage(node: ControlAccess, params: parameters.UsageParams) -> UsagePage:
    await refuse_snapshot(node.namespace, params.path)
    page = await node.tree.usage(params.path, params.depth, params.start)
    if params.start or page.time_unix_ms is not None:
        return page
    return replace(page, uploads=(await uploads(node, UploadsParams(page.path), asks_all=False)).uploads)


@command("damaged", from_page=True, needs_names=True)
async def damaged(node: ControlAccess, params: parameters.DamagedParams) -> DamagedPage:
    return await node.tree.damaged(params.path.strip("/"), params.start, params.limit, names_snapshots=True)


@command("show", from_page=True, needs_names=True)
async def show(node: ControlAccess, params: parameters.PathParams) -> tree_answers.FileAnswer:
    await refuse_snapshot(node.namespace, params.path)
    return await node.tree.describe(params.path.strip("/"))


@command("rm", from_page=True, needs_names=True)
async def remove(node: ControlAccess, params: parameters.RemoveParams) -> tree_answers.RemovedAnswer:
    removed = await node.tree.remove(params.path.strip("/"), for_good=params.now)
    if params.now:
        await uploads(node, UploadsParams(removed.path, end=True), asks_all=False)
    return removed


@command("empty_trash", from_page=True, needs_names=True)
async def empty_trash(node: ControlAccess, params: parameters.EmptyTrashParams) -> tree_answers.RemovedAnswer:
    return await node.tree.empty_trash((params.path or "").strip("/"))


@command("undelete", from_page=True, needs_names=True)
async def undelete(node: ControlAccess, params: parameters.UndeleteParams) -> tree_answers.BroughtBackAnswer:
    if in_snapshot := await find_in_snapshot(node.namespace, params.path):
        return await in_snapshot.restore(partial=params.partial, may_discard=params.discard)
    path = params.path.strip("/")
    return await node.tree.restore(path, trash_later=params.trash_later, partial=params.partial, is_admin=True)


@command("log", from_page=True, needs_names=True)
async def log(node: ControlAccess, params: parameters.PathParams) -> tree_answers.LogAnswer:
    await refuse_snapshot(node.namespace, params.path)
    return await node.tree.history(params.path.strip("/"))


@command("trash", from_page=True, needs_names=True)
async def trash(node: ControlAccess, params: parameters.PathParams) -> tree_answers.TrashAnswer:
    return await node.tree.trash(params.path.strip("/"))


@command("set", from_page=True, needs_names=True)
async def set_policy(node: ControlAccess, params: parameters.SetParams) -> tree_answers.PolicyAnswer:
    return await node.tree.set_policy(params.path.strip("/"), params.settings, makes_folder=params.create)


@command("preview_set", from_page=True, needs_names=True)
async def preview_policy(node: ControlAccess, params: parameters.SetParams) -> tree_answers.PolicyPreview:
    return await node.tree.preview_policy(params.path.strip("/"), params.settings)


@command("erase_deleted", from_page=True, needs_names=True)
async def erase_deleted(node: ControlAccess, params: DeletedParams) -> RemovedAnswer:
    """Delete an item of the trash for good, but no present file and none of its versions."""
    path = params.path.strip("/")
    return await node.tree.erase_deleted(path, params.deleted_unix_ms, with_snapshots=params.with_snapshots)

"""This module serves `POST /v1/folders/{list,add,remove,unlink}` on the control socket, for `ralnode watch`. They are
routes rather than node commands, so that no peer, web page or access key can reach them.

Only root and the node's own user may change the list. Passing a file descriptor, as `add --link` does, would not prove
that the caller may read the files below a folder, or those that come later.
"""

from __future__ import annotations

import json
import os
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from ralnode.api import RefusedError, UsageError
from ralnode.control.app import read_params
from ralnode.control.peer_user import is_owner
from ralnode.control.protocol.jsonable import to_jsonable
from ralnode.core.config.parsing import parse_request
from ralnode.engine.blockmap.block_rows import ABSENT, LINKED
from ralnode.internal.extension import NodeAccess
from ralnode_watch.messages import FolderLine, FoldersAnswer, LinkedAnswer, UnlinkParams, UnwatchParams, WatchParams
from ralnode_watch.registry import FolderRegistry
from ralnode_watch.replication import unlink_if_copied

if TYPE_CHECKING:
    from ralnode_watch.folder import FolderWatcher


def folder_routes(node: NodeAccess, registry: FolderRegistry) -> list[Route]:
    """Return the four `/v1/folders` routes of a node."""

    async def show(request: Request) -> Response:
        watchers = list(node.watchers)
        if request.query_params.get("count_uncopied") == "false":
            lines = [_describe(watcher) for watcher in watchers]
        else:
            lines = [await _describe_after_checking_copies(node, watcher) for watcher in watchers]
        lines.sort(key=lambda line: line.path)
        return _answer(FoldersAnswer(tuple(lines), is_owner(request), os.getpid(), registry.reader is not None))

    async def add(request: Request) -> Response:
        params = parse_request(WatchParams, await read_params(request), "watch add")
        _check_owner(request)
        return _answer(_describe(await registry.add(params)))

    async def remove(request: Request) -> Response:
        params = parse_request(UnwatchParams, await read_params(request), "watch remove")
        _check_owner(request)
        return _answer(_describe(await registry.remove(params)))

    async def unlink(request: Request) -> Response:
        folder = Path(parse_request(UnlinkParams, await read_params(request), "watch finish-upgrade").path)
        _check_owner(request)
        if not folder.is_absolute():
            raise UsageError(f"{str(folder)[:200]!r} is not an absolute path")
        return _answer(LinkedAnswer(await unlink_if_copied(node, node.store, folder, node.note_unlinked)))

    actions = {"list": show, "add": add, "remove": remove, "unlink": unlink}
    return [Route(f"/v1/folders/{name}", action, methods=["POST"]) for name, action in actions.items()]


def _check_owner(request: Request) -> None:
    if not is_owner(request):
        raise RefusedError("only root and the user who runs the node may change what it watches")


def _answer(value: object) -> Response:
    """Return a JSON response. It is encoded as ASCII, in which a path that is not UTF-8 survives."""
    return Response(json.dumps(to_jsonable(value)), media_type="application/json")


async def _describe_after_checking_copies(node: NodeAccess, watcher: FolderWatcher) -> FolderLine:
    """Describe a folder. It is still `storing` while the pool can read one of its files only from the original."""
    line = _describe(watcher)
    table = node.engine.table
    stores_every_block = node.engine.is_listed() and not table.count(LINKED) and not table.count(ABSENT)
    if line.state not in ("up to date", "incomplete") or stores_every_block:
        return line
    uncopied_count = await watcher.count_uncopied()
    return replace(line, state="storing", waiting_count=uncopied_count) if uncopied_count else line


def _describe(watcher: FolderWatcher) -> FolderLine:
    folder, state = watcher.folder, watcher.state()
    left_out_count = sum(count for reason, count in state.left_out.items() if reason.is_problem)
    states = {
        "missing": state.is_missing,
        "failed": state.problem,
        "scanning": state.is_scanning,
        "storing": state.waiting_count,
        "incomplete": left_out_count,
    }
    return FolderLine(
        id=folder.id,
        path=str(folder.path),
        to=folder.to,
        excludes=folder.excludes,
        includes_hidden=folder.includes_hidden,
        state=next((name for name, holds in states.items() if holds), "up to date"),
        problem=state.problem,
        waiting_count=state.waiting_count,
        left_out_count=left_out_count,
        excluded_count=sum(state.left_out.values()) - left_out_count,
        withheld_count=sum(count for reason, count in state.left_out.items() if reason.is_withheld),
        includes_private_keys=watcher.files.privacy.includes_private_keys,
        includes_other_users=watcher.files.privacy.includes_other_users,
        read_as=watcher.grant.user if watcher.grant else "",
        follows_top_links=folder.follows_top_links,
        removed_count=watcher.removed_count,
        restored_count=watcher.restored_count,
    )

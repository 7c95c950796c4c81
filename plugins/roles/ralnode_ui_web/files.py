"""The routes of the files tab: folders now and in the past, a file with its preview and versions, the trash, a path's
settings, and the planner's reasons for a block's placement.

The handlers get their listings from `listings.py` and render templates. `selection_views.py` changes folders.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from ralnode.api import ClusterStatus, NodeApi, NotFoundError, RalnodeError, UnavailableError, UsageError
from ralnode.api.tree_answers import FileAnswer, VersionLine
from ralnode.serving.http_refusals import log_refusal
from ralnode.text.policy_text import setting_lines
from ralnode.util.folders import is_below
from ralnode.util.phrases import listed
from ralnode_ui_web import blockmap
from ralnode_ui_web.bounds import INDEX_DIGITS_MAX
from ralnode_ui_web.content import read_text
from ralnode_ui_web.damaged import DamagedList
from ralnode_ui_web.filelist import Query, neighbours_of, state
from ralnode_ui_web.fragments import View
from ralnode_ui_web.listings import locate_past, read_listing, read_page, read_query
from ralnode_ui_web.media import TEXT, type_of
from ralnode_ui_web.past_views import past_warnings, show_moments
from ralnode_ui_web.replies import Replies, Views, error_reply_of, go_to, node_of, redacted
from ralnode_ui_web.selection_views import SelectionViews
from ralnode_ui_web.status_views import StatusViews
from ralnode_ui_web.text_format import address, sentence
from ralnode_ui_web.trash_views import TrashViews, read_trash
from ralnode_ui_web.zones import clock


class Files(Views):
    """The routes under /files, /trash, /settings, /why and /damaged."""

    def __init__(self, node: NodeApi, status_views: StatusViews, replies: Replies, files_shown: int) -> None:
        self._files_shown = files_shown
        super().__init__(node, replies)
        self._status_views = status_views

    def routes(self) -> list[Route]:
        return [
            Route("/files", self.show),
            Route("/files/{path:path}", self.show),
            Route("/settings/{path:path}", self.settings),
            Route("/why/{path:path}", self.why),
            *SelectionViews(self._replies, self._files_shown).routes(),
            *TrashViews(self._node, self._replies).routes(),
            *DamagedList(self._replies).routes(),
        ]

    async def show(self, request: Request) -> Response:
        """Show a folder, the results of a search in and below it, or a file."""
        is_refresh = "ralnode-refresh" in request.headers
        if is_refresh:  # navigation.js takes only the entries, so the session keeps its messages
            request.state.who = replace(request.state.who, session=None)
        query = await read_query(request, request.query_params)
        if "moments" in request.query_params:
            return await show_moments(request, self._node, self._replies, query)
        if query.at:
            return await self._past(request, query)
        try:
            found = await node_of(request).tree.browse(query.path, limit=1)
        except NotFoundError as error:
            if is_refresh or not error.present_path:
                raise
            request.state.who.flash(f"{query.path} was renamed or moved to {error.present_path}.")
            return go_to(address("files", error.present_path))
        if not found.is_folder:
            return await self._file(request, query)
        shows_deleted = query.text and query.page <= 1 and not is_refresh and not found.is_fixed
        return self._tab(
            request, "folder.html", query, listed=await read_page(request, query, self._files_shown),
            is_fixed=found.is_fixed, unreadable_count=found.unreadable_count,
            trash=await read_trash(request, query.path, query.text) if shows_deleted else None,
        )  # fmt: skip

    def _tab(self, request: Request, template: str, query: Query, **values: Any) -> Response:
        view = View("files", query.path.partition("/")[0])
        return self._status_views.tab(request, template, view, path=query.path, query=query, **values)

    async def _past(self, request: Request, query: Query) -> Response:
        """Show a folder as it was at `query.at`. If nothing is kept from that time, the page offers to choose another
        time.
        """
        try:
            query, first = await locate_past(request, query)
        except NotFoundError as error:
            response = self._tab(
                request, "past.html", query, listed=None, problem=sentence(str(redacted(request, error)))
            )
            log_refusal(404, str(error))
            response.status_code = 404
            return response
        if any(line.path == query.path for line in first.entries):  # it was a file
            return go_to(address("content", query.reference(query.path)))
        assert query.time_ms is not None
        return self._tab(
            request, "past.html", query, listed=await read_page(request, query, self._files_shown),
            moment=clock(query.time_ms), past=first.past,
            doubts=past_warnings(self._node, query.path, query.time_ms),
            later_count=await node_of(request).tree.count_later(query.path, query.time_ms) if query.path else 0,
        )  # fmt: skip

    async def _file(self, request: Request, query: Query) -> Response:
        """Show a file's page. Previous and Next move in its folder, or in the results of a search in `below`."""
        node, path = node_of(request), query.path
        try:
            found = await node.tree.describe(path)
        except NotFoundError:  # the file is inside a folder that was added by CID, or is an earlier version
            return go_to(address("content", path))
        below = request.query_params.get("below", "")
        if query.text and is_below(path, below):
            around = Query(below, query.text, query.order)
        else:
            around = Query(path.rpartition("/")[0], order=query.order)
        neighbours = await neighbours_of(await read_listing(request, around), around, path, self._files_shown)
        row, text = neighbours.row, ""
        if type_of(path) == TEXT:
            with suppress(UnavailableError):  # the rest of the page is of use without it
                text = await read_text(await node.open(path))
        versions = (await node.tree.history(path)).versions
        return self._tab(
            request, "file.html", query, file=found, versions=versions, earlier=_earlier_versions(versions), text=text,
            neighbours=neighbours, type=type_of(path), target=row.target if row else "",
            changed_ms=row.changed_unix_ms if row else found.changed_unix_ms,
            **(_placement(node.status(), found) if request.state.who.sees_pool else {}),
        )  # fmt: skip

    async def settings(self, request: Request) -> Response:
        item = await node_of(request).tree.browse(request.path_params["path"].strip("/"), limit=1)
        if not item.path or item.is_fixed:
            raise NotFoundError("this has no settings of its own; open a file or folder first")
        found = await node_of(request).tree.policy(item.path)
        return self._replies.page(
            request, "settings.html", tab="files", path=item.path, settings=found, lines=setting_lines(found)
        )

    async def why(self, request: Request) -> Response:
        path, index = request.path_params["path"], request.query_params.get("index", "0").strip()
        answer: Mapping[str, Any] | None = None
        problem, code = "", 200
        try:
            if not (index.isascii() and index.isdecimal() and len(index) <= INDEX_DIGITS_MAX):
                raise UsageError("The block must be a number, 0 or higher.")
            answer = await node_of(request).command("plan_why", {"path": path, "index": int(index)})
        except RalnodeError as error:
            problem, code = sentence(str(error)), error_reply_of(error).status
        return self._replies.page(
            request, "why.html", code, tab="files", answer=answer, problem=problem, path=path, index=index
        )


def _placement(status: ClusterStatus, file: FileAnswer) -> dict[str, Any]:
    """Return the values with which a file's page shows its health, and the machines that hold it or did not answer."""
    answered = {holder.node for holder in file.holders}
    return {
        "state": next((state(entry) for entry in status.entries if entry.name == file.path), None),
        "map": blockmap.rows(file.holders),
        "silent": listed([node.name for node in status.storing_nodes if node.id not in answered]),
    }


def _earlier_versions(lines: Sequence[VersionLine]) -> list[VersionLine]:
    """Return each earlier version of a file once, newest first. A version that was only renamed counts under its later name."""
    saves = [line for line in lines if line.machine]  # a removal has a second line
    arrivals = {(line.root, line.born_unix_ms) for line in saves if line.what == "renamed"}
    found = {}
    for line in saves:
        if line.ended_unix_ms and line.size_bytes and (line.root, line.ended_unix_ms) not in arrivals:
            found[line.path, line.born_unix_ms] = line
    return list(found.values())

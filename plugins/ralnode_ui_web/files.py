"""The routes of the files tab: folders now and in the past, a file with its preview and versions, the trash, a path's
settings, and the planner's reasons for a block's placement.

The handlers read the node's tree, build rows with `filelist.py`, and render templates.
"""

from __future__ import annotations

import time
from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from ralnode.api import NodeApi, NotFoundError, RalnodeError, RefusedError, UnavailableError, UsageError
from ralnode.api.finding import Search
from ralnode.api.policy_text import setting_lines, undo_sentence
from ralnode.api.tree_answers import ListingLine
from ralnode_ui_web import blockmap
from ralnode_ui_web.bounds import FOLDER_SORTED_MAX, FOUND_MAX, INDEX_DIGITS_MAX, TEXT_BYTES_MAX
from ralnode_ui_web.damaged import DamagedList
from ralnode_ui_web.filelist import ORDER_NAMES, Query, is_listed, page_of, row_of, state
from ralnode_ui_web.fragments import View
from ralnode_ui_web.media import TEXT, type_of
from ralnode_ui_web.replies import Replies, Views, error_reply_of, go_to
from ralnode_ui_web.status_views import StatusViews
from ralnode_ui_web.text_format import address, clock, listed, natural_sort_key, sentence, version

_CALENDAR_MS: Final = range(-62_135_510_400_000, 253_402_214_400_000)
"""The Unix times that can be shown as dates: the years 1 to 9999, less a day at each end for time zones."""


@dataclass(frozen=True, slots=True)
class PastFolder:
    """One part of a folder's listing at a past time. `next` is the cursor of the following part, or "" after the
    last.
    """

    path: str
    time_unix_ms: int
    lines: tuple[ListingLine, ...]
    """The entries, with paths relative to the folder."""
    next: str


async def read_past(node: NodeApi, query: Query) -> PastFolder:
    """List or search the folder at the time of the query. Raises NotFoundError if nothing is kept from then, and
    UsageError for an invalid time.
    """
    search, start, lines = Search(query.text, depth=None if query.text else 1), query.start, list[ListingLine]()
    while True:
        page = await node.tree.find(f"{query.path}@{query.at}", search, start, FOLDER_SORTED_MAX - len(lines))
        is_path = page.path.count("@") != query.path.count("@") or "/" in query.at
        if page.time_unix_ms is None or page.time_unix_ms not in _CALENDAR_MS or is_path:
            raise UsageError(f"{query.at!r} is not a time. Write it like 2026-12-01")
        lines += (replace(line, path=line.path[len(page.path) :].lstrip("/")) for line in page.entries)
        start = page.next
        if not start or len(lines) >= FOLDER_SORTED_MAX:
            return PastFolder(page.path, page.time_unix_ms, tuple(lines), start)


def zone_name(unix_ms: int | None = None) -> str:
    """Return the name of this machine's time zone at `unix_ms`, or now."""
    try:
        return time.strftime("%Z", time.localtime(None if unix_ms is None else unix_ms // 1000))
    except (OverflowError, OSError, ValueError):
        return time.strftime("%Z")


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
            Route("/files", self.change, methods=["POST"]),
            Route("/files/{path:path}", self.change, methods=["POST"]),
            Route("/trash", self.trash),
            Route("/trash/{path:path}", self.trash),
            Route("/settings/{path:path}", self.settings),
            Route("/why/{path:path}", self.why),
            *DamagedList(self._node, self._replies).routes(),
        ]

    async def show(self, request: Request) -> Response:
        """Show a folder, the results of a search in and below it, or a file."""
        path = await self._node.tree.resolve(request.path_params.get("path", "").strip("/"))
        query = Query.of(path, request.query_params)
        if query.at:
            return await self._past(request, query)
        if query.text:
            found = await self._node.tree.search(path, query.text, FOUND_MAX + 1)
        else:
            found = await self._node.tree.browse(path, query.start, FOLDER_SORTED_MAX)
        if not found.is_folder:
            return await self._file(request, path)
        tops = {} if path else {entry.name: entry for entry in self._node.status().entries}
        lines = found.entries[:FOUND_MAX] if query.text else found.entries
        sized = await with_sizes(self._node, path, lines, known=tops)
        rows = (row_of(path, line, tops.get(line.path)) for line in sized if is_listed(line))
        return self._status_views.tab(
            request, "folder.html", View("files", path.partition("/")[0]), path=path, above=above(path),
            listed=page_of(rows, query, self._files_shown), next="" if query.text else found.next, orders=ORDER_NAMES,
            zone=zone_name(), has_past=not found.is_fixed,
            has_settings=bool(path) and not found.is_fixed, unreadable_count=found.unreadable_count,
            may_write=request.state.who.may_change and not found.is_fixed, is_cut=len(lines) < len(found.entries),
        )  # fmt: skip

    async def _past(self, request: Request, query: Query) -> Response:
        """Show a folder as it was at `query.at`. If nothing is kept from that time, the page offers to choose another
        day.
        """
        path, parts = query.path, query.path.split("/")
        show = partial(
            self._status_views.tab, request, "past.html", View("files", parts[0]), path=path, query=query, orders=ORDER_NAMES,
            folders=["/".join(parts[:count]) for count in range(1, len(parts))], zone=zone_name(),
        )  # fmt: skip
        try:
            past = await read_past(self._node, query)
        except NotFoundError as error:
            response = show(past=None, problem=sentence(str(error)))
            response.status_code = 404
            return response
        suffix = version("", past.time_unix_ms)
        if any(not line.path for line in past.lines):  # it was a file
            return go_to(address("content", past.path + suffix))
        lines = await with_sizes(self._node, past.path, past.lines, past.time_unix_ms)
        rows = (row_of(past.path, line, None) for line in lines if is_listed(line))
        return show(
            past=past, listed=page_of(rows, query, self._files_shown), suffix=suffix,
            moment=f"{clock(past.time_unix_ms)} {zone_name(past.time_unix_ms)}",
            fixed={joined(past.path, line.path) for line in lines if line.cid}, may_write=request.state.who.may_change,
            later_count=await self._node.tree.count_later(past.path, past.time_unix_ms) if path else 0,
        )  # fmt: skip

    async def change(self, request: Request) -> Response:
        """Create a subfolder, or delete or move the ticked entries of a folder. There is no confirmation step, so a
        deletion that could not be undone is refused.
        """
        path, form, who = request.path_params.get("path", "").strip("/"), request.state.form, request.state.who
        name, picked, tree = form.text("name").strip().strip("/"), form.texts("item"), self._node.tree
        match form.text("do"):
            case "folder" if name:
                await tree.make_folder(await tree.resolve(joined(path, name)))
                text = f"made the folder {name}"
            case "delete" if picked:
                for each in picked:
                    await self._check_has_trash(joined(path, each))
                removed = [await tree.remove(joined(path, each)) for each in picked]
                text = f"deleted {listed(picked)}. {undo_sentence({kept for each in removed for kept in each.keep_seconds})}"
            case "move" if picked:
                moved = [
                    await tree.rename(joined(path, each), joined(name, each.rpartition("/")[2])) for each in picked
                ]
                text = f"moved {listed(picked)} to {name or 'the top'}"
                if fewer := [each.new for each in moved if each.warning]:
                    text += f". Fewer copies are now kept of {listed(fewer)}: see the settings there"
            case _:
                raise UsageError("tick some files first, and give a name to a new folder. Nothing was changed")
        self._node.note("info", f"{who.name}: {text}")
        who.flash(sentence(text))
        return go_to(address("files", path))

    async def _check_has_trash(self, path: str) -> None:
        found = await self._node.tree.policy(path)
        if 0 in (found.policy.keep_seconds, *(each.get("keep_seconds") for each in found.below.values())):
            raise RefusedError(
                f"deleting {path} could not be undone, because keep is 0 there. Open it and delete it on its own page. "
                "Nothing was changed"
            )

    async def _file(self, request: Request, path: str) -> Response:
        """Show a file's page. The machines are asked now which parts they hold, because no node keeps such a list."""
        try:
            found = await self._node.tree.describe(path)
        except NotFoundError:  # the file is inside a folder that was added by CID, or is an earlier version
            return go_to(address("content", path))
        versions = (await self._node.tree.history(path)).versions
        before, mtime_ms, after = await self._neighbours(path)
        answered = {holder.node for holder in found.holders}
        entries = {entry.name: entry for entry in self._node.status().entries}
        return self._status_views.tab(
            request, "file.html", View("files", path.partition("/")[0]), path=path, above=above(path), file=found, versions=versions,
            before=before, after=after, changed_ms=mtime_ms or found.changed_unix_ms,
            state=state(entries[path]) if path in entries else None, type=type_of(path), text=await self._text(path),
            map=blockmap.rows(found.holders),
            silent=listed([node.name for node in self._node.status().nodes if node.id not in answered]),
        )  # fmt: skip

    async def _neighbours(self, path: str) -> tuple[str, int, str]:
        """Return the previous file in the folder, this file's modification time in milliseconds, and the next file. The
        neighbours let users page through photos.
        """
        folder, _, name = path.rpartition("/")
        found = await self._node.tree.browse(folder, limit=FOLDER_SORTED_MAX)
        if found.next and name not in {line.path for line in found.entries}:  # a large folder: find only the next file
            found = await self._node.tree.browse(folder, name, 2)
        rows = [row_of(folder, line, None) for line in found.entries if line.kind == "file" and is_listed(line)]
        rows.sort(key=lambda row: natural_sort_key(row.name))
        at = next((number for number, row in enumerate(rows) if row.path == path), None)
        if at is None:  # a link, or just deleted
            return "", 0, ""
        before, after = rows[:at][-1:], rows[at + 1 :][:1]
        return "".join(row.path for row in before), rows[at].changed_unix_ms, "".join(row.path for row in after)

    async def _text(self, path: str) -> str:
        """Return the beginning of a text file, or "" for a file that is of another type, binary or unavailable."""
        if type_of(path) != TEXT:
            return ""
        try:
            opened = await self._node.open(path)
            pieces = [piece async for piece in opened.read(0, min(opened.size_bytes, TEXT_BYTES_MAX))]
        except UnavailableError:  # the rest of the page is of use without it
            return ""
        data = b"".join(pieces)
        return "" if b"\0" in data else data.decode("utf-8", "replace")  # a browser takes many seconds to lay out noise

    async def trash(self, request: Request) -> Response:
        path = request.path_params.get("path", "").strip("/")
        found = await self._node.tree.trash(path)
        found = replace(found, deleted=tuple(filter(is_listed, found.deleted)))
        return self._replies.page(request, "trash.html", tab="files", path=path, above=above(path), trash=found)

    async def settings(self, request: Request) -> Response:
        item = await self._node.tree.browse(request.path_params["path"].strip("/"), limit=1)
        if not item.path or item.is_fixed:
            raise NotFoundError("this has no settings of its own; open a file or folder first")
        found = await self._node.tree.policy(item.path)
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
            answer = await self._node.command("plan_why", {"path": path, "index": int(index)})
        except RalnodeError as error:
            problem, code = sentence(str(error)), error_reply_of(error).status
        return self._replies.page(
            request, "why.html", code, tab="files", answer=answer, problem=problem, path=path, index=index
        )


async def with_sizes(
    node: NodeApi, folder: str, lines: Sequence[ListingLine], time_ms: int | None = None, known: Container[str] = ()
) -> Sequence[ListingLine]:
    """Return the lines with file counts and total sizes filled in for subfolders, except those in `known` and those
    added by CID.
    """
    names = (line.path for line in lines if line.kind == "directory" and not line.cid and line.path not in known)
    if not (paths := [joined(folder, name) for name in names]):
        return lines
    sizes = await node.tree.folder_sizes(paths, time_ms)
    pairs = ((line, sizes.get(joined(folder, line.path))) for line in lines)
    return [
        replace(line, file_count=size.file_count, total_bytes=size.size_bytes) if size else line for line, size in pairs
    ]


def joined(folder: str, name: str) -> str:
    return f"{folder}/{name}" if folder else name


def above(path: str) -> tuple[tuple[str, str], ...]:
    """Return the breadcrumbs of a path: the URL and name of each folder above it."""
    parts = path.split("/")
    return tuple((address("files", "/".join(parts[:count])), parts[count - 1]) for count in range(1, len(parts)))

"""The routes that act on the ticked entries of a folder: the ZIP download, the folder picker, and the changes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import islice
from typing import Final
from unicodedata import normalize
from urllib.parse import urlencode

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from ralnode.api import NotFoundError, RalnodeError, RefusedError, UnavailableError, UsageError
from ralnode.api.ordering import STEP_ENTRIES, SortedListing
from ralnode.api.tree_answers import ListingLine
from ralnode.util.folders import joined
from ralnode.util.phrases import listed
from ralnode_ui_web.actions import is_ticked
from ralnode_ui_web.bounds import CHANGED_ENTRIES_MAX
from ralnode_ui_web.bulk_changes import Outcome, Transfer, delete_all
from ralnode_ui_web.content import send_zip
from ralnode_ui_web.damaged import INCOMPLETE, kept_part
from ralnode_ui_web.filelist import Query, page_of
from ralnode_ui_web.listings import find_name_above, locate_past, read_listing, read_query
from ralnode_ui_web.past_views import check_download, partial_past_of
from ralnode_ui_web.replies import ForbiddenError, Replies, as_json, error_reply_of, form_route, go_to, node_of
from ralnode_ui_web.selection import Selection
from ralnode_ui_web.side_effects import ORIGINALS_FIELD, SideEffects, accept_originals, preview_deletion
from ralnode_ui_web.text_format import address, sentence
from ralnode_ui_web.undo import offer_undo, undo_deletion
from ralnode_ui_web.zip_archive import Member

_REPEATED_FIELDS: Final = ("do", "q", "order", "page", "item", "pick", "all", "to", "name", "keep_both")
"""The fields that a confirmation page posts again."""


class SelectionViews:
    """The routes under /zip, /pick and /progress, and the POSTs under /files."""

    def __init__(self, replies: Replies, files_shown: int) -> None:
        self._replies = replies
        self._files_shown = files_shown

    def routes(self) -> list[Route]:
        return [
            Route("/zip", self.download),
            Route("/zip/{path:path}", self.download),
            Route("/pick", self.pick),
            Route("/pick/{path:path}", self.pick),
            Route("/progress", self.progress),
            form_route("/files", self.change, self._refused),
            form_route("/files/{path:path}", self.change, self._refused),
        ]

    async def download(self, request: Request) -> Response:
        """Send the selected entries of a folder, a search or a past folder as a ZIP archive."""
        selection, query = Selection.of(request.query_params.getlist), await read_query(request, request.query_params)
        if query.at:
            query, _first = await locate_past(request, query)
        listing = await read_listing(request, replace(query, order="name"))
        await _refuse_unreadable(await selection.among(listing))
        is_partial = await _check_past(request, query, selection, listing)
        lines = await selection.among(listing)

        async def members() -> AsyncIterator[Member]:
            for line in lines:
                found = await node_of(request).open(query.reference(joined(query.path, line.path)))
                if is_partial and (past := partial_past_of(found)) is not None:
                    found = kept_part(found, past)
                yield Member(line.path, found, line.mtime_unix_ms)

        name = query.path.rpartition("/")[2] or "files"
        return await send_zip(request, members(), name + INCOMPLETE if is_partial else name)

    async def pick(self, request: Request) -> Response:
        """Show the subfolders of `to`, and a button that moves or copies the selection there."""
        params = request.query_params
        if (action := params.get("do")) not in ("move", "copy"):
            raise UsageError("do must be move or copy")
        selection, source = Selection.of(params.getlist), await read_query(request, params)
        names = [line.path for line in await _selected(request, source, selection, action)]
        destination = await node_of(request).tree.resolve(params.get("to", source.path).strip("/"))
        listing = await read_listing(request, Query(destination))
        shown = Query.of(destination, {"page": params.get("to_page", "")})
        fields = {"do": action, **source.place_fields, **selection.fields}

        def href(path: str) -> str:
            return f"{address('pick', source.path)}?{urlencode({**fields, 'to': path}, errors='replace')}"

        return self._replies.page(
            request, "pick.html", tab="files", source=source, fields={**fields, "to": destination}, href=href, what=listed(names),
            listed=page_of(listing, shown, self._files_shown, listing.count_folders()),
            selected={joined(source.path, name) for name in names},
        )  # fmt: skip

    async def change(self, request: Request) -> Response:
        """Create a subfolder, undo a deletion, or delete, move or copy the selected entries of a folder.

        The page's own forms say `ask`, and get a confirmation page first if the change has side effects.
        """
        form, who, node = request.state.form, request.state.who, node_of(request)
        query = await read_query(request, {name: form.text(name) for name in ("q", "order", "page")})
        asks = is_ticked(form, "ask") or request.query_params.get("ask") == "yes"
        name_in_sight = ""  # a browser without scripts scrolls to this row
        match form.text("do"):
            case "folder" if name := form.text("name").strip().strip("/"):
                await node.tree.make_folder(await node.tree.resolve(joined(query.path, name)))
                outcome = Outcome(f"made the folder {name}")
            case "delete":
                names = await _names_to_change(request, query)
                paths = [joined(query.path, name) for name in names]
                if asks and (effects := await preview_deletion(node, paths)).notes:
                    return self._confirm(request, query, f"Delete {listed(names)}?", effects)
                await accept_originals(node, form.texts(ORIGINALS_FIELD), paths)
                name_in_sight = await find_name_above(request, query, set(names)) if asks else ""
                outcome = await delete_all(node.tree, query.path, names, who.note_progress)
            case "undo":
                deletion = who.session.deletion if who.session else None
                outcome = await undo_deletion(node.tree, who, form.text("deletion"))
                name_in_sight = next(iter(deletion.removed_ms)).removeprefix(f"{query.path}/") if deletion else ""
            case "move" | "copy":
                transfer = await _transfer(request, query)
                if asks and not transfer.is_copy and (effects := await transfer.preview(node)).notes:
                    title = f"Move {listed(transfer.names)} to {transfer.destination or 'the top'}?"
                    return self._confirm(request, query, title, effects)
                name_in_sight = await find_name_above(request, query, set(transfer.names)) if asks else ""
                outcome = await transfer.perform(node, who.note_progress)
            case _:
                raise UsageError("tick some files first, and give a name to a new folder. Nothing was changed")
        node.note("warning" if outcome.error else "info", f"{who.name}: {outcome.text}")
        if outcome.error:
            links = ((query.href(), "Back to the folder"),)
            return self._replies.error_reply(
                request, replace(error_reply_of(outcome.error), text=outcome.text, links=links)
            )
        who.flash(sentence(outcome.text), offer_undo(who, outcome.removals))
        return go_to(query.href_at(name_in_sight))

    async def progress(self, request: Request) -> Response:
        """Tell progress.js how far the session's running change is."""
        session = request.state.who.session
        done, total = session.progress if session else (0, 0)
        return as_json({"done": done, "total": total})

    async def _refused(self, request: Request, error: RalnodeError) -> Response:
        form = request.state.form
        if form.text("do") not in ("move", "copy"):
            return self._replies.offer_retry(request, error, form.text("do"))
        # The refusal may follow a confirmation, and another destination needs its own.
        request.state.form = replace(form, fields={"name": ("",), **form.fields, "ask": ("yes",)})
        return self._replies.offer_retry(request, error, "transfer")

    def _confirm(self, request: Request, query: Query, title: str, effects: SideEffects) -> Response:
        form = request.state.form
        fields = [(name, value) for name in _REPEATED_FIELDS for value in form.texts(name)]
        return self._replies.page(
            request, "confirm_selection.html", tab="files", title=title, verb=form.text("do").capitalize(), source=query,
            fields=fields, effects=effects, is_question=True,
        )  # fmt: skip


async def _check_past(request: Request, query: Query, selection: Selection, listing: SortedListing) -> bool:
    """Tell whether a selection lacks files of its time. Raises PartialDownloadError unless the request accepts that.

    A file that was ticked by itself is always whole.
    """
    if query.time_ms is None:
        return False
    tree = node_of(request).tree
    past = await tree.past_state(query.path, query.time_ms)
    if past.is_whole:
        return False
    if selection.all_count:
        check_download(request, past)
        return True
    for line in await selection.among(listing):
        if line.kind == "directory":
            past = await tree.past_state(joined(query.path, line.path), query.time_ms)
            if not past.is_whole:
                check_download(request, past)
                return True
    return False


async def _refuse_unreadable(lines: Iterator[ListingLine]) -> None:
    """Raise UnavailableError for known damage, since a download that has begun can only break off without a reason."""
    while step := list(islice(lines, STEP_ENTRIES)):
        if damaged := [line.path for line in step if line.unreadable_count]:
            raise UnavailableError(
                f"not all of {listed(damaged)} can be read now. Untick that, or use “Download the readable files”"
            )
        await asyncio.sleep(0)


async def _selected(request: Request, query: Query, selection: Selection, action: str) -> list[ListingLine]:
    """Return the entries that are to be changed. Raises RefusedError if they are too many, or cannot be copied."""
    found = await selection.among(await read_listing(request, Query(query.path, query.text)))
    lines = list(islice(found, CHANGED_ENTRIES_MAX + 1))
    if not lines:
        raise UsageError("tick some files first. Nothing was changed")
    _check_count(len(lines))
    if action == "copy" and (links := [line.path for line in lines if line.kind == "symlink"]):
        raise RefusedError(
            f"a symbolic link is copied only with its folder. Untick {listed(links)}. Nothing was changed"
        )
    return lines


def _check_count(entry_count: int) -> None:
    if entry_count > CHANGED_ENTRIES_MAX:
        raise RefusedError(
            f"at most {CHANGED_ENTRIES_MAX:,} entries can be changed at a time. Select fewer, or select the folder "
            "that holds them. Nothing was changed"
        )


async def _names_to_change(request: Request, query: Query) -> list[str]:
    """Return the paths below the folder that a posted form selects. A script's `item` need not be in the listing."""
    form = request.state.form
    if form.texts("item") and not (form.texts("pick") or form.texts("all")):
        _check_count(len(form.texts("item")))
        if not all(name.strip("/") for name in form.texts("item")):
            raise UsageError("an item has no name. Nothing was changed")
        return list(dict.fromkeys(form.texts("item")))
    lines = await _selected(request, query, Selection.of(form.texts), form.text("do"))
    return [line.path for line in lines]


async def _transfer(request: Request, query: Query) -> Transfer:
    """Read the move or copy of the selection to the folder `name` below the folder `to`. Either may be empty."""
    form, tree = request.state.form, node_of(request).tree
    is_copy, keeps_both, erases = (
        form.text("do") == "copy",
        is_ticked(form, "keep_both"),
        is_ticked(form, "erase_history"),
    )
    if erases and (is_copy or not request.state.who.is_admin):
        raise ForbiddenError("only an admin's move can erase history. Nothing was changed")
    names = await _names_to_change(request, query)
    destination = await tree.resolve(joined(form.text("to"), form.text("name").strip().strip("/")).strip("/"))
    taken: set[str] = set()
    with suppress(NotFoundError):  # the transfer makes a missing folder
        await tree.stat(destination)  # unlike a listing, stat never reads a new name as PATH@TIME or a CID
        async for _position, name in (await read_listing(request, Query(destination))).names():
            taken.add(normalize("NFC", name))
    return Transfer(query.path, names, destination, is_copy, keeps_both, frozenset(taken), erases)

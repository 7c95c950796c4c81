"""Reads the sorted listing that a `Query` asks for, as far as the visitor may see it.

Nothing is cached here. The node caches listings, and the visitor's rights are checked before that cache is read.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from dataclasses import replace
from typing import Final

from starlette.requests import Request

from ralnode.api import EntryStatus, Reading, UsageError
from ralnode.api.finding import FoundPage, Search
from ralnode.api.ordering import STEP_ENTRIES, SortedListing, sort_lines, with_totals
from ralnode.api.tree_answers import ListingLine
from ralnode_ui_web.filelist import Page, Query, page_of, row_of
from ralnode_ui_web.replies import node_of
from ralnode_ui_web.zones import as_instant

_CALENDAR_MS: Final = range(-62_135_510_400_000, 253_402_214_400_000)
"""The Unix times that can be shown as dates: the years 1 to 9999, less a day at each end for time zones."""


async def read_query(request: Request, params: Mapping[str, str]) -> Query:
    """Return the query for the path in a request's URL, in the spelling with which that path is stored."""
    return Query.of(await node_of(request).tree.resolve(request.path_params.get("path", "").strip("/")), params)


async def locate_past(request: Request, query: Query) -> tuple[Query, FoundPage]:
    """Return the query with its time resolved, and the first entry of that time. Raises NotFoundError if nothing is
    kept from then, and UsageError for an invalid time.
    """
    page = await node_of(request).tree.find(f"{query.path}@{as_instant(query.at)}", Search(depth=1), "", 1)
    is_path = page.path.count("@") != query.path.count("@") or "/" in query.at
    if page.time_unix_ms is None or page.time_unix_ms not in _CALENDAR_MS or is_path:
        raise UsageError(f"{query.at!r} is not a time. Write it like 2026-12-01")
    return replace(query, path=page.path, time_ms=page.time_unix_ms), page


async def read_listing(request: Request, query: Query) -> SortedListing:
    """Return all entries of the query's folder, or all matches of its search, in its order.

    The node sorts a folder that the visitor may read as a whole. Two cases are sorted here: a folder that only leads to
    the visitor's own, and the top of the pool, whose sizes and dates come from the status.
    """
    tree = node_of(request).tree
    if query.time_ms is not None or (request.state.who.may_read(query.path) and (query.path or query.text)):
        return query.arrange(await tree.sorted_listing(query.path, query.sorted_by, query.text, query.time_ms))
    tops = {} if query.sorted_by == "name" else _top_entries(request, query)

    async def batches() -> AsyncIterator[Sequence[ListingLine]]:
        start = ""
        while True:
            if query.text:
                page = await tree.search(query.path, query.text, STEP_ENTRIES, start)
            else:
                page = await tree.browse(query.path, start, STEP_ENTRIES)
            lines = [_with_status(line, tops.get(line.path)) for line in page.entries]
            yield await with_totals(tree.folder_sizes, query.path, lines) if query.sorted_by == "size" else lines
            if not (start := page.next):
                return

    return query.arrange(await sort_lines(batches(), query.sorted_by, is_search=bool(query.text)))


async def read_page(request: Request, query: Query, page_size: int) -> Page:
    """Return the page that the query asks for, with the sizes of its folders and the health of top-level names."""
    listing, tops = await read_listing(request, query), _top_entries(request, query)
    page = page_of(listing, query, page_size)
    lines = [_with_status(line, tops.get(line.path)) for line in (listing[at] for at in page.positions)]
    counted = await with_totals(node_of(request).tree.folder_sizes, query.path, lines, query.time_ms)
    return replace(page, rows=[row_of(query.path, line, tops.get(line.path)) for line in counted])


async def find_name_above(request: Request, query: Query, names: Collection[str]) -> str:
    """Return the name in the row above the first of these entries, or "". That row stays when they have gone."""
    above = ""
    async for _position, name in (await read_listing(request, query)).names():
        if name in names:
            return above
        above = name
    return ""


async def read_shared(folder: Reading, order: str) -> SortedListing:
    """Return all entries of a folder that a shared link has opened."""

    async def batches() -> AsyncIterator[Sequence[ListingLine]]:
        lines: list[ListingLine] = []
        async for listed in folder.entries():
            kind = "directory" if listed.is_folder else "file"
            lines.append(ListingLine(listed.name, "", listed.size_bytes, kind, "", listed.mtime_ms))
            if len(lines) == STEP_ENTRIES:
                yield lines
                lines = []
        yield lines

    return await sort_lines(batches(), order)


def _top_entries(request: Request, query: Query) -> Mapping[str, EntryStatus]:
    if query.path or query.at or not request.state.who.sees_pool:
        return {}
    return {entry.name: entry for entry in node_of(request).status().entries}


def _with_status(line: ListingLine, top: EntryStatus | None) -> ListingLine:
    if top is None or line.kind != "directory":
        return line
    mtime_ms = line.mtime_unix_ms or top.changed_unix_ms
    return replace(line, file_count=top.file_count, total_bytes=top.size_bytes, mtime_unix_ms=mtime_ms)

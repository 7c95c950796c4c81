"""The view model of a folder listing or search result: its rows, their URLs, and the split into pages.

Owners and the visitors of links get the same model, which `templates/parts/listing.html` renders. This module also
labels top-level files and folders with their health. It does no IO.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, ClassVar, Final
from urllib.parse import urlencode

from ralnode.api import ClusterStatus, EntryStatus, Health
from ralnode.api.damaged import format_unreadable
from ralnode.api.ordering import STEP_ENTRIES, SortedListing, natural_sort_key
from ralnode.api.tree_answers import ListingLine
from ralnode.util.folders import joined
from ralnode.util.phrases import counted
from ralnode_ui_web.bounds import QUERY_CHARS_MAX
from ralnode_ui_web.media import PREVIEWED, icon_of, type_of
from ralnode_ui_web.selection import name_hash
from ralnode_ui_web.text_format import address, version

_RANK: Final = {health: rank for rank, health in enumerate(reversed(Health))}
_SHORT_MAX: Final = 100
_HEALTH_LABELS: Final[Mapping[Health, str]] = {
    Health.HEALTHY: "{}",
    Health.FULL: "{}",
    Health.MOVING: "{}",
    Health.TOO_FEW_MACHINES: "not yet {}",
    Health.NO_ROOM: "no room for all copies",
    Health.UNCOPIED: "being copied",
    Health.REPAIRING: "needs new copies",
    Health.CHECKING: "checking",
    Health.AT_RISK: "at risk",
    Health.UNAVAILABLE: "cannot be opened",
}
"""The label for each health. `{}` stands for the number of copies, such as "2 copies"."""


@dataclass(frozen=True, slots=True)
class State:
    """The health label of a file or folder, with the CSS class that colours it."""

    name: str
    text: str
    css: str


@dataclass(frozen=True, slots=True)
class Row:
    """One file or folder in a listing."""

    path: str
    """The full path in the pool, or below a shared link."""
    name: str
    """The name that is shown. For a search result it is the path below the searched folder."""
    is_folder: bool
    size_bytes: int
    changed_unix_ms: int
    file_count: int = 0
    """The number of files in a folder."""
    state: State | None = None
    """The health label, or None if nothing needs attention."""
    target: str = ""
    """The target of a symbolic link."""
    is_fixed: bool = False
    """Whether this is a folder that was added by its CID."""

    @property
    def icon(self) -> str:
        if self.is_folder or self.target:
            return "folder" if self.is_folder else "link"
        return icon_of(self.name)

    @property
    def has_preview(self) -> bool:
        return type_of(self.name) in PREVIEWED

    @property
    def token(self) -> str:
        """The value of the row's checkbox, and the id of the row."""
        return name_hash(self.name)


@dataclass(frozen=True, slots=True)
class Query:
    """The parameters in a folder's URL, and the URLs that lead on from it. The parameters are untrusted input, which
    `of` limits or replaces with defaults.
    """

    ORDER_NAMES: ClassVar = {
        "name": "By name", "new": "Latest first", "size": "Largest first",
        "-name": "Z to A", "-new": "Oldest first", "-size": "Smallest first",
    }  # fmt: skip
    """The labels of the orders. A minus reverses one of the node's orders."""

    path: str = ""
    text: str = ""
    order: str = "name"
    page: int = 1
    at: str = ""
    """The time at which the folder is shown, in the syntax that follows `@` in a path. Empty means now."""
    time_ms: int | None = None
    """The Unix time that `at` means, once the node has resolved it."""
    secret: str = ""
    """The secret of the shared link through which the folder is seen. `path` is then relative to that link."""
    place: str = "files"
    """The route that shows the folder to its owner: `files` or `trash`."""

    @staticmethod
    def of(path: str, params: Mapping[str, str]) -> Query:
        page, order = params.get("page", "1"), params.get("order", "")
        day, clock = params.get("at", "").strip(), params.get("clock", "").strip()
        return Query(
            path=path,
            text=params.get("q", "").strip()[:QUERY_CHARS_MAX],
            order=order if order in Query.ORDER_NAMES else "name",
            page=int(page) if page.isascii() and page.isdecimal() and len(page) <= 6 else 1,
            at=(f"{day}T{clock}" if day and clock else day or clock)[:QUERY_CHARS_MAX],
        )

    @property
    def fields(self) -> dict[str, str]:
        """The parameters that choose this listing, without the page number and without default values."""
        given = {"q": self.text, "order": "" if self.order == "name" else self.order, "at": self.at}
        return {name: value for name, value in given.items() if value}

    @property
    def place_fields(self) -> dict[str, str]:
        """The parameters with which a form returns to this page of the listing."""
        return self.fields if self.page == 1 else {**self.fields, "page": str(self.page)}

    @property
    def sorted_by(self) -> str:
        """The order in which the node sorts this listing. `arrange` then gives it its direction."""
        return self.order.removeprefix("-")

    def arrange(self, listing: SortedListing) -> SortedListing:
        return listing if self.order == self.sorted_by else listing.reversed(self.sorted_by)

    def reference(self, path: str) -> str:
        """Return the text with which the node opens a path at the time of this query."""
        return path if self.time_ms is None else version(path, self.time_ms)

    def url(self, path: str, **params: object) -> str:
        """Return the URL of a path's page with exactly these parameters."""
        text = urlencode(params, errors="replace")
        return address(f"s/{self.secret}" if self.secret else self.place, path) + (f"?{text}" if text else "")

    def href(self, **changes: Any) -> str:
        """Return the URL of this query with some fields changed."""
        query = replace(self, **changes)
        return self.url(query.path, **query.place_fields)

    def href_at(self, name: str) -> str:
        """Return the URL of this page, scrolled to the row with this name. Without a name, it opens at its top."""
        return f"{self.href()}#{name_hash(name)}" if name else self.href()

    def elsewhere(self, path: str) -> str:
        """Return the URL of another path, at the same time and in the same order."""
        return self.href(path=path, text="", page=1)

    def row_href(self, row: Row) -> str:
        """Return the URL that a row opens, or "". A file's URL says in which listing Previous and Next move."""
        if self.at and (row.is_fixed or not row.is_folder):
            return "" if row.target else address("content", self.reference(row.path))
        if self.text and not row.is_folder:
            return self.url(row.path, **self.fields, below=self.path)
        return self.elsewhere(row.path)

    def show_url(self, row: Row) -> str:
        """Return the URL at which a browser shows the file of a row."""
        if self.secret:
            return f"{self.url(row.path)}?download&show"
        return f"{address('content', self.reference(row.path))}?show"

    def picture(self, row: Row) -> str:
        """Return the URL of a picture's thumbnail, or "" for any other row.

        The URL has the file's date and size, so that a page that is open loads the new picture.
        """
        if row.icon != "image":
            return ""
        mark = f"{row.changed_unix_ms}.{row.size_bytes}"
        return (
            self.url(row.path, small=mark) if self.secret else f"{address('small', self.reference(row.path))}?v={mark}"
        )


@dataclass(frozen=True, slots=True)
class Page:
    """One page of a sorted listing."""

    query: Query
    rows: Sequence[Row]
    positions: range
    """The positions of the rows in the whole listing."""
    count: int
    """The number of rows on all pages together."""
    page_count: int
    is_truncated: bool
    """Whether a search has more matches than the listing holds."""

    @property
    def is_gallery(self) -> bool:
        """Tell whether to show tiles: most rows are photos or videos, and at least one is a photo, since videos have no
        thumbnails.
        """
        icons = [row.icon for row in self.rows]
        return "image" in icons and icons.count("image") + icons.count("video") > len(icons) // 2


@dataclass(frozen=True, slots=True)
class Neighbours:
    """A file's own row in a listing, and the URLs of the files before and after it. Each may be missing."""

    listed_in: Query = Query()
    """The page of the listing that has the file."""
    name_above: str = ""
    """The name in the row above, to which the visitor returns when the file has gone."""
    row: Row | None = None
    before: str = ""
    after: str = ""


def page_of(listing: SortedListing, query: Query, page_size: int, count: int | None = None) -> Page:
    """Return the page that the query asks for, or the nearest that exists. `count` takes only the first entries."""
    count = len(listing) if count is None else count
    page_count = max(1, -(-count // page_size))
    page = min(max(1, query.page), page_count)
    positions = range(count)[(page - 1) * page_size : page * page_size]
    rows = [row_of(query.path, listing[position]) for position in positions]
    return Page(replace(query, page=page), rows, positions, count, page_count, listing.is_truncated)


async def neighbours_of(listing: SortedListing, query: Query, path: str, page_size: int) -> Neighbours:
    """Find a file in the listing of a query. Folders and symbolic links do not count as its neighbours."""

    async def first_file(positions: range) -> str:
        for position in positions:
            if listing[position].kind == "file":
                return query.row_href(row_of(query.path, listing[position]))
            if not position % STEP_ENTRIES:
                await asyncio.sleep(0)
        return ""

    wanted = path[len(query.path) :].lstrip("/")
    name_above = ""
    async for at, name in listing.names():
        if name == wanted:
            before, after = await first_file(range(at - 1, -1, -1)), await first_file(range(at + 1, len(listing)))
            listed_in = replace(query, page=at // page_size + 1)
            return Neighbours(listed_in, name_above, row_of(query.path, listing[at]), before, after)
        name_above = name
    return Neighbours(query)


def row_of(folder: str, line: ListingLine, top: EntryStatus | None = None) -> Row:
    """Make the row for an entry of a folder. `top` is the entry's status if it is at the top level of the pool."""
    return Row(
        path=joined(folder, line.path),
        name=line.path,
        is_folder=line.kind == "directory",
        size_bytes=line.total_bytes or line.size_bytes,
        changed_unix_ms=line.mtime_unix_ms,
        file_count=line.file_count or 0,
        state=state(top) if top and top.needs_attention else _damage(line),
        target=line.target,
        is_fixed=line.kind == "directory" and bool(line.cid),
    )


def _damage(line: ListingLine) -> State | None:
    text = format_unreadable(line.unreadable_count, is_folder=line.kind == "directory")
    return State(line.path, text, "data-unavailable") if text else None


def short(status: ClusterStatus) -> tuple[State, ...]:
    """Return the labels of the top-level files and folders that need attention, the least safe first."""
    found = sorted(
        (entry for entry in status.entries if entry.needs_attention),
        key=lambda entry: (_RANK[entry.health], natural_sort_key(entry.name)),
    )
    return tuple(map(state, found[:_SHORT_MAX]))


def state(entry: EntryStatus) -> State:
    """Return the health label of a top-level file or folder."""
    fewest, *more = sorted({entry.copies, *entry.other_copies})
    copies = f"{fewest} to {more[-1]} copies" if more else counted(fewest, "copy", "copies")
    text = _HEALTH_LABELS[entry.health].format(copies)
    if entry.is_folder and entry.health is Health.UNAVAILABLE:
        text = "not all can be opened"
    return State(entry.name, text, entry.health.value.replace(" ", "-"))

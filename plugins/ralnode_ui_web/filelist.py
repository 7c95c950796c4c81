"""The view model of a folder listing or search result: its rows, their order, and the split into pages.

It also labels top-level files and folders with their health. `files.py` and `pages.py` call it, and it does no IO.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final
from urllib.parse import urlencode

from ralnode.api import ClusterStatus, EntryStatus, Health
from ralnode.api.damaged import format_unreadable
from ralnode.api.tree_answers import DeletedLine, ListingLine
from ralnode_ui_web.bounds import QUERY_CHARS_MAX
from ralnode_ui_web.media import type_of
from ralnode_ui_web.text_format import address, counted, natural_sort_key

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
    """The full path in the pool."""
    name: str
    """The name that is shown. For a search result it is the path below the searched folder."""
    is_folder: bool
    size_bytes: int
    changed_unix_ms: int
    file_count: int = 0
    """The number of files in a folder."""
    state: State | None = None
    """The health label, or None if nothing needs attention."""

    @property
    def icon(self) -> str:
        kind = type_of(self.name).partition("/")[0]
        return "folder" if self.is_folder else kind if kind in ("image", "video", "audio") else "file"

    @property
    def picture(self) -> str:
        """The URL of the thumbnail, which changes whenever the file does. It is empty unless the file is a picture."""
        if self.is_folder or self.icon != "image":
            return ""
        return f"{address('small', self.path)}?{urlencode({'v': f'{self.changed_unix_ms}-{self.size_bytes}'})}"


_ORDERS: Final[Mapping[str, Callable[[Row], Any]]] = {
    "name": lambda row: (not row.is_folder, natural_sort_key(row.name)),
    "new": lambda row: (-row.changed_unix_ms, natural_sort_key(row.name)),
    "size": lambda row: (-row.size_bytes, natural_sort_key(row.name)),
}
ORDER_NAMES: Final = {"name": "By name", "new": "Latest first", "size": "Largest first"}


@dataclass(frozen=True, slots=True)
class Query:
    """The parameters in a folder's URL. They are untrusted input, which `of` limits or replaces with defaults."""

    path: str = ""
    text: str = ""
    order: str = "name"
    page: int = 1
    start: str = ""
    """The cursor into a folder that is too large to sort as a whole: the `next` of the previous part."""
    at: str = ""
    """The time at which the folder is shown, in the syntax that follows `@` in a path. Empty means now."""

    @staticmethod
    def of(path: str, params: Mapping[str, str]) -> Query:
        page, order = params.get("page", "1"), params.get("order", "")
        day, clock = params.get("at", "").strip(), params.get("clock", "").strip()
        return Query(
            path=path,
            text=params.get("q", "").strip()[:QUERY_CHARS_MAX],
            order=order if order in _ORDERS else "name",
            page=int(page) if page.isascii() and page.isdecimal() and len(page) <= 6 else 1,
            start=params.get("start", ""),
            at=(f"{day}T{clock}" if day and clock else day or clock)[:QUERY_CHARS_MAX],
        )

    def elsewhere(self, path: str) -> str:
        """Return the address of another folder at the same time."""
        return Query(path, order=self.order, at=self.at).href()

    def href(self, **changes: Any) -> str:
        """Return the URL of this query with some fields changed. Default values are left out."""
        query, usual = replace(self, **changes), Query()
        given = {"q": query.text, "order": query.order, "page": query.page, "start": query.start, "at": query.at}
        plain = {"q": usual.text, "order": usual.order, "page": usual.page, "start": usual.start, "at": usual.at}
        text = urlencode({name: value for name, value in given.items() if value != plain[name]}, errors="replace")
        return address("files", query.path) + (f"?{text}" if text else "")


@dataclass(frozen=True, slots=True)
class Page:
    """One page of a sorted listing. `first` is the number of its first row, counted from 1."""

    query: Query
    rows: Sequence[Row]
    first: int
    count: int
    """The number of rows on all pages together."""
    is_last: bool

    @property
    def is_gallery(self) -> bool:
        """Tell whether to show tiles: most rows are photos or videos, and at least one is a photo, since videos have no
        thumbnails.
        """
        icons = [row.icon for row in self.rows]
        return "image" in icons and icons.count("image") + icons.count("video") > len(icons) // 2


def page_of(rows: Iterable[Row], query: Query, page_size: int) -> Page:
    """Sort the rows and return the page that the query asks for, or the nearest page that exists."""
    found = sorted(rows, key=_ORDERS[query.order])
    page = min(max(1, query.page), max(1, -(-len(found) // page_size)))
    start = (page - 1) * page_size
    is_last = start + page_size >= len(found)
    return Page(replace(query, page=page), found[start : start + page_size], start + 1, len(found), is_last)


def is_listed(line: ListingLine | DeletedLine) -> bool:
    """Tell whether an entry is shown. The metadata files of macOS (`._*` and `.DS_Store`) are hidden."""
    name = line.path.rpartition("/")[2]
    is_folder = line.is_folder if isinstance(line, DeletedLine) else line.kind == "directory"
    return is_folder or not (name.startswith("._") or name == ".DS_Store")


def row_of(folder: str, line: ListingLine, top: EntryStatus | None) -> Row:
    """Make the row for an entry of a folder. `top` is the entry's status if it is at the top level of the pool."""
    return Row(
        path=f"{folder}/{line.path}".lstrip("/"),
        name=line.path,
        is_folder=line.kind == "directory",
        size_bytes=top.size_bytes if top else line.total_bytes or line.size_bytes,
        changed_unix_ms=line.mtime_unix_ms or (top.changed_unix_ms if top else 0),
        file_count=top.file_count if top else line.file_count or 0,
        state=state(top) if top and top.needs_attention else _damage(line),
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

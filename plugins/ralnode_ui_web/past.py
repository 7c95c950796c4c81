"""The listing of a folder as it was at an earlier time, which `files.py` shows, and the name of the time zone that goes
with it.
"""

from __future__ import annotations

import time
from dataclasses import dataclass, replace
from typing import Final

from ralnode.api import NodeApi, UsageError
from ralnode.api.finding import Search
from ralnode.api.tree_answers import ListingLine
from ralnode_ui_web.bounds import FOLDER_SORTED_MAX
from ralnode_ui_web.filelist import Query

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

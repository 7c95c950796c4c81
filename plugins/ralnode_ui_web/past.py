"""A folder as it was at a time: what its page shows. Changes nothing."""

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
"""The years 1 to 9999, less a day at each end for time zones."""


@dataclass(frozen=True, slots=True)
class PastFolder:
    path: str
    time_unix_ms: int
    lines: tuple[ListingLine, ...]
    """With paths from the folder on."""
    next: str


async def read_past(node: NodeApi, query: Query) -> PastFolder:
    """List or search the folder at the time of the query. Raises NotFoundError and UsageError."""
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
    """Name the time zone in which this machine reads times: now, or at a time."""
    try:
        return time.strftime("%Z", time.localtime(None if unix_ms is None else unix_ms // 1000))
    except (OverflowError, OSError, ValueError):
        return time.strftime("%Z")

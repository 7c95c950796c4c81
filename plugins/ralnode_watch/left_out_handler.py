"""This module answers the node's `left_out` command, which lists in pages the files of its watched folders that are not
in the pool. `ralnode watch left-out` and the web page call it.
"""

from __future__ import annotations

import heapq
import re
from dataclasses import dataclass
from operator import itemgetter
from typing import TYPE_CHECKING, Final

from ralnode.api.filenames import escape_path
from ralnode.api.left_out import FolderSummary, LeftOutFile, LeftOutPage
from ralnode.api.problems import WATCH_FAILED, WATCH_MISSING
from ralnode.engine.blockmap.block_rows import LINKED
from ralnode.internal.extension import NodeAccess
from ralnode_watch.model import Reason
from ralnode_watch.problems import problems_of

if TYPE_CHECKING:
    from ralnode_watch.folder import FolderWatcher

_PAGE_FILES_MAX: Final = 1000
_PAGE_CHARACTERS_MAX: Final = 100_000
"""The amount of text after which a page ends, so that a page of very long paths stays small enough for a peer."""


@dataclass(frozen=True, slots=True)
class LeftOutParams:
    """The parameters of the `left_out` command."""

    all: bool = False
    """If true, excluded and hidden files are listed too."""
    start: str = ""
    """The `next` value of the previous page, or empty for the first page."""
    limit: int = _PAGE_FILES_MAX

    def __post_init__(self) -> None:
        if not 1 <= self.limit <= _PAGE_FILES_MAX:
            raise ValueError(f"limit = {self.limit}: must be from 1 to {_PAGE_FILES_MAX:,}")
        if not re.fullmatch("(?:[0-9a-f]{2})*", self.start):
            raise ValueError("start must be the `next` of an earlier page")


async def left_out(node: NodeAccess, params: LeftOutParams) -> LeftOutPage:
    """Return a page in the order of the paths, so that changes between two pages skip nothing."""
    start = bytes.fromhex(params.start)
    found = (
        (path, each)
        for watcher in node.watchers
        for each in watcher.left_out()
        if (params.all or each.reason.is_problem or each.reason.is_withheld)
        and (path := watcher.folder.local(each.path)) >= start
    )
    folders = tuple(_summarize(node, watcher) for watcher in node.watchers)
    files, size = list[LeftOutFile](), 0
    for path, each in heapq.nsmallest(params.limit + 1, dict(found).items(), key=itemgetter(0)):
        if len(files) == params.limit or size > _PAGE_CHARACTERS_MAX:
            return LeftOutPage(folders, tuple(files), path.hex())
        files.append(LeftOutFile(escape_path(path), each.reason.value, each.detail, each.reason.is_problem))
        size += len(path) + len(each.detail)
    return LeftOutPage(folders, tuple(files))


def _summarize(node: NodeAccess, watcher: FolderWatcher) -> FolderSummary:
    phrases = [
        each.text if each.kind in (WATCH_MISSING, WATCH_FAILED) else each.summary for each in problems_of(watcher)
    ]
    # Only peers know whether a linked file has a copy. Asking them could outlast the caller's timeout.
    has_links = node.engine.table.count(LINKED) > 0
    state_without_problems = "scanned; `ralnode watch list` tells whether all is copied" if has_links else "up to date"
    return FolderSummary(
        path=escape_path(watcher.folder.local(b"")),
        to=watcher.folder.to,
        state="; ".join(phrases) or state_without_problems,
        is_up_to_date=not phrases,
        skipped_count=sum(
            count
            for reason, count in watcher.state().left_out.items()
            if not reason.is_problem and reason is not Reason.DELETED
        ),
    )

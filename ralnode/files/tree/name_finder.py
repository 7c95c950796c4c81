"""Searches and counts the files below a folder, now or at a past time, for `ralnode find` and `ralnode du`.

`NodeTree` delegates these read-only requests to `NameFinder`, and `ralnode.api.PoolTree` documents them. Each
transaction does a bounded amount of work, so a large folder is answered in pages that are linked by a cursor.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial

from ralnode.api import Instant, NotFoundError, RefusedError, UsageError
from ralnode.api.finding import FolderSize, FoundPage, Search, UsagePage
from ralnode.api.past import EXAMPLE_PATHS_MAX, Moment, PastState
from ralnode.api.paths import path_argument
from ralnode.api.tree_answers import ListingLine
from ralnode.blocks.reader import nothing_kept_error
from ralnode.dag import cid
from ralnode.engine.blockmap.content_set import HIDDEN
from ralnode.files.tree.access import NamespaceAccess
from ralnode.namespace.model import folder_quotas
from ralnode.namespace.model.folders import imported_folder_above
from ralnode.namespace.model.rows import NEVER, Kind, decode_facts
from ralnode.namespace.query import paged_walk, totals
from ralnode.namespace.query.moments import FollowedPast
from ralnode.namespace.query.paged_walk import Totals, Walk
from ralnode.namespace.query.patterns import Pattern
from ralnode.namespace.query.queries import DirEntry, ReadTransaction
from ralnode.namespace.query.views import NameRange, View, view_of
from ralnode.namespace.service.path_resolver import refuse_hidden_path
from ralnode.util.filenames import FORBIDDEN_IN_NAMES
from ralnode.util.folders import is_within


class NameFinder:
    """Implements `find`, `usage`, `folder_sizes`, `count_later`, `past_state` and `moments` of `PoolTree`."""

    def __init__(self, namespace: NamespaceAccess, now: Callable[[], Instant]) -> None:
        self._namespace = namespace
        self._now = now

    async def find(self, reference: str, search: Search, start: str = "", limit: int = 1000) -> FoundPage:
        top, time_ms = await self.locate(reference)
        time_ms, position = parse_cursor(top.path, time_ms, start)
        walk = Walk(top.path, position, search.depth)
        page = await self._namespace.read(
            lambda txn: find_page(view_of(txn, time_ms, top.path), top, time_ms, walk, search, limit)
        )
        if time_ms is None or start:
            return page
        return replace(page, past=await self.past_state(top.path, time_ms, max(limit, EXAMPLE_PATHS_MAX)))

    async def usage(self, reference: str, depth: int = 1, start: str = "") -> UsagePage:
        top, time_ms = await self.locate(reference)
        time_ms, position = parse_cursor(top.path, time_ms, start)

        def step(txn: ReadTransaction) -> UsagePage:
            found: Totals = {}
            following = ""
            if top.row is None or top.row.content.kind is Kind.FOLDER:
                view, walk = view_of(txn, time_ms, top.path), Walk(top.path, position)
                following, _ = paged_walk.count_step(view, walk, found, depth, paged_walk.STEP_NAMES_MAX)
            else:
                found[top.path] = (1, top.row.content.size_bytes)
            folders = tuple(FolderSize(path, *each) for path, each in found.items())
            trash = _trash_bytes(txn, top.path) if time_ms is None and not start else 0
            return UsagePage(top.path, time_ms, folders, trash, make_cursor(time_ms, following))

        page = await self._namespace.read(step)
        if time_ms is None or start:
            return page
        return replace(page, past=await self.past_state(top.path, time_ms))

    async def folder_sizes(self, paths: Sequence[str], time_ms: int | None = None) -> Mapping[str, FolderSize]:
        found: Totals = {}
        waiting = [Walk(path) for path in set(paths)]

        def step(txn: ReadTransaction) -> None:
            work_left = paged_walk.STEP_NAMES_MAX
            while waiting and work_left > 0:
                walk = waiting.pop()
                position, work = paged_walk.count_step(view_of(txn, time_ms, walk.top), walk, found, 0, work_left)
                waiting.extend([replace(walk, start=position)] if position else [])
                work_left -= work

        while waiting:
            await self._namespace.read(step)
        return {path: FolderSize(path, *each) for path, each in found.items()}

    async def count_later(self, path: str, time_ms: int) -> int:
        return await self._namespace.read(lambda txn: totals.later_count(txn.table, path, time_ms))

    async def past_state(self, path: str, time_ms: int, limit: int = EXAMPLE_PATHS_MAX) -> PastState:
        refuse_hidden_path(path)
        now_ms = self._now().unix_ms
        return await self._namespace.read(lambda txn: FollowedPast(txn.table, path, now_ms).describe(time_ms, limit))

    async def moments(self, path: str) -> Sequence[Moment]:
        refuse_hidden_path(path)
        now_ms = self._now().unix_ms
        return await self._namespace.read(lambda txn: FollowedPast(txn.table, path, now_ms).moments())

    async def locate(self, reference: str) -> tuple[DirEntry, int | None]:
        """Return the entry that `PATH` or `PATH@TIME` names, and the time if there is one. An existing path of that
        exact spelling takes precedence.
        """
        reader, typed = self._namespace.reader, reference.strip("/")
        path = await reader.resolve(typed)
        if FORBIDDEN_IN_NAMES.search(path) or path.startswith(HIDDEN):
            raise NotFoundError(f"no file or folder is called {reference[:200]!r} (`ralnode ls` shows all)")
        if dir_entry := await self._namespace.read(partial(ReadTransaction.stat, path=path)):
            return dir_entry, None
        if "@" not in typed:
            raise await self._missing(path)
        path, time_ms = await reader.split_time(typed)
        if dir_entry := await self._namespace.read(lambda txn: view_of(txn, time_ms, path).stat(path)):
            return dir_entry, time_ms
        past = await self.past_state(path, time_ms)
        if set(past.missing_paths) - {path}:  # All files of this folder are missing.
            return DirEntry(path, None), time_ms
        raise nothing_kept_error(past)

    async def _missing(self, path: str) -> NotFoundError | RefusedError:
        if above := await self._namespace.read(lambda txn: imported_folder_above(txn.table, path)):
            return RefusedError(
                f"{above[0]!r} came by its CID, so the names in it cannot be searched or counted. "
                f"List them with: ralnode ls {path_argument(path)}"
            )
        return await self._namespace.reader.not_found_error(path)


def parse_cursor(top: str, time_ms: int | None, start: str) -> tuple[int | None, str]:
    """Return the time and the position at which a page starts. Raise UsageError for an invalid cursor.

    The cursor carries the time of the first page, since a relative time such as `3h` means something else at each
    request.
    """
    if not start:
        return time_ms, ""
    time, _, position = start.partition(":")
    folder, slash, _ = position.rpartition("/")
    is_time = not time if time_ms is None else time.removeprefix("-").isdecimal() and len(time) < len(str(NEVER))
    is_position = (
        slash and is_within(folder, top) and not (position.startswith(HIDDEN) or FORBIDDEN_IN_NAMES.search(position))
    )
    if not (is_time and is_position):
        raise UsageError("start must be what the page before gave as next")
    return int(time) if time else None, position


def make_cursor(time_ms: int | None, position: str) -> str:
    """Return the cursor for the next page, or an empty string if there is no further position."""
    return f"{'' if time_ms is None else time_ms}:{position}" if position else ""


def _trash_bytes(txn: ReadTransaction, path: str) -> int:
    return folder_quotas.usage(txn.table, path).trash_bytes if path else txn.trash_bytes()


def find_page(view: View, top: DirEntry, time_ms: int | None, walk: Walk, search: Search, limit: int) -> FoundPage:
    """Take one step of a search at and below `top`."""
    pattern = Pattern(search.pattern, keeps_accents=True)  # scripts remove what `find` prints, so *ö* must not be *o*
    unopened: list[str] = []

    def note_unopened(name_range: NameRange) -> None:
        rows = view.folder_rows(name_range)
        unopened.extend(path for path, kind, _ in rows if kind == Kind.DAG and walk.is_read(path))

    if top.row is None or top.row.content.kind is Kind.FOLDER:
        found, position = paged_walk.find_step(view, walk, pattern, limit, note_unopened)
    else:
        found, position = [top] if pattern.matches(top.name) else [], ""
        unopened += [top.path] if top.is_folder else []
    lines = (replace(line_of(dir_entry), path=dir_entry.path) for dir_entry in found)
    entries = tuple(line for line in lines if _is_wanted(line, search))
    return FoundPage(top.path, time_ms, entries, tuple(unopened), make_cursor(time_ms, position))


def _is_wanted(line: ListingLine, search: Search) -> bool:
    if search.kind not in ("", line.kind) or (search.has_bounds and line.kind == "directory"):
        return False
    return (
        (search.larger_bytes is None or line.size_bytes > search.larger_bytes)
        and (search.smaller_bytes is None or line.size_bytes < search.smaller_bytes)
        and (search.newer_unix_ms is None or line.mtime_unix_ms > search.newer_unix_ms)
        and (search.older_unix_ms is None or line.mtime_unix_ms <= search.older_unix_ms)
    )


def line_of(dir_entry: DirEntry) -> ListingLine:
    """Convert an entry of the namespace into a line of a listing."""
    if dir_entry.row is None:
        return ListingLine(dir_entry.name, "", kind="directory")
    content, facts = dir_entry.row.content, decode_facts(dir_entry.row.facts)
    kind = "directory" if dir_entry.is_folder else "symlink" if content.kind is Kind.LINK else "file"
    root = cid.to_text(content.root) if content.root else ""
    mtime_ms = facts.mtime_ms or dir_entry.row.born
    return ListingLine(dir_entry.name, root, content.size_bytes, kind, facts.target, mtime_ms)

"""Defines `NodeTree`, the file tree behind all commands, the web page and the gateways.

It implements `ralnode.api.PoolTree`, which documents the methods. Lookups and changes of rows, such as put, copy, move
and delete, are implemented here; each change is one transaction of the namespace. The content of uploads is stored by
`StagingArea` (ingest/staging.py). Listings, history and policies are delegated to the other modules of this package.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping, Sequence
from contextlib import aclosing
from functools import partial
from typing import Final, NamedTuple

from ralnode.api import (
    ANY,
    NO_FACTS,
    Condition,
    Facts,
    FolderPage,
    Instant,
    Item,
    NotEmptyError,
    NotFoundError,
    OccupiedError,
    RefusedError,
    Room,
    Root,
    Staged,
    UsageError,
    joined_etag,
)
from ralnode.api.errors import concerning
from ralnode.api.limits import MIB
from ralnode.api.paths import path_argument
from ralnode.api.tree_answers import MovedAnswer
from ralnode.blocks.reader import Reader
from ralnode.blocks.small_blocks import SmallBlocks
from ralnode.files.ingest.staging import StagingArea
from ralnode.files.tree.access import NamespaceAccess, check_not_hidden
from ralnode.files.tree.browser import Browser
from ralnode.files.tree.fact_updates import FactUpdate
from ralnode.files.tree.history import FinishErase, History
from ralnode.files.tree.item_cache import ItemCache
from ralnode.files.tree.item_rows import (
    check_condition,
    check_guard,
    checked_facts,
    complete_facts,
    item_at,
    item_of,
    list_items,
    require_item,
    summarize,
    version_of,
    version_rows,
)
from ralnode.files.tree.name_finder import NameFinder
from ralnode.files.tree.policies import PathPolicies
from ralnode.files.tree.replacement_guard import relocated
from ralnode.files.tree.small_files import OnFile, SmallFiles
from ralnode.files.tree.sorted_listings import SortedListings
from ralnode.files.tree.versions import FileVersions
from ralnode.files.write.free_room import FreeRoom
from ralnode.files.write.write_path import WritePath
from ralnode.namespace.model import folders
from ralnode.namespace.model.attributes import Write, facts_after
from ralnode.namespace.model.rows import Content, Kind, Row, decode_facts, split
from ralnode.namespace.model.table import Table
from ralnode.namespace.query import totals
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.renames.links import move_with_links
from ralnode.namespace.renames.rights import effect_of, grantees_in
from ralnode.namespace.write.batch import WriteBatch, check_movable
from ralnode.util.folders import is_within, joined
from ralnode.util.phrases import counted

_FOLDER: Final = Content(Kind.FOLDER)


class NodeTree:
    """One node's implementation of `ralnode.api.PoolTree`. The constructor binds the delegated methods directly to its
    parts.
    """

    def __init__(
        self,
        namespace: NamespaceAccess,
        staging: StagingArea,
        writes: WritePath,
        browser: Browser,
        policies: PathPolicies,
        now: Callable[[], Instant],
        finish_erase: FinishErase,
        small_blocks: SmallBlocks | None = None,
    ) -> None:
        self._namespace = namespace
        self._staging = staging
        self._writes = writes
        self._engine = writes.engine
        self._now = now
        self._items = ItemCache(namespace.db)
        self.small_files = SmallFiles(namespace, self._items, small_blocks) if small_blocks else None
        self.stage = staging.stage
        self.commit_staged = staging.put
        self.was_discarded = staging.was_discarded
        self.forget = staging.forget
        history = History(namespace, finish_erase)
        self._versions = FileVersions(namespace, writes)
        self.timeline = self._versions.timeline
        self.latest_two = self._versions.latest_two
        self.deletion = self._versions.deletion
        self.add_deletion = self._versions.add_deletion
        self.withdraw = self._versions.withdraw
        self.browse = browser.browse
        self.search = browser.search
        self.describe = browser.describe
        names = NameFinder(namespace, now)
        self.locate = names.locate
        self.find = names.find
        self.usage = names.usage
        self.folder_sizes = names.folder_sizes
        self.count_later = names.count_later
        self.past_state = names.past_state
        self.moments = names.moments
        self.damaged = namespace.damaged.page
        self.known_damage = namespace.damaged
        self.history = history.history
        self.trash = history.trash
        self.remove = history.remove
        self.erase_deleted = history.erase_deleted
        self.restore = history.restore
        self.empty_trash = history.empty_trash
        self.policy = policies.describe
        self.preview_policy = policies.preview
        self.set_policy = policies.set
        self.sorted_listing = SortedListings(namespace, names.folder_sizes).get

    # --- reads --------------------------------------------------------------------------------------------------------

    async def stat(self, path: str, version: str = "") -> Item:
        if version:
            found = next((item for item in await self.versions(path) if item.version == version), None)
        else:
            found = await self._present(path)
            if found is None:  # it may be in a folder that came by its CID
                await self._namespace.expander.expand_above(path, must_exist=True)
                found = await self._present(path)
        if found is None:
            raise NotFoundError(f"there is no file or folder {path[:200]!r}")
        return found

    async def _present(self, path: str) -> Item | None:
        """Return the current item at a path, or None."""
        known = self._items.current()
        found = known.get(path) or await self._namespace.read(partial(item_at, path=path))
        if found is not None:
            self._items.remember(known, found)
        return found

    def read_small(self, path: str, then: OnFile) -> None:
        """Read a small file on the short path (`ralnode.internal.entrances.small_reads.ReadsSmallFiles`)."""
        if self.small_files is None:
            asyncio.get_running_loop().call_soon(then, None)
        else:
            self.small_files.read(path, then)

    async def resolve(self, path: str) -> str:
        """Return the stored spelling of a path."""
        return path if path.isascii() else await self._namespace.reader.resolve(path)

    async def is_folder(self, path: str) -> bool:
        entry = self._engine.content_set.entries.get(path)
        if entry is not None and not self._namespace.db.gate.has_deferred:
            return entry.is_folder
        try:
            return (await self.stat(path)).is_folder
        except NotFoundError:
            return False

    async def list(self, folder: str, start: str = "", limit: int = 1000) -> Sequence[Item]:
        await self._open_folder(folder)
        return await self._namespace.read(partial(list_items, folder=folder, start=start, limit=limit))

    async def summarize(
        self, folder: str, start: str = "", limit: int = 1000, *, is_deep: bool = False
    ) -> Mapping[str, FolderPage]:
        await self._open_folder(folder)
        return await self._namespace.read(lambda txn: summarize(txn, folder, start, limit, is_deep=is_deep))

    async def _open_folder(self, folder: str) -> None:
        if not (await self.stat(folder)).is_folder:
            raise OccupiedError(f"{folder} is a file, no folder")
        await self._namespace.expander.expand_above(joined(folder, "-"))

    async def list_kept(self, folder: str, start: str = "", limit: int = 1000) -> Sequence[Item]:
        try:
            present = await self.list(folder, start, limit)
        except NotFoundError, OccupiedError:
            present = ()
        return await self._versions.with_deleted(present, folder, start, limit)

    async def versions(self, path: str) -> Sequence[Item]:
        rows = await self._namespace.read(partial(version_rows, path=path))
        if not rows:
            raise NotFoundError(f"there is no file {path[:200]!r}, and no old version of one")
        return [item_of(path, row) for row in rows.values()]

    async def open(self, file: Item, start: int = 0, end: int | None = None) -> AsyncGenerator[bytes]:
        end = file.size_bytes if end is None else min(end, file.size_bytes)
        pieces = _read_pieces(self._namespace.reader, file, start, end)
        first = await anext(pieces, b"")  # so that an error is raised before the caller has begun its response
        return _prepend(first, pieces)

    # --- uploads ------------------------------------------------------------------------------------------------------

    async def room(self) -> Room:
        """Return the size of the pool's files, and how much more content fits if old trash is evicted."""
        used_bytes = sum(entry.size_bytes for entry in self._engine.content_set.entries.values())
        return Room(used_bytes, (await self.path_rooms.in_pool("")).free_bytes)

    @property
    def path_rooms(self) -> FreeRoom:
        return FreeRoom(self._writes)

    async def put(self, path: str, parts: Sequence[Staged], facts: Facts = NO_FACTS, only_if: Condition = ANY) -> Item:
        await self._namespace.check_write(path)
        facts = complete_facts(self._now(), facts, parts[0].md5 if len(parts) == 1 else joined_etag(parts))
        new = _NewFile(path, facts, checked_facts(facts), only_if)
        try:
            return await self._staging.put(path, parts, new.write)
        except OccupiedError:
            # A folder that was added by its CID must be expanded before it takes files.
            if not await self._namespace.expander.expand_above(path):
                raise
            return await self._staging.put(path, parts, new.write)

    # --- changes that write only rows ---------------------------------------------------------------------------------

    async def set_facts(self, path: str, facts: Facts) -> Item:
        is_folder = (await self.stat(path)).is_folder
        return await self._apply(FactUpdate(path, is_folder, lambda _: facts, ANY, self._now(), skips_equal=True))

    async def update_facts(
        self, path: str, new_facts: Callable[[Item], Facts | None], only_if: Condition = ANY
    ) -> Item:
        is_folder = (await self.stat(path)).is_folder
        return await self._apply(FactUpdate(path, is_folder, new_facts, only_if, self._now()))

    async def _apply(self, update: FactUpdate) -> Item:
        result = await self._namespace.change(update.apply)
        if isinstance(result, Exception):
            raise result
        return result

    async def make_folder(self, path: str) -> Item:
        await self._namespace.prepare(path)
        data = checked_facts(complete_facts(self._now(), NO_FACTS))

        def work(batch: WriteBatch) -> Item:
            batch.checks.check_name(path)
            existing = item_at(ReadTransaction(batch.table), path)
            if existing is None:
                batch.put(path, _FOLDER, data)
            elif not existing.is_folder:
                raise OccupiedError(f"{path} is a file. Nothing was changed")
            elif folders.is_implied(row := batch.table.shown_at(path)):
                batch.put(path, _FOLDER, facts_after(Write.AMEND, data, Kind.FOLDER, row))
            return require_item(batch, path)

        return await self._namespace.change(work)

    async def mark_folder(self, path: str, *, is_marked: bool = True, facts: Facts = NO_FACTS) -> None:
        """Set or clear a folder's marker, which S3 shows as the key `folder/`."""
        await self._namespace.prepare(joined(path, "-"))
        await self._namespace.change(partial(WriteBatch.mark_folder, path=path, is_marked=is_marked, facts=facts))

    async def delete(self, path: str, only_if: Condition = ANY, *, with_content: bool = True) -> None:
        await self.stat(path)

        def work(batch: WriteBatch) -> None:
            check_condition(require_item(batch, path), path, only_if)
            check_guard(batch, path, only_if)
            row = batch.table.shown_at(path)
            if not with_content and (
                folders.has_content(batch.table, path) or (row is not None and row.content.kind is Kind.DAG)
            ):
                raise NotEmptyError(f"{path} is not empty. Nothing was changed")
            batch.delete(path)

        await self._namespace.remove(work)

    async def copy(
        self,
        source: Item,
        new: str,
        facts: Facts | None = None,
        only_if: Condition = ANY,
        *,
        is_deep: bool = True,
        replaces: bool = False,
    ) -> Item:
        await self._namespace.prepare(new)
        stated_facts = None
        if facts is not None:
            stated_facts = checked_facts(complete_facts(self._now(), facts, source.facts.etag))
        has_mode = facts is not None and facts.mode is not None

        def replacing_rows(txn: ReadTransaction) -> Iterable[tuple[str, Row]]:
            """Return the source's rows that may replace a file, each with its new path."""
            if source.is_folder:
                return relocated(txn, source.path, new) if replaces and is_deep else []
            if not txn.table.exists(new):
                return []
            row = version_rows(txn, source.path).get(source.version)
            return [(new, row)] if row else []

        def work(batch: WriteBatch) -> tuple[Item, Root | None]:
            """Return the copy, and its root if the copied version is not the source's current one."""
            _make_free(batch, new, only_if, is_folder=source.is_folder, replaces=replaces)
            old_root = None
            if source.is_folder:
                _copy_folder(batch, source.path, new, is_deep=is_deep)
            else:
                copied = _copy_file(batch, source, new, stated_facts, has_mode=has_mode)
                if batch.table.shown_at(source.path) != copied:
                    old_root = copied.content.root
            return require_item(batch, new), old_root

        async with self._writes.awaiting_copies(new):
            await self._namespace.replacements.check_copy(replacing_rows)
            item, old_root = await self._namespace.change(work)
        if old_root:
            await self._namespace.copies.confirm([old_root])
        return item

    async def move(self, old: str, new: str, only_if: Condition = ANY, *, replaces: bool = False) -> Item:
        source = await self.stat(old)
        await self._namespace.prepare(new)
        await self._namespace.replacements.check_move(old, new)

        def work(batch: WriteBatch) -> Item:
            check_guard(batch, old, only_if)
            _make_free(batch, new, only_if, is_folder=source.is_folder, replaces=replaces)
            batch.move(old, new, may_shorten=False, is_save=True)
            return require_item(batch, new)

        async with self._writes.awaiting_copies(new, moved_from=old):
            return await self._namespace.change(work)

    async def rename(
        self, old: str, new: str, *, replaces: bool = False, into_folder: bool = False, may_shorten_keep: bool = True
    ) -> MovedAnswer:
        old, new = await self.resolve_rename(old, new, into_folder=into_folder)

        def move(batch: WriteBatch) -> None:
            effect = effect_of(batch.table, grantees_in(batch.table), old, new)
            move_with_links(batch, effect, may_shorten=may_shorten_keep)

        return await self.commit_rename(old, new, move, replaces=replaces)

    async def resolve_rename(self, old: str, new: str, *, into_folder: bool) -> tuple[str, str]:
        """Return the stored path that `rename` would move, and the path that it would get."""
        old = await self._namespace.reader.resolve(old)
        if not old:
            raise UsageError("the pool itself cannot be moved; say which file or folder. Nothing was changed")
        check_not_hidden(old)
        await self._namespace.expander.expand_above(old, must_exist=True)
        wants_folder, new = new.endswith("/"), new.rstrip("/")
        if wants_folder and not await self.is_folder(old):  # a file must not take the name of a missing folder
            new, into_folder = joined(new, split(old)[1]), False
        is_respelled = new != old and await self._namespace.reader.resolve(new) == old
        new = await self._namespace.reader.resolve_new(new, replaces=not is_respelled)
        if into_folder and await self.is_folder(new):
            new = await self.resolve(joined(new, split(old)[1]))
        return old, new

    async def commit_rename(
        self, old: str, new: str, move: Callable[[WriteBatch], None], *, replaces: bool
    ) -> MovedAnswer:
        """Finish a rename of resolved paths. `move` moves the rows, and may change more in the same transaction."""
        await self._namespace.prepare(new)
        if replaces:
            await self._namespace.replacements.check_move(old, new)

        def work(batch: WriteBatch) -> MovedAnswer:
            check_rename(batch.table, old, new, replaces=replaces)
            tails = {"", *(path[len(top) :] for top in (old, new) for path in batch.policies.within(top))}
            before = _copies_at(batch, old, tails)
            counts = totals.counts_by_nearest(batch.table, (old + tail for tail in tails), needs_content=True)
            move(batch)
            after = _copies_at(batch, new, tails)
            fewer = [(counts[old + tail], before[tail], after[tail]) for tail in tails if after[tail] < before[tail]]
            return _moved_answer(old, new, [each for each in fewer if each[0]])

        async with self._writes.awaiting_copies(new, moved_from=old):
            return await self._namespace.change(work)


# --- within a transaction ---------------------------------------------------------------------------------------------


class _NewFile(NamedTuple):
    """The path, facts and precondition of a file that is about to be written."""

    path: str
    facts: Facts
    encoded_facts: bytes
    only_if: Condition

    def write(self, content: Content, batch: WriteBatch) -> Item:
        """Write the file's row and return its item. Raise BadNameError, ChangedError, OccupiedError or UsageError
        before changing anything.
        """
        path = self.path
        batch.checks.check_name(path)
        if self.only_if != ANY:
            check_condition(item_at(ReadTransaction(batch.table), path), path, self.only_if)
        facts, data = self.facts, self.encoded_facts
        if before := batch.table.shown_at(path):
            data = facts_after(Write.OVERWRITE, data, Kind.FILE, before, has_mode=facts.mode is not None)
        if facts.mode is not None or data != self.encoded_facts:
            facts = decode_facts(data)
        row = batch.put(path, content, data, is_separate=True)
        return Item(path, False, content.size_bytes, facts, content.root, version_of(row), written_ms=batch.clock)


def check_rename(table: Table, old: str, new: str, *, replaces: bool) -> None:
    """Raise RefusedError if the new path is taken or lies in the old one, and NotFoundError if the old one is missing."""
    if not replaces and table.exists(new):
        are_files = table.kind_at(old) is table.kind_at(new) is Kind.FILE  # folders would be merged
        with concerning("replaces" if are_files else ""):
            raise RefusedError(f"{new} is there already. Nothing was changed. To replace it: ralnode mv --replace")
    check_movable(table, old, new)


def _copies_at(batch: WriteBatch, path: str, tails: set[str]) -> dict[str, int]:
    """Return the wanted number of replicas at the path plus each of these suffixes."""
    policies, top = batch.policies, batch.table.shown_at(path)
    own = top.path if top else path  # conflict copies share the settings of their plain name
    inherited = policies.for_write(path, default_copies=0).copies
    return {tail: policies.at(own + tail, inherited).copies for tail in tails}


def _moved_answer(old: str, new: str, fewer: Sequence[tuple[int, int, int]]) -> MovedAnswer:
    """Describe a move, in which some files may get fewer replicas. Each tuple is (file count, replicas before, replicas
    after).
    """
    if not fewer:
        return MovedAnswer(old, new)
    count, had, has = sum(each[0] for each in fewer), max(each[1] for each in fewer), min(each[2] for each in fewer)
    loss = f"{counted(count, 'file now gets', 'files now get')} {counted(has, 'copy', 'copies')} instead of {had}"
    warning = f"{loss}. To keep {had}: ralnode set --copies {had} {path_argument(new)}"
    return MovedAnswer(old, new, warning, fewer_copies=loss)


def _make_free(batch: WriteBatch, path: str, only_if: Condition, *, is_folder: bool, replaces: bool) -> None:
    """Clear the target of a copy or move. A file replaces a file; anything else needs `replaces`."""
    batch.checks.check_name(path)
    existing = item_at(ReadTransaction(batch.table), path)
    check_condition(existing, path, only_if)
    check_guard(batch, path, only_if)
    if existing is not None and (existing.is_folder or is_folder):
        if not (replaces or existing.is_vacant):
            raise OccupiedError(f"{path} is there already. Nothing was changed")
        batch.delete(path)


def _copy_file(batch: WriteBatch, source: Item, new: str, stated_facts: bytes | None, *, has_mode: bool) -> Row:
    """Copy one version of a file, and return that version's row. Raise NotFoundError if it is no longer kept.

    `stated_facts` replace the version's own facts, and `has_mode` tells whether they include a mode.
    """
    row = version_rows(ReadTransaction(batch.table), source.path).get(source.version)
    if row is None:
        raise NotFoundError(f"this version of {source.path} is not kept any more. Nothing was changed")
    replaced = batch.table.shown_at(new)
    is_onto_itself = replaced == row
    facts = row.facts if stated_facts is None else stated_facts
    facts = facts_after(Write.AMEND, facts, Kind.FILE, row, has_mode=has_mode)
    if not is_onto_itself:
        write = Write.SAVE if replaced else Write.COPY
        facts = facts_after(write, facts, Kind.FILE, replaced, has_mode=has_mode)
    batch.put(new, row.content, facts, may_amend=is_onto_itself)
    return row


def _copy_folder(batch: WriteBatch, old: str, new: str, *, is_deep: bool) -> None:
    if is_within(new, old):
        raise RefusedError(f"{old} cannot be copied into itself. Nothing was changed")
    require_item(batch, old)
    top, below = batch.table.shown_at(old), batch.shown_below(old) if is_deep else []
    is_whole = top is not None and (is_deep or top.content.kind is Kind.FOLDER)
    batch.put(new, top.content if top is not None and is_whole else _FOLDER, _copied(top) if top is not None else b"")
    for path, row in below:
        batch.put(new + path[len(old) :], row.content, _copied(row))


def _copied(row: Row) -> bytes:
    return facts_after(Write.COPY, row.facts, row.content.kind, None)


# --- streams of content -----------------------------------------------------------------------------------------------


async def _read_pieces(reader: Reader, file: Item, start: int, end: int) -> AsyncGenerator[bytes]:
    """Yield a range of a file in pieces of at most 1 MiB. An empty range reads no block."""
    if start >= end:
        return
    async with aclosing(reader.content(file.cid, start, end - start, file.path)) as contents:
        async for content in contents:
            for at in range(0, len(content), MIB):
                yield content[at : at + MIB]


async def _prepend(first: bytes, pieces: AsyncGenerator[bytes]) -> AsyncGenerator[bytes]:
    async with aclosing(pieces):
        if first:
            yield first
        del first  # a paused download would hold it
        async for piece in pieces:
            yield piece

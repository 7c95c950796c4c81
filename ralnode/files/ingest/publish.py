"""Publishes stored content: turns the result of an add, an import or a pull into rows of the namespace, and commits
them.

The node calls `publish` with the `Added` that `Ingest` or a plugin has produced. An ordinary add is one atomic change.
An add with very many entries is spooled to disk (spooled_files.py) and published in parts.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import Final, NamedTuple, cast

from ralnode.api import Facts, RalnodeError, RefusedError, Root, StorageError
from ralnode.dag import cid as cids
from ralnode.dag.build import Built
from ralnode.dag.node import FsNode
from ralnode.dag.walk import Dag
from ralnode.files.ingest.model import Added, AddOptions
from ralnode.files.ingest.spooled_files import SpooledFiles, SpooledPart
from ralnode.files.write.commit import Dags, content_of
from ralnode.files.write.transaction import WriteTransaction
from ralnode.files.write.write_path import WritePath
from ralnode.localfs.model import DIRECTORY, FILE, SYMLINK, IngestedFile, Item, Stamp
from ralnode.localfs.xattrs import XATTR_BYTES_MAX, xattr_bytes
from ralnode.namespace.model.attributes import XATTR, Write, facts_after, with_folder_mode
from ralnode.namespace.model.rows import LARGE, Content, Kind, encode_facts, encode_mtime_facts
from ralnode.namespace.model.table import Table
from ralnode.namespace.renames.running_adds import follow_target
from ralnode.namespace.write.add_rules import AddOutcome, AddTarget, NewFile, add, is_single_file
from ralnode.namespace.write.added_folders import set_folder_facts
from ralnode.namespace.write.batch import WriteBatch
from ralnode.namespace.write.large_add import LargeAdd

_RECORDED_PAGES: Final = 16
"""The pages that are written to the file index at a time, which is about 5 MiB of entries."""

type _ContentsAt = Callable[[Sequence[AddTarget]], Iterable[tuple[str, Content]]]


class _PlannedAdd(NamedTuple):
    """An add with the rows that it will write. Unlike the add's own target, `target` lists the newcomers."""

    added: Added
    files: list[NewFile]
    target: AddTarget


def added_by_root(root: Root, dag: Dag, options: AddOptions, top: FsNode | None = None) -> Added:
    """Describe a file or folder that was stored by its CID. A folder becomes a single row with that root. `top` is the
    decoded root node, which may carry a date and a mode.
    """
    kind = DIRECTORY if dag.is_directory else FILE
    built = Built(root, dag.leaves.total_bytes + dag.interior_bytes, dag.content_bytes)
    target = replace(options, name=options.name or cids.to_text(root)).target
    stamp = Stamp(dag.content_bytes, top.mtime_ms * 1_000_000 if top else 0)
    item = Item((), kind, stamp, is_executable=bool(top and top.is_executable))
    return Added([IngestedFile(item, built, dag)], target)


def new_files(files: Sequence[IngestedFile]) -> list[NewFile]:
    """Describe the rows for these entries. A directory is among them only if it is empty, since the paths below it
    imply the others.
    """
    parents = {file.item.path[:-1] for file in files if file.item.path}
    filled = {parent[:depth] for parent in parents for depth in range(len(parent) + 1)}
    rows = []
    for file in files:
        item = file.item
        if file.built or file.unchanged or item.kind != DIRECTORY:
            rows.append(new_file(file, item.pool_path))
        elif item.path not in filled:
            rows.append(NewFile(item.pool_path, Content(Kind.FOLDER), encode_facts(item.facts, is_folder=True)))
    return rows


def new_file(ingested: IngestedFile, path: str) -> NewFile:
    """Describe the row for a stored item. Raise RefusedError for content that is inlined in its CID."""
    facts = _facts_of(ingested.item)
    if ingested.stored is not None:
        return NewFile(path, cast("Content", ingested.stored), facts)
    if ingested.unchanged is not None:
        return NewFile(path, cast("Content", ingested.unchanged), facts, is_known=True)
    if ingested.built is None or ingested.dag is None:
        if ingested.item.kind == SYMLINK:
            return NewFile(path, Content(Kind.LINK), facts)
        return NewFile(path, Content(Kind.FOLDER), with_folder_mode(b"", ingested.item.mode))
    dag, built = ingested.dag, ingested.built
    if not cids.is_hash(built.cid):
        raise RefusedError(
            f"{path or 'this file'} has no block of its own: its bytes stand in its CID (`ipfs add --inline`). Nothing was changed. "
            "Fetch it, and add it as a file"
        )
    return NewFile(path, content_of(built, dag), facts)


def _facts_of(item: Item) -> bytes:
    if item.mode in (None, 0o644) and not (item.is_executable or item.target or item.xattrs):
        return encode_mtime_facts(item.stamp.mtime_ns // 1_000_000)
    return encode_facts(_with_xattrs(item))


def _with_xattrs(item: Item) -> Facts:
    """Return the facts of an item, with its extended attributes as a mount stores them."""
    if not item.xattrs:
        return item.facts
    meta = {XATTR + name: value for name, value in item.xattrs.items()}
    if xattr_bytes(item.xattrs) > XATTR_BYTES_MAX:  # control/uploads.py has activated the feature
        meta[LARGE] = ""
    return replace(item.facts, meta=meta)


async def publish(
    writes: WritePath, adds: Sequence[Added], prepare: Callable[[Added], Awaitable[None]]
) -> list[AddOutcome]:
    """Commit adds that share one transaction, after calling `prepare` for each destination. The commit is atomic,
    except that a spooled add is committed in parts.

    Raise RefusedError if a name is taken by something else, and any error of `WriteTransaction.commit`.
    """
    first = adds[0]
    transaction = first.transaction or await writes.begin(first.target)
    spooled = None
    async with transaction:
        for added in adds:
            await prepare(added)
        if isinstance(first.files, SpooledFiles) and len(first.files) > 1:
            spooled = _SpooledPublisher(writes, first, first.files, transaction)
        else:
            plans = [await asyncio.to_thread(_plan, added) for added in adds]
    if spooled is not None:
        return [await spooled.publish()]

    def contents_at(targets: Sequence[AddTarget]) -> Iterator[tuple[str, Content]]:
        for target, plan in zip(targets, plans, strict=True):
            yield from _contents_at(target, plan.files)

    async with transaction.committing():
        commit = _FollowingCommit(
            writes, transaction, [(plan.target, not is_single_file(plan.files)) for plan in plans]
        )
        outcomes = await commit.run(_dags_of(adds), contents_at, partial(_write_rows, plans))
    for added, outcome in zip(adds, outcomes, strict=True):
        if added.previous_adds is not None:
            await asyncio.to_thread(added.previous_adds.record, [(added.files, outcome)], added.target)
    return outcomes


class _FollowingCommit:
    """The commits of a transaction, under the policy of the place that their files reach. `targets` has the target of
    each add, and whether that add is of a folder.
    """

    def __init__(
        self, writes: WritePath, transaction: WriteTransaction, targets: Sequence[tuple[AddTarget, bool]]
    ) -> None:
        self._namespace_db = writes.namespace_db
        self._transaction = transaction
        self._targets = targets

    async def run[T](self, dags: Dags, contents_at: _ContentsAt, change: Callable[[WriteBatch], T]) -> T:
        """Commit one part. `contents_at` yields its files with the paths that they have under the given targets."""
        transaction = self._transaction
        expected = [target for target, _ in self._targets]
        if expected[0].mark is not None:
            expected = await self._namespace_db.read(lambda names: self._follow(names.table))
            if expected[0].path != transaction.destination.path or expected[0].moved_folders:
                await transaction.move_to(expected[0])

        def work(batch: WriteBatch) -> tuple[list[AddTarget], T]:
            return self._follow(batch.table), change(batch)

        reached, result = await transaction.commit_part(dags, contents_at(expected), work)
        if reached != expected:
            await transaction.confirm_at(reached[0], contents_at(reached))
        return result

    def _follow(self, table: Table) -> list[AddTarget]:
        return [follow_target(table, target, is_folder=is_folder) for target, is_folder in self._targets]


def _plan(added: Added) -> _PlannedAdd:
    """Describe the rows of an add, and find its newcomers. This blocks."""
    target = added.target
    if added.previous_adds is not None:
        added.previous_adds.compare(added)
        target = replace(target, newcomers=added.previous_adds.newcomers(added.files))
    return _PlannedAdd(added, new_files(added.files), target)


def _dags_of(adds: Sequence[Added]) -> list[tuple[Root, Dag]]:
    files = chain.from_iterable(added.files for added in adds)
    return [(file.built.cid, file.dag) for file in files if file.built and file.dag]


def _contents_at(target: AddTarget, files: Iterable[NewFile]) -> Iterator[tuple[str, Content]]:
    """Yield the full path and the content of each file of an add."""
    for file in files:
        yield target.path_of(file.path), file.content


def _write_rows(plans: Sequence[_PlannedAdd], batch: WriteBatch) -> list[AddOutcome]:
    outcomes = []
    for plan in plans:
        files = _inherit_attributes(batch, plan.added, plan.files)
        outcomes.append(add(batch, files, plan.target))
    for plan, outcome in zip(plans, outcomes, strict=True):
        _set_folder_facts(batch, outcome, plan.added.files)
    return outcomes


class _SpooledPublisher:
    """Publishes a spooled add in several changes, one for each part. `LargeAdd` decides the names across the parts."""

    def __init__(self, writes: WritePath, added: Added, files: SpooledFiles, transaction: WriteTransaction) -> None:
        self._writes = writes
        self._added = added
        self._files = files
        self._transaction = transaction
        self._commit = _FollowingCommit(writes, transaction, [(added.target, True)])
        self._large_add = LargeAdd(added.target, has_files=files.sums.file_count > 0)
        self._published_count = 0

    async def publish(self) -> AddOutcome:
        files, namespace_db = self._files, self._writes.namespace_db
        try:
            async with self._transaction.committing():
                await self._check()
                for parts in files.stretches():
                    keeping = self._writes.committer.keeping(await asyncio.to_thread(files.sorted_keys, parts))
                    async with keeping:
                        for part in parts:
                            await self._write(part)
                await asyncio.to_thread(self._large_add.end_parts)
                while not await namespace_db.change(self._large_add.settle):
                    pass
                if self._added.target.mirrors:  # the removals follow the last part
                    await self._writes.pusher.push_names_to_second_machine()
        except RalnodeError as error:
            if self._published_count:
                done = f"{self._published_count:,} of {files.sums.file_count:,} files were added before that"
                error.args = (f"{error.without_outcome.rstrip('.')}. {done}",)
            raise
        return self._large_add.outcome

    async def _check(self) -> None:
        if await self._writes.namespace_db.read(self._large_add.needs_check):
            for page in (pages := self._files.pages):
                files = await asyncio.to_thread(new_files, await asyncio.to_thread(self._files.contents_of, page))
                check = partial(self._large_add.check, files=files, is_last=page is pages[-1])
                await self._writes.namespace_db.change(check)
        if self._added.previous_adds is not None:
            await asyncio.to_thread(self._added.previous_adds.compare, self._added)
            await asyncio.to_thread(self._added.previous_adds.forget_refilled)

    async def _write(self, part: SpooledPart) -> None:
        """Publish a part in one change. Apart from their DAGs, one of its pages is in memory at a time."""
        dags = await asyncio.to_thread(list, chain.from_iterable(map(self._files.dags_of, part.pages)))
        written = await self._commit.run(dags, partial(self._contents_of, part), partial(self._write_pages, part))
        outcomes = []
        for outcome, file_count in written:
            outcomes.append(outcome)
            self._published_count += file_count
        await self._record(part, outcomes)

    def _contents_of(self, part: SpooledPart, targets: Sequence[AddTarget]) -> Iterator[tuple[str, Content]]:
        for page in part.pages:
            yield from _contents_at(targets[0], new_files(self._files.contents_of(page)))

    def _write_pages(self, part: SpooledPart, batch: WriteBatch) -> list[tuple[AddOutcome, int]]:
        """Write the rows of a part. Return the outcome and the number of files for each page."""
        previous_adds, written = self._added.previous_adds, []
        for ingested in map(self._files.contents_of, part.pages):
            outcome = self._large_add.write(
                batch, new_files(ingested), previous_adds.newcomers(ingested) if previous_adds else {}
            )
            _set_folder_facts(batch, outcome, ingested)
            written.append((outcome, sum(each.item.kind != DIRECTORY for each in ingested)))
        return written

    async def _record(self, part: SpooledPart, outcomes: Sequence[AddOutcome]) -> None:
        """Record the files of a published part in the file index, and drop their checkpoints."""
        added, files = self._added, self._files
        if added.previous_adds is not None:
            for start in range(0, len(part.pages), _RECORDED_PAGES):
                some = slice(start, start + _RECORDED_PAGES)
                pages = zip(map(files.roots_of, part.pages[some]), outcomes[some], strict=True)
                is_last = part is files.parts[-1] and some.stop >= len(part.pages)
                await asyncio.to_thread(added.previous_adds.record, pages, added.target, is_last=is_last)
        if added.drop_checkpoints is not None:
            with suppress(StorageError):  # a leftover checkpoint is checked before it is used
                for page in part.pages:
                    await added.drop_checkpoints(
                        await asyncio.to_thread(files.roots_of, page, added.checkpoint_bytes_min)
                    )


def _inherit_attributes(batch: WriteBatch, added: Added, files: list[NewFile]) -> list[NewFile]:
    """Give a single uploaded file without a mode, as from the web page or a pipe, the attributes of the file that it
    replaces.
    """
    if len(added.files) != 1 or (item := added.files[0].item).kind != FILE or item.mode is not None:
        return files
    batch.checks.check_name(added.target.path)
    before = batch.table.shown_at(follow_target(batch.table, added.target, is_folder=False).path)
    if before is None or before.content.kind is not Kind.FILE:
        return files
    return [replace(file, facts=facts_after(Write.OVERWRITE, file.facts, file.content.kind, before)) for file in files]


def _set_folder_facts(batch: WriteBatch, outcome: AddOutcome, files: Sequence[IngestedFile]) -> None:
    for item in (file.item for file in files if file.item.kind == DIRECTORY and file.item.mode is not None):
        set_folder_facts(batch, outcome.path_of(item.pool_path), _with_xattrs(item))

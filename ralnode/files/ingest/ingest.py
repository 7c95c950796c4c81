"""Stores the content of an add: local files, or a tree that a client uploads. The control socket and watched folders
call `Ingest`.

An add is a pipeline of four steps:

1. part_sources.py divides the content into jobs, and skips what an earlier add has stored.
2. localfs/hashing.py hashes several jobs at once in threads; `in_order` keeps their order.
3. localfs/dag_assembly.py builds the DAG of each file.
4. A `WriteTransaction` stores the blocks, together with the checkpoints of resume.py.

The content in memory is bounded, whatever the size of the add. The result is an `Added` whose blocks are durable. Its
files have no names in the pool until the caller hands it to publish.py.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

from ralnode.api import LocalError, Root, Storage, StorageError, UsageError
from ralnode.api.limits import COPIES_MAX, KIB, NAME_BYTES_MAX
from ralnode.blocks.block_listing import all_held, all_keys
from ralnode.blocks.writer import await_all
from ralnode.dag.errors import MissingBlockError, PathError
from ralnode.dag.path import encode_name
from ralnode.dag.profile import V1_2025, Profile
from ralnode.files.ingest.local_measurer import LocalMeasurer
from ralnode.files.ingest.model import Added, AddOptions, Progress, Report, UploadEntry, UploadFile
from ralnode.files.ingest.part_sources import (
    Jobs,
    WorkSource,
    batched,
    in_order,
    linked_work,
    local_work,
    uploaded_work,
)
from ralnode.files.ingest.previous_adds import PreviousAdds
from ralnode.files.ingest.resume import Checkpoints
from ralnode.files.ingest.spooled_files import WHOLE_ENTRIES_MAX, SpooledFiles
from ralnode.files.write.sizes import Measure, WriteSize, constant_measure
from ralnode.files.write.spool import Spool
from ralnode.files.write.transaction import WriteOptions, WriteTransaction
from ralnode.files.write.write_path import WritePath
from ralnode.localfs.dag_assembly import CHECKPOINT_BYTES, AssemblerOutput, DagAssembler, LinkedRun
from ralnode.localfs.hashing import Hasher, changed_error
from ralnode.localfs.measurement import Measurement
from ralnode.localfs.model import FILE, IngestedFile, Item, Stamp
from ralnode.localfs.walk import ENTRY_BYTES, LEAF_BYTES, Totals, measure, stamp_of
from ralnode.namespace.model.add_target import AddTarget
from ralnode.namespace.model.rows import Content

T = TypeVar("T")

_THREADS: Final = 2
"""The number of worker threads. Hashing and reading release the GIL, and two threads keep a disk and a core busy."""
_JOBS_AHEAD: Final = 2
"""The most jobs that are started but not yet part of a DAG. Together with the blocks being written, they hold about 48
MiB of content.
"""
_CHECKPOINT_BYTES_MIN: Final = 16 * KIB
"""The smallest file that gets a checkpoint in a spooled add, or when it is added alone. For a smaller file, a
checkpoint costs as much as reading it again.
"""
_LINKS_AHEAD: Final = 32
"""The most concurrent calls of `Storage.link`. Each small file needs its own call, and the store commits waiting calls
together.
"""
_PREVIOUS_ADDS_SECONDS: Final = 30.0


def _silent(_progress: object) -> None:
    """Ignore a progress report."""


@dataclass(slots=True)
class _AddState:
    """The options, progress and results of one running add."""

    options: AddOptions
    totals: Totals
    checkpoints: Checkpoints
    report: Report
    progress: Progress
    reused_bytes: int = 0
    stored: list[AssemblerOutput] = field(default_factory=list)
    """The outputs that are durable, and whose checkpoints are not saved yet."""
    runs: list[LinkedRun] = field(default_factory=list)
    """The leaves that are hashed, but not yet linked in the store."""
    ingested: list[IngestedFile] | SpooledFiles = field(default_factory=list)
    failed: dict[Item, LocalError] = field(default_factory=dict)
    spool: Spool | None = None
    is_stale: bool = False
    """Whether a block that an interrupted add had stored has since been evicted."""

    async def parts(self) -> AsyncIterator[list[IngestedFile]]:
        """Yield the entries that have not failed, as many at a time as fit in memory."""
        if isinstance(self.ingested, SpooledFiles):
            for page in self.ingested.pages:
                yield await asyncio.to_thread(self.ingested.files_of, page)
        else:
            yield [file for file in self.ingested if file.item not in self.failed] if self.failed else self.ingested

    def count(self, output: AssemblerOutput, transaction: WriteTransaction) -> None:
        """Record output that has become durable, and report the progress. Blocks that may spill to peers get no
        checkpoint.
        """
        if self.options.link or not transaction.is_spilling:
            self.stored.append(output)
        self.reused_bytes += output.reused_bytes
        done, total, files = self.progress.bytes_done, self.totals.content_bytes, self.progress.files_done
        self.progress = Progress(done + output.content_bytes, total, files + output.file_count)
        self.report(self.progress)

    async def documents(self) -> Mapping[bytes, bytes | None]:
        """Return the checkpoint documents for the output that has become durable since the last call."""
        stored, self.stored = self.stored, []
        return await self.checkpoints.documents(stored)


class Ingest:
    """Runs the adds of one node. Several may run at once, each with its own bounded memory."""

    def __init__(
        self, writes: WritePath, make_previous_adds: Callable[[AddOptions], PreviousAdds] | None = None
    ) -> None:
        self._make_previous_adds = make_previous_adds
        self._last_previous_adds: tuple[AddOptions, float, PreviousAdds | None] | None = None
        self._writes = writes
        self._storage = writes.storage
        self._measurer = LocalMeasurer(writes.admission)
        self._threads = ThreadPoolExecutor(_THREADS, thread_name_prefix="ingest")

    def close(self) -> None:
        """Stop the worker threads. Call this after the last add has ended or was cancelled."""
        self._threads.shutdown(wait=False, cancel_futures=True)

    async def add_items(self, items: Sequence[Item], options: AddOptions, report: Report = _silent) -> Added:
        """Store scanned entries from this machine's disks, in any order, resuming an interrupted add of the same files.

        Raise LocalError if a file cannot be read or changes meanwhile, and StorageFullError if the add does not fit.
        """
        totals = await self._in_thread(partial(measure, items, options.profile))
        for reuse in (True, False):
            add = self._begin(options, totals, report)
            work = local_work(iter(items), options.profile, add.checkpoints if reuse else None)
            added = await self._run(add, self._jobs(add, work), partial(self._measure, add, items))
            if added is not None:
                return added
            # The resumed blocks were evicted, so read everything again.
            await add.checkpoints.forget([item for item in items if item.kind == FILE])
        raise LocalError(f"cannot add {options.name}: some of its blocks were deleted while it was added. Try again.")

    async def add_tree(
        self,
        name: str,
        entries: AsyncIterator[UploadEntry],
        announced: Totals,
        options: AddOptions,
        report: Report = _silent,
        *,
        spool_folder: Path | None = None,
        measurement: Measurement | None = None,
    ) -> Added:
        """Store the entries that a client uploads, depth first. A single file is one entry with an empty path.

        `announced` comes from `uploaded_totals`. If it counts many entries, they are kept in `spool_folder` instead of
        memory. A client that has hashed the content beforehand gives its `measurement`.

        With `options.link`, the entries name files on this machine. The client passes a descriptor of each, as proof
        that it may read the file.

        Raise UsageError for a bad entry, StorageFullError if the add does not fit, and LocalError if it cannot be read
        or resumed.
        """
        _check(options)
        spool = None
        if spool_folder is not None and announced.entry_count > WHOLE_ENTRIES_MAX:
            spool = await asyncio.to_thread(Spool, spool_folder)
        add = self._begin(replace(options, name=name), announced, report, spool)
        make = partial(linked_work, failed=add.failed) if options.link else uploaded_work
        try:
            jobs = self._jobs(add, make(entries, options.profile, add.checkpoints))
            added = await self._run(add, jobs, constant_measure(measurement))
        finally:
            self._last_previous_adds = None
        if added is None:
            async for files in add.parts():
                await add.checkpoints.published(files)
            raise LocalError(
                f"cannot add {name}: the part that was uploaded earlier is gone. Upload it again from the start."
            )
        return added

    async def resume_offsets(self, files: Sequence[UploadFile], options: AddOptions = AddOptions()) -> list[int]:  # noqa: B008
        """Return, for each file, how many bytes from its start the client need not send again."""
        items = [_item_of_upload(file) for file in files]
        previous_adds = self._cached_previous_adds(options)
        if previous_adds is not None:
            previous_adds.expect(items)
        checkpoints = Checkpoints(self._storage, options.profile, previous_adds, link=False, rereads=options.rereads)
        return [await checkpoints.here_bytes(item) for item in items]

    async def knows_folders(self, files: Sequence[UploadFile], options: AddOptions) -> bool:
        """Tell whether an earlier add may have finished any file in the folders of these files."""
        previous_adds = self._cached_previous_adds(options)
        if previous_adds is not None and await asyncio.to_thread(previous_adds.has_record):
            return True
        checkpoints = Checkpoints(self._storage, options.profile, link=False)
        for file in files:
            if await checkpoints.has_finished_beside(file.origin):
                return True
        return False

    async def release(
        self, files: Sequence[UploadFile], options: AddOptions, age_seconds: float = 0.0, copies_max: int = COPIES_MAX
    ) -> list[Root | None]:
        """Return the stored root of each file whose local original may be deleted, and None for any other file; see
        `PreviousAdds.release`.

        The copies that are older than the add, which began `age_seconds` ago, are read back first. No file needs
        more than `copies_max` of them.
        """
        previous_adds = self.previous_adds(options)
        if previous_adds is None:
            return [None] * len(files)
        items = [_item_of_upload(file) for file in files]
        add_began_at = time.monotonic() - age_seconds
        contents = await previous_adds.contents(items)
        target = await self._writes.destinations.follow(options.target, is_folder=any(item.path for item in items))
        stored = []
        for item, content in zip(items, contents, strict=True):
            if content is not None:
                stored.append((target.path_of(item.pool_path), content))
        sound_roots = await self._with_sound_copies(stored, target, add_began_at, copies_max)
        # The check may take long, so `release` makes sure that the files are still in the pool.
        are_still_stored = await previous_adds.release(items)
        roots: list[Root | None] = []
        for content, is_still_stored in zip(contents, are_still_stored, strict=True):
            if content is not None and is_still_stored and content.root in sound_roots:
                roots.append(content.root)
            else:
                roots.append(None)
        return roots

    async def _with_sound_copies(
        self, files: Sequence[tuple[str, Content]], target: AddTarget, since: float, copies_max: int
    ) -> set[Root]:
        """Return the contents of these added files that have as many sound copies as their paths want."""
        writes, wanted = self._writes, dict[Root, int]()
        destination = await writes.destinations.resolve(target)
        for content, copies in (await writes.destinations.copies_of(destination, files, only_sync=False)).items():
            source = writes.engine.content_set.get(content.root)
            # A file that got another name may want fewer copies than its path does.
            wanted[content.root] = min(copies, source.copies if source else copies, copies_max)
        return await writes.sound_copies.await_sound(wanted, since)

    def previous_adds(self, options: AddOptions) -> PreviousAdds | None:
        """Return the record of previous adds with the same origin and destination, or None. Only an explicit add with
        an origin has one.
        """
        if self._make_previous_adds and options.origin and options.is_explicit:
            return self._make_previous_adds(options)
        return None

    # --- one add, step by step --------------------------------------------------------------------------------------

    def _begin(self, options: AddOptions, totals: Totals, report: Report, spool: Spool | None = None) -> _AddState:
        is_large_or_single = spool is not None or totals.entry_count == 1
        bytes_min = _CHECKPOINT_BYTES_MIN if is_large_or_single and not options.link else 0
        checkpoints = Checkpoints(
            self._storage,
            options.profile,
            self._cached_previous_adds(options),
            link=options.link,
            bytes_min=bytes_min if options.checkpoints_small_files else CHECKPOINT_BYTES,
            rereads=options.rereads,
        )
        add = _AddState(options, totals, checkpoints, report, Progress(), spool=spool)
        if spool is not None:
            add.ingested = SpooledFiles(spool, add.failed)
        return add

    def _cached_previous_adds(self, options: AddOptions) -> PreviousAdds | None:
        """Return the record of previous adds if unchanged files may be skipped. Cache it briefly, since a client asks
        about the files of one folder in many requests of 256.
        """
        # An add by reference must restore any links that are missing.
        if options.rereads or options.link or not options.is_explicit:
            return None
        options = replace(options, mark=None)
        last, now = self._last_previous_adds, time.monotonic()
        if last is None or last[0] != options or now > last[1] + _PREVIOUS_ADDS_SECONDS:
            last = self._last_previous_adds = options, now, self.previous_adds(options)
        return last[2]

    async def _run(self, add: _AddState, jobs: Jobs, measure_source: Measure | None) -> Added | None:
        """Store an add in a transaction. Return None if a block from an interrupted add turns out to be gone."""
        is_linked, is_laptop = add.options.link, bool(self._writes.engine.me.laptop)
        if is_linked and is_laptop:
            raise UsageError(
                "a laptop cannot add by reference, since it takes the file along. Leave --link out. Nothing was stored."
            )
        size = replace(upper_bound(add.totals, is_linked=is_linked), measure=measure_source)
        options = WriteOptions(
            reserves=True,
            is_resumable=True,
            can_link=not (is_linked or is_laptop),
            has_original=is_linked or add.options.is_watched,
            documents=add.documents,
            alongside=partial(self._link, add),
            spool=add.spool,
        )
        async with await self._writes.begin(add.options.target, size, options) as transaction:
            await self._store(add, jobs, transaction)
        async with transaction:  # the last checkpoints are saved by now
            added = await self._finish(add, transaction)
        if added is None:
            await transaction.abort()
        return added

    async def _measure(self, add: _AddState, items: Sequence[Item]) -> Measurement:
        options = add.options
        copies = (await self._writes.destinations.resolve(options.target)).policy.copies
        return await self._measurer.measure(items, options.profile, copies, partial(self._jobs, add))

    def _jobs(self, add: _AddState, source: WorkSource) -> Jobs:
        options = add.options
        hasher = Hasher(options.profile, link=options.link, failed=add.failed if options.skips_failed else None)
        return batched(source, options.profile, lambda work: self._in_thread(partial(hasher.run, work)))

    async def _store(self, add: _AddState, jobs: Jobs, transaction: WriteTransaction) -> None:
        assembly = DagAssembler(add.options.profile)
        async with aclosing(in_order(jobs, _JOBS_AHEAD)) as parts:
            async for each in parts:
                work = partial(assembly.take, each)
                await self._write(add, transaction, work() if assembly.is_quick(each) else await self._in_thread(work))

    async def _write(self, add: _AddState, transaction: WriteTransaction, output: AssemblerOutput) -> None:
        """Move the blocks out of `output`, so that they take no memory once the store has written them."""
        await self._remember(add, output)
        blocks, output.blocks = output.blocks, []
        add.runs += output.runs
        await transaction.put(blocks, then=partial(add.count, output, transaction), file_ends=output.file_ends)
        if output.runs and output.checkpoints:  # 64 MiB of content, and hardly a block that would fill a group
            await transaction.flush(waits=False)

    async def _remember(self, add: _AddState, output: AssemblerOutput) -> None:
        """Append the finished entries of `output` to the add. Leave in `output` only those that still need a
        checkpoint.
        """
        files = [
            file if file.built is None or file.dag else await self._with_dag(add, file) for file in output.ingested
        ]
        output.ingested = [file for file in output.ingested if add.checkpoints.gets_checkpoint(file.item)]
        if isinstance(add.ingested, list):
            add.ingested += files
        elif files:
            await self._in_thread(partial(add.ingested.extend, files))

    async def _with_dag(self, add: _AddState, ingested: IngestedFile) -> IngestedFile:
        """Add the block list to a file that an interrupted add has finished. Mark the add as stale if the list cannot
        be read or does not match.
        """
        assert ingested.built is not None
        with suppress(MissingBlockError):
            ingested = replace(ingested, dag=await self._writes.index.walk(ingested.built.cid))
        add.is_stale |= ingested.dag is None or ingested.dag.content_bytes != ingested.item.stamp.size_bytes
        return ingested

    async def _link(self, add: _AddState) -> None:
        runs, add.runs = add.runs, []
        add.failed.update(await _link_runs(self._storage, runs))
        if add.failed and not add.options.skips_failed:
            raise next(iter(add.failed.values()))

    async def _finish(self, add: _AddState, transaction: WriteTransaction) -> Added | None:
        """Return the result of a stored add, or None if a block from an interrupted add is gone."""
        options, ingested = add.options, add.ingested
        if isinstance(ingested, SpooledFiles):
            await self._in_thread(partial(ingested.extend, [], is_last=True))
            if add.failed:
                await self._in_thread(ingested.recount)
        if add.is_stale or not await self._is_held(add, transaction):
            return None
        added = Added(ingested, options.target, add.reused_bytes, options.link, transaction, add.failed)
        if isinstance(ingested, SpooledFiles):
            return replace(
                added, drop_checkpoints=add.checkpoints.published, checkpoint_bytes_min=add.checkpoints.bytes_min
            )
        (files,) = [each async for each in add.parts()]
        await add.checkpoints.published(files)
        return replace(added, files=files)

    async def _is_held(self, add: _AddState, transaction: WriteTransaction) -> bool:
        """Tell whether all blocks of the add are still in the store. Blocks that have spilled to peers are checked by
        the commit instead.
        """
        has_left = transaction.is_spilling and not add.options.link  # the commit checks that peers have what has left
        if add.spool is not None and not add.reused_bytes and not has_left:  # all was staged by this add
            return True
        async for files in add.parts():
            dags = [file.dag for file in files if file.dag is not None]
            if has_left:
                await add.checkpoints.forget([file.item for file in files if file.dag is not None])
            elif not await all_held(self._storage, await asyncio.to_thread(all_keys, dags)):
                return False
        return True

    async def _in_thread(self, work: Callable[[], T]) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._threads, work)


def upper_bound(totals: Totals, *, is_linked: bool) -> WriteSize:
    """Return the most space that an add with these totals can take."""
    stored_bytes = totals.linked_bytes if is_linked else max(0, totals.stored_bytes - totals.here_bytes)
    return WriteSize(totals.content_bytes, stored_bytes, is_linked=is_linked, name_count=totals.entry_count)


def uploaded_totals(content_bytes: int, entry_count: int, profile: Profile = V1_2025, here_bytes: int = 0) -> Totals:
    """Estimate the totals of an upload from the size of its files and the number of its entries. `here_bytes` is the
    sum from `resume_offsets`.
    """
    stored = profile.stored_bytes(content_bytes) + entry_count * (ENTRY_BYTES + profile.stored_bytes(0))
    linked = entry_count * (ENTRY_BYTES + LEAF_BYTES) + LEAF_BYTES * (content_bytes // profile.chunk_bytes)
    return Totals(content_bytes, stored, linked, here_bytes, entry_count)


async def _link_runs(storage: Storage, runs: Sequence[LinkedRun]) -> dict[Item, LocalError]:
    """Link leaves into their files, and return the files that have changed since they were hashed."""
    waiting = iter(runs)

    async def work() -> None:
        for run in waiting:
            try:
                await storage.link(Path(os.fsdecode(run.item.local_path)), run.slices)
            except StorageError:
                if await asyncio.to_thread(_is_unchanged, run.item):
                    raise

    if not runs:
        return {}
    await await_all(*(work() for _ in range(min(_LINKS_AHEAD, len(runs)))))
    return await asyncio.to_thread(
        lambda: {run.item: changed_error(run.item) for run in runs if not _is_unchanged(run.item)}
    )


def _is_unchanged(item: Item) -> bool:
    try:
        return stamp_of(Path(os.fsdecode(item.local_path)).stat()) == item.stamp
    except OSError:
        return False


def _item_of_upload(file: UploadFile) -> Item:
    """Convert a file that a client asks about into an item. Raise UsageError if its path cannot be encoded; whether the
    pool accepts the name is checked when the file arrives.
    """
    try:
        path, _ = encode_name(file.path), encode_name(file.origin)
    except PathError as error:
        raise UsageError(f"cannot add {file.path[:200]!r}: {error}") from error
    stamp = Stamp(file.size_bytes, file.mtime_ns, file.inode, file.ctime_ns)
    return Item(tuple(path.split(b"/")) if path else (), FILE, stamp, file.origin, lineage=file.lineage)


def _check(options: AddOptions) -> None:
    if options.link and not options.profile.raw_leaves:
        raise UsageError(
            f"cannot add by reference with profile {options.profile.name}: its blocks wrap the content, so they do not "
            "lie in the file as they are. Leave --link out, or choose a profile with raw leaves. Nothing was stored."
        )
    if options.copies is not None and not 1 <= options.copies <= COPIES_MAX:
        raise UsageError(
            f"cannot add with {options.copies} copies: from 1 to {COPIES_MAX} copies can be kept. Nothing was stored."
        )
    try:
        name_bytes = len(options.name.encode())
    except UnicodeEncodeError:
        raise UsageError(
            f"{options.name!r} cannot be the name of a file or folder: it is no text. Nothing was stored."
        ) from None
    if name_bytes > NAME_BYTES_MAX:
        raise UsageError(f"the name of a file or folder has at most {NAME_BYTES_MAX} bytes. Nothing was stored.")

"""Serves the routes of the control socket that add content. `POST /v1/add` takes the content, and answers with its
progress and result as NDJSON. `/v1/add-offsets` tells a client where to resume.

With `/v1/add-room` and `/v1/add-blocks`, a client measures its source first if the node is short of room. The routes
of extensions that add content use `AddQuery`, `resolve_options` and `stream_add` too.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

import msgspec

from ralnode.api import RalnodeError, RefusedError, UsageError
from ralnode.api.limits import BLOCK_BYTES_MAX, COPIES_MAX, PRIORITY_MAX
from ralnode.control.access import ControlAccess
from ralnode.control.entries import Take, UploadStream
from ralnode.control.streams import NDJSON, Answer, log_as_refusal
from ralnode.core.config.parsing import parse_query
from ralnode.dag import cid
from ralnode.dag.errors import DagError
from ralnode.dag.profile import V1_2025, choose
from ralnode.encoding import fields
from ralnode.engine.cluster.features import LARGE_FACTS
from ralnode.files.ingest import Added, AddOptions, Progress, UploadEntry, UploadFile
from ralnode.files.ingest.ingest import uploaded_totals, upper_bound
from ralnode.files.ingest.model import Report
from ralnode.files.write.sizes import car_bound
from ralnode.internal.extension import NodeAccess
from ralnode.internal.posix_facts import LARGE_XATTR_BYTES_MAX, xattr_room
from ralnode.internal.possible_copies import possible_copies
from ralnode.localfs.measurement import MEASURED_BLOCKS_MAX, Measurement
from ralnode.localfs.model import DIRECTORY
from ralnode.localfs.walk import brief_reason
from ralnode.localfs.xattrs import XATTR_BYTES_MAX, xattr_bytes
from ralnode.namespace.renames.heard_moves import mark_now
from ralnode.namespace.write.add_rules import AddOutcome, origin_prefix
from ralnode.protocol.adds import AddedAnswer, AddProgress, RenamedFile, SkippedFile
from ralnode.protocol.jsonable import to_jsonable
from ralnode.protocol.wire import error_table
from ralnode.util.filenames import FORBIDDEN_IN_NAMES

PROGRESS_SECONDS: Final = 0.2
"""The interval between two lines of progress."""

OFFSETS_BYTES_MAX: Final = 4 << 20
"""The size limit of a JSON request body, enough for 256 files with escaped paths of 4 KiB."""

OFFSETS_FILES_MAX: Final = 1024

_LARGE_XATTRS: Final = "storing large extended attributes"


@dataclass(frozen=True, slots=True)
class AddQuery:
    """The query parameters that all routes for adding share."""

    name: str = ""
    copies: int | None = None
    priority: int | None = None
    profile: str = V1_2025.name
    chunk_size: str | None = None
    max_links: int | None = None
    raw_leaves: bool | None = None
    content_bytes: int = 0
    here_bytes: int = 0
    """The part of `content_bytes` that the node has from an interrupted upload."""
    entry_count: int = 0
    link: bool = False
    """Whether the files are linked instead of copied. The client lends every file, to prove that it may read it."""
    places: tuple[str, ...] = ()
    """The IPFS gateways or nodes from which to pull `cid`; see `NodeApi.pull`."""
    cid: str = ""
    insecure: bool = False
    """Whether a pull accepts any TLS certificate."""
    to: str = ""
    """The folder of the pool into which the content goes."""
    origin: str = ""
    """The source's path on the client's machine, by which a later add of the same source is recognised."""
    replace: bool = False
    mirror: bool = False
    keep_both: bool = False
    checksum: bool = False
    confirm: bool = False
    """Whether `add-offsets` reports which files are stored, as a client asks before it removes the originals."""
    is_car: bool = False
    """Whether the source is a CAR file, which `add-room` needs to know."""
    new_bytes: int | None = None
    changed_bytes: int = 0
    """This field and `new_bytes` are the `Measurement` of a client that has hashed its source."""
    mark: int | None = None
    """The mark from `renamed_path` at which the client's command began. By default the add begins with this request."""

    def __post_init__(self) -> None:
        if self.keep_both and (self.replace or self.mirror):
            raise ValueError("keep_both contradicts replace and mirror")
        if self.copies is not None and not 1 <= self.copies <= COPIES_MAX:
            raise ValueError(f"copies = {self.copies}: from 1 to {COPIES_MAX} copies can be kept")
        if self.priority is not None and abs(self.priority) > PRIORITY_MAX:
            raise ValueError(f"priority = {self.priority}: from -{PRIORITY_MAX} to {PRIORITY_MAX} are possible")
        if min(self.content_bytes, self.here_bytes, self.entry_count, self.new_bytes or 0, self.changed_bytes) < 0:
            raise ValueError("sizes must not be negative")
        if FORBIDDEN_IN_NAMES.search(self.name) or len(self.name.encode("utf-8", "replace")) > 1024:
            raise ValueError(f"name = {self.name[:80]!r}: must be printable and at most 1,024 bytes")

    @property
    def measurement(self) -> Measurement | None:
        return None if self.new_bytes is None else Measurement(self.new_bytes, self.changed_bytes)

    def options(self, machine: str = "") -> AddOptions:
        """Convert the query to ingest options. `machine` distinguishes equal paths on different hosts. Raise UsageError
        for invalid chunking parameters.
        """
        cut = {"chunk_size": self.chunk_size, "max_links": self.max_links, "raw_leaves": self.raw_leaves}
        try:
            profile = choose(self.profile, **cut)  # type: ignore[arg-type]
        except DagError as error:
            raise UsageError(str(error)) from error
        return AddOptions(
            self.name, profile, self.link, to=self.to, origin=f"{machine}{self.origin}" if self.origin else "",
            replaces=self.replace, mirrors=self.mirror, keeps_both=self.keep_both, rereads=self.checksum,
            is_explicit=True, skips_failed=True,
            requested_policy={name: value for name in ("copies", "priority") if (value := getattr(self, name)) is not None},
        )  # fmt: skip


class Uploads:
    """The handlers of the routes that add content. Content becomes durable first, and is published afterwards."""

    def __init__(self, node: ControlAccess, take: Take) -> None:
        self._node = node
        self._take = take

    async def add(self, query: Mapping[str, str], body: AsyncIterator[bytes], answer: Answer) -> None:
        """Ingest an upload that arrives as frames (see protocol/frames.py)."""
        params = parse_query(AddQuery, query, "add")
        options = await resolve_options(self._node, params)
        announced = uploaded_totals(params.content_bytes, params.entry_count, options.profile, params.here_bytes)
        name, stream = options.name or "upload", UploadStream(body, self._take)

        entries = self._admit_xattrs(stream.entries())
        if params.link:
            entries = self._refuse_own_files(entries)

        ingest, previous_adds = self._node.ingest, self._node.ingest.previous_adds(options)
        folder = self._node.data.path

        async def work(report: Report) -> list[Added]:
            added = await ingest.add_tree(
                name, entries, announced, options, report, spool_folder=folder, measurement=params.measurement
            )
            assert added.transaction is not None
            async with added.transaction:
                if added.failed and not (stream.accepts_partial and added.files):
                    raise next(iter(added.failed.values()))
                left_out = frozenset(stream.left_out).union(item.pool_path for item in added.failed)
                return [replace(added, target=replace(added.target, left_out=left_out), previous_adds=previous_adds)]

        await stream_add(self._node, answer, work)

    async def _admit_xattrs(self, entries: AsyncIterator[UploadEntry]) -> AsyncIterator[UploadEntry]:
        """Pass the entries on, and let the pool take large extended attributes once an entry has them. Raise UsageError
        if they are too large even then.
        """
        async for entry in entries:
            if entry.xattrs and xattr_bytes(entry.xattrs) > xattr_room(self._node):
                if xattr_bytes(entry.xattrs) > self._xattr_bytes_max():
                    raise UsageError(
                        f"the extended attributes of {entry.path[:200]!r} are too large. Nothing was added"
                    )
                await self._node.admin.require_feature(LARGE_FACTS, _LARGE_XATTRS)
            yield entry

    def _xattr_bytes_max(self) -> int:
        """Return the most room that this pool can give to the extended attributes of an entry."""
        try:
            self._node.admin.check_feature(LARGE_FACTS, _LARGE_XATTRS)
        except RefusedError:
            return XATTR_BYTES_MAX
        return LARGE_XATTR_BYTES_MAX

    async def _refuse_own_files(self, entries: AsyncIterator[UploadEntry]) -> AsyncIterator[UploadEntry]:
        """Pass the entries on, but raise UsageError for a file in the node's own data folder, which holds keys and
        changing segments.
        """
        async for entry in entries:
            if await asyncio.to_thread(_lies_in, entry.origin, self._node.data.path):
                raise UsageError(
                    f"{entry.origin} belongs to the node itself and cannot be added by reference. Nothing was added"
                )
            yield entry

    async def offsets(self, query: Mapping[str, str], body: AsyncIterator[bytes], answer: Answer) -> None:
        """Take `{"files": [[origin, size, mtime_ns], …]}`, and answer `{"offsets": […]}` with the bytes of each file
        that the node has already.

        A file can count as unchanged since an earlier add only if the request also has `"stamps": [[path, inode,
        ctime_ns, lineage], …]`. With `confirm`, the answer is `{"stored": [true, …], "roots": [CID, …]}`, once the copies
        from before the add have been read back. `"age_ms"` says how long ago the add began. Without `confirm`, the answer
        also has `"knows_folders"`, which is false if the node has no finished file from the folders of these files.
        """
        params = parse_query(AddQuery, query, "add-offsets")
        files, age_seconds = _files(await _read_body(body))
        ingest, options = self._node.ingest, await resolve_options(self._node, params)
        if params.confirm:
            is_pool_of_one = possible_copies(self._node, self._node.api.status()) == 1
            copies_max = 1 if is_pool_of_one and params.copies is None else COPIES_MAX
            roots = await ingest.release(files, options, age_seconds, copies_max)
            texts = [cid.to_text(root) if root else "" for root in roots]
            await answer.json({"stored": list(map(bool, roots)), "roots": texts})
            return
        offsets = await ingest.resume_offsets(files, options)
        knows_folders = any(offsets) or await ingest.knows_folders(files, options)
        await answer.json({"offsets": offsets, "knows_folders": knows_folders})

    async def room(self, query: Mapping[str, str], body: AsyncIterator[bytes], answer: Answer) -> None:
        """Answer `{"fits": true}` if the write with this query fits even if all of its content is new. Otherwise the
        client must measure its source first. `"xattr_bytes_max"` is the room for the extended attributes of one entry.
        Without `"takes_small_files"`, a command of the last release would send no SMALL_FILES frames.
        """
        params, writes = parse_query(AddQuery, query, "add-room"), self._node.writes
        await _read_body(body)
        options = await resolve_options(self._node, params)
        totals = uploaded_totals(params.content_bytes, params.entry_count, options.profile, params.here_bytes)
        size = car_bound(params.content_bytes) if params.is_car else upper_bound(totals, is_linked=params.link)
        fits = await writes.fits_unmeasured(await writes.destinations.resolve(options.target), size)
        await answer.json({"fits": fits, "takes_small_files": True, "xattr_bytes_max": self._xattr_bytes_max()})

    async def blocks(self, query: Mapping[str, str], body: AsyncIterator[bytes], answer: Answer) -> None:
        """Take `{"blocks": [[short key, size], …]}`, and answer `{"new_bytes": […]}` with the room that each would need."""
        params, writes = parse_query(AddQuery, query, "add-blocks"), self._node.writes
        keys, sizes = _blocks(await _read_body(body))
        destination = await writes.destinations.resolve((await resolve_options(self._node, params)).target)
        found = await writes.admission.measure_blocks(keys, sizes, destination.policy.copies)
        await answer.json({"new_bytes": found})


async def resolve_options(node: NodeAccess, params: AddQuery) -> AddOptions:
    """Convert a query to ingest options, with the destination path as the namespace resolves it. The add follows moves."""
    mark = params.mark
    if mark is None:
        mark = await node.namespace.read(lambda names: mark_now(names.table))
    options = replace(params.options(origin_prefix(node.engine.me)), mark=mark)
    return options.at(await node.namespace.reader.resolve_new(options.target.path, replaces=params.replace))


async def stream_add(node: NodeAccess, answer: Answer, work: Callable[[Report], Awaitable[list[Added]]]) -> None:
    """Run `work` and publish its adds. Stream the progress, then one line for each result or one with the error."""
    node.check_clock()  # fail now, not only after everything has been stored
    latest = Progress()

    def report(progress: Progress) -> None:
        nonlocal latest
        latest = progress

    await answer.begin(NDJSON)
    job = asyncio.ensure_future(work(report))
    try:
        reported: Progress | None = None
        while not job.done():
            if latest != reported:
                reported = latest
                progress = AddProgress(reported.bytes_done, reported.bytes_total, reported.files_done)
                await answer.line({"progress": to_jsonable(progress)})
            await asyncio.wait([job], timeout=PROGRESS_SECONDS)
        adds = job.result()
        for added, outcome in zip(adds, await node.publish_all(adds), strict=True):
            await answer.line({"result": to_jsonable(_answer_of(node, added, outcome))})
    except RalnodeError as error:
        log_as_refusal(error)
        await answer.line(error_table(error))
    except (OSError, ValueError, TypeError, LookupError, ArithmeticError) as error:
        fault = RalnodeError(f"this is a bug in ralnode ({type(error).__name__}: {error}); see the node's log")
        await answer.line(error_table(fault))
        raise
    finally:
        job.cancel()
        await asyncio.gather(job, return_exceptions=True)
    await answer.end()


def _answer_of(node: NodeAccess, added: Added, outcome: AddOutcome) -> AddedAnswer:
    assert added.transaction is not None
    top = added.files[0] if added.files else None
    is_folder = top is None or top.item.kind == DIRECTORY
    return AddedAnswer(
        path=outcome.path,
        size_bytes=added.size_bytes,
        file_count=added.sums.file_count,
        leaf_count=added.leaf_count,
        copies=added.transaction.destination.policy.copies,
        is_folder=is_folder,
        is_linked=added.is_linked,
        root=cid.to_text(top.built.cid) if top is not None and top.built and not top.item.path else "",
        new_count=outcome.new_count,
        changed_count=outcome.changed_count,
        same_count=outcome.same_count,
        missing_count=outcome.missing_count,
        removed_count=outcome.removed_count,
        reused_bytes=added.reused_bytes,
        machine_count=node.writes.copies.machine_count(),
        is_away=node.engine.is_away(),
        lacking_bytes=node.writes.room.overfill().excess_bytes,
        left_out=tuple(
            SkippedFile(item.pool_path, "failed", brief_reason(error, item.display_name))
            for item, error in added.failed.items()
        ),
        moved_aside=tuple(RenamedFile(*each) for each in outcome.moved_aside.items()),
        stored_as=tuple(RenamedFile(*each) for each in outcome.stored_as.items()),
        moved_folders=tuple(RenamedFile(*each) for each in sorted(outcome.moved_folders.items())),
    )


def _lies_in(path: str, folder: Path) -> bool:
    return Path(path).resolve().is_relative_to(folder.resolve())


async def _read_body(body: AsyncIterator[bytes]) -> bytes:
    """Read a request's whole body. Raise UsageError if it is longer than OFFSETS_BYTES_MAX."""
    data = bytearray()
    async for piece in body:
        data += piece
        if len(data) > OFFSETS_BYTES_MAX:
            raise UsageError(f"the request has more than {OFFSETS_BYTES_MAX} bytes")
    return bytes(data)


def _files(data: bytes) -> tuple[list[UploadFile], float]:
    """Parse the body of `/v1/add-offsets` into the files and the add's age in seconds. Raise UsageError if it is
    malformed.
    """
    try:
        table = json.loads(data)
        sources = msgspec.convert(table["files"], list[tuple[str, int, int]])
        stamps = msgspec.convert(table.get("stamps", []), list[tuple[str, int, int, int]])
        rows = zip(sources, stamps or [("", 0, 0, 0)] * len(sources), strict=True)
        files = [UploadFile(origin, size_bytes, mtime_ns, *stamp) for (origin, size_bytes, mtime_ns), stamp in rows]
        age_ms = fields.integer(table.get("age_ms", 0), "age_ms")
    except (ValueError, TypeError, KeyError, RecursionError) as error:
        raise UsageError(f"add-offsets: malformed: {error}") from error
    if len(files) > OFFSETS_FILES_MAX or any(file.size_bytes < 0 for file in files):
        raise UsageError(f"add-offsets: malformed, or more than {OFFSETS_FILES_MAX} files")
    return files, age_ms / 1000


def _blocks(data: bytes) -> tuple[list[int], list[int]]:
    """Parse the body of `/v1/add-blocks` into short keys and sizes. Raise UsageError if it is malformed."""
    try:
        pairs = msgspec.convert(json.loads(data)["blocks"], list[tuple[int, int]])
    except (ValueError, TypeError, KeyError, RecursionError) as error:
        raise UsageError(f"add-blocks: malformed: {error}") from error
    are_in_range = all(0 <= key < 1 << 64 and 0 <= size <= BLOCK_BYTES_MAX for key, size in pairs)
    if len(pairs) > MEASURED_BLOCKS_MAX or not are_in_range:
        raise UsageError(f"add-blocks: malformed, or more than {MEASURED_BLOCKS_MAX} blocks")
    return [key for key, _ in pairs], [size for _, size in pairs]

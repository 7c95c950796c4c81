"""Opens and reads the files and folders of the pool, by path, by path and time, or by CID.

`Reader` resolves a reference in the namespace or in a DAG, and returns a `ralnode.api.Reading` of a folder, a symbolic
link or a DAG node. Content comes from `BlockFinder`, verified and in order. Downloads, gateways and shared links all
read through this module.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import aclosing
from functools import partial
from itertools import batched
from typing import Final

from cachetools import LRUCache

from ralnode.api import Facts, Instant, Listed, NotFoundError, Reading, Root, Source, UnavailableError, UsageError
from ralnode.api.limits import KIB, MIB
from ralnode.api.past import PastState
from ralnode.api.paths import path_argument
from ralnode.blocks.fallbacks import FallbackVersions
from ralnode.blocks.file_batches import WALK_BYTES_MAX, FileBatches
from ralnode.blocks.finder import BlockFinder, WantedBlocks
from ralnode.blocks.read_ahead import ReadAhead
from ralnode.blocks.replica_counts import ReplicaCounter
from ralnode.blocks.withheld import refuse_withheld
from ralnode.core.config.parsing import suggest
from ralnode.dag import cid as cids
from ralnode.dag.drive import Get, drive, stream
from ralnode.dag.errors import DagError, MissingBlockError, PathError
from ralnode.dag.listing import list_directory
from ralnode.dag.node import open_node
from ralnode.dag.path import Resolved, resolve
from ralnode.dag.unixfs import Kind as NodeKind
from ralnode.engine.pool_view import PoolView
from ralnode.namespace.model.attributes import mode_of
from ralnode.namespace.model.encodings import HIDDEN
from ralnode.namespace.model.rows import Content, Kind, Row, decode_facts, decode_mtime, folders_above, split
from ralnode.namespace.query.moments import read_state
from ralnode.namespace.query.queries import DirEntry, ReadTransaction
from ralnode.namespace.renames.whereabouts import present_path_of
from ralnode.namespace.service.database import NamespaceDb
from ralnode.namespace.service.path_resolver import dag_path, resolve_in_dag, resolve_path
from ralnode.text.past_text import name_nearest
from ralnode.text.times import parse_time
from ralnode.util.filenames import escape_typed, unescape_name

_PAGE: Final = 1000
_NO_CONTENT: Final = Content(Kind.FOLDER)
_KINDS: Final = {NodeKind.DIRECTORY: "directory", NodeKind.SHARD: "directory", NodeKind.SYMLINK: "symlink"}
RECENT_FILE_BYTES_MAX: Final = 128 * KIB
RECENT_TOTAL_BYTES_MAX: Final = 8 * MIB
_RECENT_OVERHEAD_BYTES: Final = 256
_LINKED_BYTES_MIN: Final = WALK_BYTES_MAX // 16
"""The least size that an entry of a DAG counts for in a batch, because its link may state a false size."""


class RecentFiles:
    """An LRU cache of small files, because asking the store or a peer costs more than sending such a file.

    A CID always means the same bytes, so no entry can become stale.
    """

    def __init__(self) -> None:
        self._contents: LRUCache[Root, bytes] = LRUCache(
            RECENT_TOTAL_BYTES_MAX, getsizeof=lambda content: len(content) + _RECENT_OVERHEAD_BYTES
        )

    def get(self, root: Root) -> bytes | None:
        return self._contents.get(root)

    def put(self, root: Root, verified: bytes) -> None:
        if len(verified) <= RECENT_FILE_BYTES_MAX:
            self._contents[root] = verified


class Reader:
    """Opens the file or folder that a reference names."""

    def __init__(
        self, finder: BlockFinder, engine: PoolView, namespace_db: NamespaceDb, clock: Callable[[], Instant]
    ) -> None:
        self._finder = finder
        self._engine = engine
        self._namespace_db = namespace_db
        self._clock = clock
        self.recent = RecentFiles()
        self._ahead = ReadAhead()
        self._running: dict[object, Root] = {}
        """The file of each read that has begun and not ended."""
        self.fallbacks = FallbackVersions(namespace_db, ReplicaCounter(engine, finder))

    def files_being_read(self) -> set[Root]:
        """Return the files that downloads are reading, also those that have paused."""
        return set(self._running.values())

    async def open(self, reference: str, *, is_admin: bool = False) -> Reading:
        """Open `NAME`, `NAME/path`, `NAME@TIME`, `CID` or `CID/path`. An existing path of that exact spelling takes
        precedence. Only an admin gets by its CID what only snapshots hold, or by its present name what a file had under another.

        Raise NotFoundError if nothing matches, UsageError for a malformed time, and UnavailableError if a block on the
        way cannot be fetched.
        """
        path = reference.strip("/") if reference != "/" else ""
        found = await self._named(await self.resolve(path))
        if found is None and "@" in path:
            found = await self._past(path, is_admin=is_admin)
        return found or await self._by_cid(reference, is_admin=is_admin)

    async def resolve(self, path: str, *, with_trash: bool = False) -> str:
        """Return the stored spelling of a path that a user has typed."""
        return await resolve_path(
            self._namespace_db, lambda keys: self._finder.get(WantedBlocks(None, keys)), path, with_trash=with_trash
        )

    async def resolve_new(self, path: str, *, replaces: bool) -> str:
        """Resolve a path that is to be written. Its last name keeps the typed spelling, unless the user has asked to
        replace a file.
        """
        folder, slash, name = path.rpartition("/")
        return await self.resolve(path) if replaces else await self.resolve(folder) + slash + escape_typed(name)

    async def _named(self, path: str) -> Reading | None:
        """Open a path in the namespace, or inside a folder that was added by its CID. Return None if neither
        applies, or if the path is hidden.
        """
        if path.startswith(HIDDEN):
            return None
        dir_entry = await self._namespace_db.read(lambda txn: txn.stat(path))
        if dir_entry is not None:
            return await self.opened(CurrentTree(self._namespace_db), dir_entry)
        for folder in reversed(folders_above(path)):
            above = await self._namespace_db.read(partial(ReadTransaction.stat, path=folder))
            if above is not None:
                if above.row is not None and above.row.content.kind is Kind.DAG:
                    return await self.dag(above.row.content.root, path[len(folder) + 1 :], path, searches_caches=True)
                break
        return None

    async def split_time(self, reference: str) -> tuple[str, int]:
        """Split `PATH@TIME` into the stored spelling of the path, and the time. Raise NotFoundError if it is no time."""
        path, _, when = reference.rpartition("@")
        time_ms = parse_time(when, self._clock().unix_ms)
        return await self.resolve(path.rstrip("/"), with_trash=True), time_ms

    async def _past(self, reference: str, *, is_admin: bool) -> Reading:
        """Open a reference with a time, such as `photos@yesterday` or `photos/a.jpg@2026-12-01`."""
        path, time_ms = await self.split_time(reference)
        if path.startswith(HIDDEN):
            raise await self.not_found_error(reference)
        now_ms = self._clock().unix_ms

        def read(txn: ReadTransaction) -> tuple[Sequence[Row], PastState]:
            source = txn.earlier_path(path, time_ms) if is_admin else ""
            return read_state(txn, path, time_ms, now_ms, source)

        return await self.open_past(*await self._namespace_db.read(read))

    async def open_past(self, rows: Sequence[Row], past: PastState) -> Reading:
        """Open an earlier state from its rows. `past` lists all that it lacks. Raise NotFoundError if it has nothing."""
        tree = PastTree(rows, past.missing_paths)
        is_kept_itself = bool(rows) and past.path not in past.missing_paths
        if not is_kept_itself and not tree.has_below(past.path):
            raise nothing_kept_error(past)
        found = await self.opened(tree, tree.stat(past.path))
        if isinstance(found, FolderReading):
            found.past = past.shortened()
        return found

    async def _by_cid(self, reference: str, *, is_admin: bool) -> Reading:
        text, _, rest = cids.from_address(reference).partition("/")
        try:
            root = cids.parse(text)
        except ValueError:
            raise await self.not_found_error(reference) from None
        try:
            return await self.dag(root, rest, reference, withholds=not is_admin)
        except UnavailableError as error:  # show the CID as it was typed, not as a block key
            raise UnavailableError(str(error).replace(cids.to_text(cids.to_key(root)), text)) from error

    async def not_found_error(self, reference: str) -> NotFoundError:
        """Return the error for a path that does not exist. It has the present path of what was moved away, or else
        suggests a similar name from the deepest folder that exists.
        """
        path = await self.resolve(reference.strip("/"))
        if present_path := await self._namespace_db.read(lambda txn: present_path_of(txn.table, path)):
            error = NotFoundError(f"no file or folder is called {reference[:200]!r}")
            error.present_path = present_path
            return error
        for missing in (*folders_above(path), path):
            if await self._namespace_db.read(partial(ReadTransaction.stat, path=missing)) is None:
                break
        folder, name = split(missing)
        dir_entry = await self._namespace_db.read(partial(ReadTransaction.page, folder=folder))
        near = suggest(name[:200], [each.name for each in dir_entry]) if dir_entry else ""
        return NotFoundError(f"no file or folder is called {reference[:200]!r}{near} (`ralnode ls` shows all)")

    async def opened(self, tree: CurrentTree | PastTree, dir_entry: DirEntry, block: bytes | None = None) -> Reading:
        """Open an entry that was found in `tree`. `block` is its verified raw root, if the caller has it."""
        if isinstance(dir_entry, MissingFile):
            raise UnavailableError("the version of that time is no longer kept")
        row = dir_entry.row
        if row is None or row.content.kind is Kind.FOLDER:
            return FolderReading(self, tree, dir_entry, FileBatches(self._get_files, WALK_BYTES_MAX))
        facts = decode_facts(row.facts)
        if row.content.kind is Kind.LINK:
            return LinkReading(dir_entry, facts)
        if block is None:
            found = await self.dag(row.content.root, "", dir_entry.path, file=dir_entry.path, searches_caches=True)
        else:
            found = DagReading(_raw_file(row.content.root, block), "", self._get_files, self._ahead, self._running)
        found.name, found.mode = dir_entry.name, facts.mode
        if row.facts:  # otherwise the DAG's own metadata applies
            found.mtime_ms, found.is_executable = facts.mtime_ms, facts.is_executable
        return found

    async def _get_files(self, roots: Sequence[Root]) -> list[bytes]:
        return await self._finder.get(WantedBlocks(None, roots, searches_caches=True))

    async def content(self, root: Root, start: int, size_bytes: int, path: str = "") -> AsyncGenerator[bytes]:
        """Read a range of a file whose root comes from the namespace. With its `path`, an UnavailableError names the last
        whole version.
        """
        if cids.codec_of(root) == cids.RAW:
            data = self.recent.get(root)
            if data is None:
                async with self.fallbacks.advising(path, root):
                    data = await self._finder.get_file(root, path)
                self.recent.put(root, data)
            yield data[start : start + size_bytes]
            return
        file = await self.dag(root, "", cids.to_text(root), file=path, searches_caches=True)
        async with aclosing(file.read(start, size_bytes)) as contents:
            async for content in contents:
                yield content

    async def dag(
        self,
        root: Root,
        rest: str,
        reference: str,
        *,
        file: str = "",
        searches_caches: bool = False,
        withholds: bool = False,
    ) -> DagReading:
        """Open the path `rest` in a DAG. `file` is the path of the file that has this root, if any.
        `searches_caches` is only for a root that comes from the namespace; `WantedBlocks` explains it. With
        `withholds`, the blocks that only snapshots hold count as absent.
        """
        source = self._source_of(root)

        async def get(keys: Sequence[bytes]) -> list[bytes]:
            if withholds:
                refuse_withheld(self._engine, keys)
            wanted = WantedBlocks(source, keys, path=file, searches_caches=searches_caches)
            async with self.fallbacks.advising(file, root):
                return await self._finder.get(wanted)

        try:
            path = dag_path(await resolve_in_dag(root, rest, get))
            found = await drive(resolve(root, path), get)
        except MissingBlockError as error:
            raise UnavailableError(f"{reference!r} cannot be opened now: {error}") from error
        except PathError as error:
            raise NotFoundError(f"{reference!r}: {error}") from error
        except DagError as error:
            raise NotFoundError(f"{reference!r} is not a file or folder that ralnode can read: {error}") from error
        name = path[-1].decode("utf-8", "surrogateescape") if path else cids.to_text(root)
        return DagReading(found, name, get, self._ahead, self._running)

    async def check_blocks(self, keys: Sequence[bytes]) -> None:
        """Read and verify some blocks in one request, never from memory. Raise UnavailableError if one cannot be read."""
        await self._finder.get(WantedBlocks(None, keys))

    def _source_of(self, root: Root) -> Source | None:
        """Return the pool's content with this root, whichever CID version it was added or requested with."""
        forms = (root, cids.to_key(root), cids.to_v0(cids.to_key(root)))
        sources = (self._engine.content_set.get(form) for form in forms if form)
        return next((source for source in sources if source is not None), None)


class CurrentTree:
    """Lists folders as they are now, a page at a time."""

    def __init__(self, namespace_db: NamespaceDb) -> None:
        self._namespace_db = namespace_db

    async def list(self, folder: str) -> AsyncIterator[Sequence[DirEntry]]:
        start = ""
        while True:
            page = await self._namespace_db.read(partial(ReadTransaction.page, folder=folder, start=start, limit=_PAGE))
            yield page
            if len(page) < _PAGE:
                return
            start = page[-1].name + ("0" if page[-1].is_folder else "\x01")  # "0" comes after "/"


class MissingFile(DirEntry):
    """A file of an earlier state whose version is no longer kept. It has no row, and cannot be opened."""

    @property
    def is_folder(self) -> bool:
        return False


class PastTree:
    """Lists folders as they were at some time, from the rows that were live then and the paths that are missing."""

    def __init__(self, rows: Sequence[Row], missing: Sequence[str]) -> None:
        self._rows = {row.path: row for row in rows}
        self._missing = set(missing)
        self._folders: dict[str, set[str]] = {}
        for path in (*self._rows, *missing):
            for above in (*folders_above(path)[::-1], ""):
                self._folders.setdefault(above, set()).add(path)
                path = above

    def stat(self, path: str) -> DirEntry:
        return DirEntry(path, self._rows.get(path))

    def has_below(self, path: str) -> bool:
        return path in self._folders

    async def list(self, folder: str) -> AsyncIterator[Sequence[DirEntry]]:
        for paths in batched(sorted(self._folders.get(folder, ())), _PAGE, strict=False):
            page = []
            for path in paths:
                if path in self._rows or self.has_below(path):
                    page.append(self.stat(path))
                if path in self._missing:  # After a conflict, a name can be kept and missing at once.
                    page.append(MissingFile(path, None))
            yield page


class FolderReading:
    """The `ralnode.api.Reading` of a folder in the namespace."""

    kind = "directory"
    cid = b""
    size_bytes = 0
    target = ""
    is_executable = False
    past: PastState | None = None
    """What the folder lacks, if it was opened at a time. `ralnode.api.past.past_of` reads it."""

    def __init__(self, reader: Reader, tree: CurrentTree | PastTree, dir_entry: DirEntry, batches: FileBatches) -> None:
        self.name = dir_entry.name
        self.mode = mode_of(dir_entry.row)
        self.mtime_ms = decode_mtime(dir_entry.row.facts) if dir_entry.row else 0
        self._reader = reader
        self._tree = tree
        self._path = dir_entry.path
        self._batches = batches

    def read(self, offset: int = 0, length: int | None = None) -> AsyncIterator[bytes]:
        raise UsageError(f"{self._path!r} is a folder, it has no bytes to read")

    async def entries(self) -> AsyncIterator[Listed]:
        async for page in self._tree.list(self._path):
            contents = [each.row.content if each.row else _NO_CONTENT for each in page]
            batches = self._batches.assign((content.root, content.size_bytes) for content in contents)
            for entry, content, batch in zip(page, contents, batches, strict=True):
                mtime_ms = decode_mtime(entry.row.facts) if entry.row else 0
                is_missing = isinstance(entry, MissingFile)
                found = (entry, batch)
                yield Listed(entry.name, content.root, content.size_bytes, entry.is_folder, mtime_ms, found, is_missing)

    async def child(self, listed: Listed) -> Reading:
        dir_entry, batch = listed.found
        found = await self._reader.opened(self._tree, dir_entry, await self._batches.block_of(listed.cid, batch))
        if isinstance(found, FolderReading):
            found._batches = self._batches.for_subfolder()
        return found


class LinkReading:
    """The `ralnode.api.Reading` of a symbolic link in the namespace."""

    kind = "symlink"
    cid = b""
    size_bytes = 0
    is_executable = False

    def __init__(self, dir_entry: DirEntry, facts: Facts) -> None:
        self.name = dir_entry.name
        self.target = unescape_name(facts.target).decode("utf-8", "surrogateescape")
        self.mtime_ms = facts.mtime_ms

    def read(self, offset: int = 0, length: int | None = None) -> AsyncIterator[bytes]:
        raise UsageError(f"{self.name!r} is a symbolic link, it has no bytes to read")

    def entries(self) -> AsyncIterator[Listed]:
        raise UsageError(f"{self.name!r} is a symbolic link, it has no entries")

    async def child(self, listed: Listed) -> Reading:
        raise UsageError(f"{self.name!r} is a symbolic link, it has no entries")


class DagReading:
    """The `ralnode.api.Reading` of a file, directory or link in a DAG."""

    def __init__(self, found: Resolved, name: str, get: Get, ahead: ReadAhead, running: dict[object, Root]) -> None:
        node = found.node
        self.name = name
        self.cid = found.cid
        self.kind = _KINDS.get(node.kind, "file")
        self.size_bytes = node.size_bytes if node.is_file else 0
        self.target = node.data.decode("utf-8", "surrogateescape") if node.kind == NodeKind.SYMLINK else ""
        self.mtime_ms = node.mtime_ms
        self.is_executable = node.is_executable
        self.mode: int | None = None
        self._found = found
        self._get = get
        self._ahead = ahead
        self._running = running
        self._batches = FileBatches(get, WALK_BYTES_MAX)

    async def read(self, offset: int = 0, length: int | None = None) -> AsyncGenerator[bytes]:
        """Yield a range of the file in order. Raise UsageError if this is not a file, or if the range is negative."""
        if self.kind != "file":
            raise UsageError(f"{self.name!r} is a {self.kind}, it has no bytes to read")
        if offset < 0 or (length is not None and length < 0):
            raise UsageError("offset and length must not be negative")
        stop = self.size_bytes if length is None else min(self.size_bytes, offset + length)
        if cids.codec_of(self.cid) == cids.RAW:
            if offset < stop:
                yield self._found.block[offset:stop]
            return
        this_read = object()
        self._running[this_read] = self.cid
        try:
            async with aclosing(self._ahead.read(self._found, offset, stop, self._get)) as contents:
                async for content in contents:
                    yield content
        except MissingBlockError as error:
            raise UnavailableError(f"the rest of {self.name!r} cannot be read: {error}") from error
        except DagError as error:
            raise NotFoundError(f"{self.name!r} is malformed: {error}") from error
        finally:
            del self._running[this_read]

    async def entries(self) -> AsyncIterator[Listed]:
        """Yield the directory's entries. Names that are not UTF-8 come with surrogate escapes. Raise UsageError if this
        is not a directory.
        """
        if self.kind != "directory":
            raise UsageError(f"{self.name!r} is a {self.kind}, it has no entries")
        try:
            async for page in stream(list_directory(self._found.node), self._get):
                batches = self._batches.assign((each.cid, max(each.tsize, _LINKED_BYTES_MIN)) for each in page.entries)
                for entry, batch in zip(page.entries, batches, strict=True):
                    yield Listed(entry.name.decode("utf-8", "surrogateescape"), entry.cid, entry.tsize, found=batch)
        except MissingBlockError as error:
            raise UnavailableError(f"{self.name!r} cannot be listed now: {error}") from error
        except DagError as error:
            raise NotFoundError(f"{self.name!r} is malformed: {error}") from error

    async def child(self, listed: Listed) -> DagReading:
        """Open an entry from `entries` without resolving its path again, which makes reading a whole tree cheaper."""
        name = listed.name
        block = await self._batches.block_of(listed.cid, listed.found)
        try:
            found = await drive(resolve(listed.cid, []), self._get) if block is None else _raw_file(listed.cid, block)
        except MissingBlockError as error:
            raise UnavailableError(f"{name!r} cannot be opened now: {error}") from error
        except DagError as error:
            raise NotFoundError(f"{name!r} is not a file or folder that ralnode can read: {error}") from error
        child = DagReading(found, name, self._get, self._ahead, self._running)
        if child.kind == "directory":
            child._batches = self._batches.for_subfolder()
        return child


def _raw_file(root: Root, block: bytes) -> Resolved:
    return Resolved(root, block, open_node(root, block))


def nothing_kept_error(past: PastState) -> NotFoundError:
    """Return the error for a path that has nothing to show at a time."""
    advice = f"See its versions: ralnode log {path_argument(past.path)}"
    return NotFoundError(". ".join([f"nothing is kept of {past.path!r} from that time", *name_nearest(past), advice]))

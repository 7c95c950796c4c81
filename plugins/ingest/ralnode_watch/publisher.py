"""This module stores a batch of a watched folder's files for the watch session. It ingests their blocks, commits their
rows as `Reconciler` decides, and then records them in the file index.

A crash between the commit and the index update is harmless: the file is read again, and the pool already has its
content.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from typing import Final

from ralnode.api import LocalError, RalnodeError, Root, StorageFullError, with_remark
from ralnode.api.limits import KIB, MIB
from ralnode.api.workers import Workers
from ralnode.blocks.block_listing import all_keys
from ralnode.dag.profile import V1_2025
from ralnode.files.ingest.file_index import FileIndex, IndexEntry, Presence, split_local
from ralnode.files.ingest.model import AddOptions
from ralnode.files.ingest.publish import new_file
from ralnode.files.write.commit import content_of
from ralnode.internal.extension import NodeAccess
from ralnode.internal.system.folder_list import WatchedFolder
from ralnode.localfs.dag_assembly import DagAssembler
from ralnode.localfs.file_identity import is_coarse
from ralnode.localfs.hashing import JOB_BYTES, FileChangedError, Hasher, Span
from ralnode.localfs.model import DIRECTORY, FILE, SYMLINK, IngestedFile, Item, Stamp
from ralnode.localfs.walk import ENTRY_BYTES, text_of
from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.rows import Content, Dot, Kind, folders_above, split
from ralnode.namespace.model.table import Table
from ralnode.namespace.query.published import live_row_with_content
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.renames.bookmarks import write_bookmark
from ralnode.namespace.write.add_rules import is_other_machine, origin_prefix
from ralnode.namespace.write.batch import WriteBatch
from ralnode.namespace.write.keep_both import has_content
from ralnode.upgrade.format1.seeds import Untouched
from ralnode.util.filenames import escape_name, unescape_path
from ralnode.util.folders import is_below
from ralnode_watch.files import FolderFiles
from ralnode_watch.model import DISPLACED, Candidate, LeftOut, Reason, SavedState
from ralnode_watch.privacy import WithheldError
from ralnode_watch.reconcile import LocalFile, Move, Reconciler
from ralnode_watch.scanner import digest_of
from ralnode_watch.target import Target, read_target

COPIED_BYTES_MAX: Final = 256 * KIB
"""The size up to which a file is copied at once if there is room. That costs less than a link now and a copy later."""
_SPARE_BYTES: Final = 8 * MIB


@dataclass(slots=True)
class Publisher:
    """The writer of one watched folder's files. `disk` is the thread for calls that may hang with that folder's disk.
    `untouched` knows the files that were published before the folder had a file index, and have not changed since.
    """

    folder: WatchedFolder
    files: FolderFiles
    saved: SavedState
    untouched: Untouched
    node: NodeAccess
    disk: Workers
    indexed_paths: set[bytes] = field(default_factory=set)
    """The paths whose index entries were written or dropped. The session empties this after each batch."""

    def target_in(self, names: ReadTransaction) -> Target:
        return read_target(names.table, self.folder, self.saved.top_names)

    async def save_state(self) -> None:
        """Write `saved` to the file index."""
        await self.disk.run(partial(self.node.file_index.update, self.folder.index_key, state=asdict(self.saved)))

    async def publish(self, batch: Sequence[Candidate]) -> list[LeftOut]:
        """Publish a batch, and return the entries that have failed, with the reasons."""
        await self._forget_reused_top_names(batch)
        groups = await self.node.namespace.read(partial(self._group, batch))
        return [
            each
            for (path, is_small), group in groups.items()
            for each in await self._store_what_fits(path, group, is_small=is_small)
        ]

    async def _forget_reused_top_names(self, batch: Sequence[Candidate]) -> None:
        """Let a top-level directory begin under its own name, if the one that had followed a move has left the disk."""
        saved, key = self.saved, self.folder.index_key
        tops = {escape_name(each.path.partition(b"/")[0]) for each in batch}
        followed = [top for top in tops if saved.top_names.get(top, top) != top and not saved.is_kept_apart(top)]
        if not followed:
            return
        entries = await self.disk.run(partial(self.node.file_index.with_paths, key, map(unescape_path, followed)))
        departed = [escape_name(each.path) for each in entries.values() if each.presence is not Presence.HERE]
        for top in departed:
            del saved.top_names[top]
        if departed:
            await self.node.namespace_db.change(self._write_bookmark)

    def _write_bookmark(self, batch: WriteBatch) -> None:
        """Give the bookmark the top-level directories that the saved state has now."""
        target = read_target(batch.table, self.folder, self.saved.top_names)
        write_bookmark(batch.table, self.folder.index_key, target.bookmark())

    def _group(self, batch: Sequence[Candidate], names: ReadTransaction) -> dict[tuple[str, bool], list[Candidate]]:
        """Sort files by the path whose policy they inherit, and by whether they are small. Small ones come first."""
        target = self.target_in(names)
        with_settings = Policies(names.table).within(target.to)
        groups: dict[tuple[str, bool], list[Candidate]] = {}
        for each in batch:
            nearest = target.to
            if with_settings:
                path = target.pool_path(each.path)
                nearest = next((at for at in (path, *reversed(folders_above(path))) if at in with_settings), nearest)
            groups.setdefault((nearest, each.item.stamp.size_bytes <= COPIED_BYTES_MAX), []).append(each)
        return dict(sorted(groups.items(), key=lambda group: not group[0][1]))

    async def _store_what_fits(self, path: str, group: Sequence[Candidate], *, is_small: bool) -> list[LeftOut]:
        """Publish a group or, if it does not fit, as many of its smallest files as do."""
        try:
            return await self._store(path, group, is_small=is_small)
        except RalnodeError as error:
            refusal = error
        failures: list[LeftOut] = []
        if isinstance(refusal, StorageFullError) and len(group) > 1:
            ordered = sorted(group, key=lambda each: each.item.stamp.size_bytes)
            failures = await self._store_what_fits(path, ordered[: len(group) // 2], is_small=is_small)
            group = ordered[len(group) // 2 :]
            if all(each.reason is not Reason.REFUSED for each in failures):
                return failures + await self._store_what_fits(path, group, is_small=is_small)
        return failures + [LeftOut(each.path, Reason.REFUSED, str(refusal)) for each in group]

    async def _store(self, path: str, group: Sequence[Candidate], *, is_small: bool) -> list[LeftOut]:
        """Ingest a group of files under the policy of `path`, commit their rows and update the index. Return the files
        that have failed.
        """
        size_bytes = sum(each.item.stamp.size_bytes + ENTRY_BYTES for each in group)
        can_link = self.files.can_link and not self.node.engine.me.laptop  # a laptop would never copy a linked file
        is_copied = not can_link or (is_small and await self.node.writes.space.fits_here(size_bytes + _SPARE_BYTES))
        options = AddOptions(
            path, link=not is_copied, skips_failed=True, checkpoints_small_files=False, is_watched=True
        )
        items = [each.item for each in group]
        unchanged = {} if is_small or can_link else await self._find_stored(group)
        added = await self.node.ingest.add_items([item for item in items if item not in unchanged], options)
        stored = [*added.files, *(IngestedFile(item, unchanged=content) for item, content in unchanged.items())]
        failures = [_failure(item, error) for item, error in added.failed.items()]
        assert added.transaction is not None
        async with added.transaction as transaction:
            target = await self.node.namespace.read(self.target_in)
            files = await self.disk.run(partial(self._describe, target, group, stored, failures))
            files = await self.node.namespace.read(partial(self._assign_top_names, files))
            entries = [each.now for each in files if self.untouched.has(each.now)]
            files = await self._expand_folders([each for each in files if not self.untouched.has(each.now)], failures)
        dags = [(ingested.built.cid, ingested.dag) for ingested in added.files if ingested.built and ingested.dag]
        contents = ((each.file.path, each.file.content) for each in files)
        results = await transaction.commit(dags, contents, partial(self._reconcile, target, files))
        moved = []
        for each, result in zip(files, results, strict=True):
            if isinstance(result, RalnodeError):
                failures.append(LeftOut(each.now.path, Reason.REFUSED, str(result)))
            else:
                entries += [each.now._replace(version=result), *_displaced(each)]
                moved += [each.move.entry.path] if each.move else []
        await self.disk.run(
            partial(self.node.file_index.update, self.folder.index_key, entries, moved, asdict(self.saved))
        )
        self.indexed_paths.update((each.path for each in entries), moved)
        if unnamed := [dag for root, dag in dags if self.node.engine.content_set.get(root) is None]:
            await self.node.writes.committer.discard(all_keys(unnamed).short_keys())
        await self._warn_of_outside_links([each.item for each in group if each.item.kind == SYMLINK])
        return failures

    async def _find_stored(self, group: Sequence[Candidate]) -> dict[Item, Content]:
        """Return the files whose content has not changed, and of which the pool has a copy under a live name."""
        found = await self.disk.run(partial(_find_unchanged, group, self.node.file_index, self.folder.index_key))
        if not found:
            return {}
        live = await self.node.namespace.read(partial(live_paths, {each.root for each in found.values()}))
        whole = await self.node.namespace.copies.whole(live)
        return {item: content for item, content in found.items() if content.root in whole}

    def _reconcile(self, described: Target, files: Sequence[LocalFile], batch: WriteBatch) -> list[Dot | RalnodeError]:
        """Write the rows of files at the present target, which may have moved since they were `described`."""
        target = read_target(batch.table, self.folder, self.saved.top_names)
        if target.top_names.keys() != described.top_names.keys():
            self._write_bookmark(batch)
        if target.move_count:
            files = [_after_moves(each, target, batch.table) for each in files]
        me = self.node.engine.me
        origin = AddOptions(origin=origin_prefix(me) + text_of(str(self.folder.path))).target.origin
        return Reconciler(batch, me.name, origin, target.to, is_adopting=self.saved.is_adopting).apply(files)

    def _describe(
        self, target: Target, group: Sequence[Candidate], stored: Sequence[IngestedFile], failures: list[LeftOut]
    ) -> list[LocalFile]:
        """Combine each ingested file with its index entry, and detect moves. Moves are sorted first, since they free
        names. This blocks on the disk.
        """
        index, key, candidates = self.node.file_index, self.folder.index_key, {each.item.path: each for each in group}
        known = index.with_paths(key, [each.path for each in group])
        twins: dict[tuple[int, int], list[IndexEntry]] = {}
        on_disk = {(each.item.stamp.inode, each.birth_ns) for each in group}
        inodes = {inode for inode, _ in on_disk} | {each.stamp.inode for each in known.values()}
        for entry in index.with_inodes(key, inodes):
            twins.setdefault(_identity(entry), []).append(entry)
            if entry.path not in known:
                on_disk.add(_identity(entry))
        for entry in index.departed_matches(key, _stamps_and_births(group)):
            twins.setdefault(_identity(entry), []).append(entry)
        files = []
        for ingested in stored:
            item, found = ingested.item, candidates[ingested.item.path]
            try:
                file = new_file(ingested, target.pool_path(found.path))
            except ValueError as error:
                failures.append(LeftOut(found.path, Reason.BAD_NAME, str(error)))
                continue
            now = IndexEntry(found.path, item.kind, item.stamp, found.birth_ns, file.content.root or digest_of(item))
            before = known.get(now.path)
            is_new = before is None or before.presence is not Presence.HERE or _identity(before) != _identity(now)
            move = self._find_move(target, now, twins.get(_identity(now), [])) if is_new else None
            if move and before and before.presence is Presence.HERE and not is_coarse(before.birth_ns):
                move = replace(move, replaces=_identity(before) in on_disk)
            files.append(LocalFile(file, now, before, move, item.kind == DIRECTORY and self.files.is_empty(now.path)))
        return sorted(files, key=lambda each: (each.now.kind == DIRECTORY, each.move is None))

    def _find_move(self, target: Target, now: IndexEntry, twins: list[IndexEntry]) -> Move | None:
        """Return the move that has brought a file to its name, or None. `twins` are the index entries with the file's
        inode and birth time; the matching entry is removed from them.
        """
        for entry in twins:
            is_same = entry.kind == now.kind and (
                not is_coarse(now.birth_ns) or (entry.digest, entry.stamp[:2]) == (now.digest, now.stamp[:2])
            )
            if is_same and entry.path != now.path and self._has_left(entry):
                twins.remove(entry)
                vacated = list(map(target.pool_path, self._vacated(entry.path)))
                return Move(entry, target.pool_path(entry.path), vacated)
        return None

    def _has_left(self, entry: IndexEntry) -> bool:
        """Tell whether an indexed file is no longer on the disk under its indexed name."""
        try:
            inode = self.files.lstat(entry.path).st_ino
        except (OSError, WithheldError) as error:
            return isinstance(error, FileNotFoundError | NotADirectoryError)
        return entry.presence is not Presence.HERE and entry.kind != DIRECTORY and inode != entry.stamp.inode

    def _vacated(self, path: bytes) -> Iterator[bytes]:
        """Yield the directories above `path` that have left the disk, innermost first."""
        while (path := split_local(path)[0]) and not self._exists(path):
            yield path

    def _exists(self, path: bytes) -> bool:
        try:
            self.files.lstat(path)
        except (OSError, WithheldError) as error:
            return not isinstance(error, FileNotFoundError | NotADirectoryError)
        return True

    def _assign_top_names(self, files: list[LocalFile], names: ReadTransaction) -> list[LocalFile]:
        """Choose the pool name of each new top-level directory. It gets another name if another machine or directory fills
        a folder of its name, unless the two have a file in common.
        """
        new: dict[str, list[LocalFile]] = {}
        for each in () if self.folder.to else files:
            top, slash, _ = each.now.path.partition(b"/")
            if slash and each.now.kind == FILE and escape_name(top) not in self.saved.top_names:
                new.setdefault(escape_name(top), []).append(each)
        me, has_renamed = self.node.engine.me, False
        filled = set(self.target_in(names).top_names.values())
        for name, inner in new.items():
            shared = (has_content(names.table.shown_at(each.file.path), each.file.content, b"") for each in inner)
            is_foreign = name in filled or is_other_machine(names.origin(name), me)
            is_taken = names.table.exists(name) and is_foreign and not any(shared)
            self.saved.top_names[name] = with_remark(name, f"from {me.name}") if is_taken else name
            has_renamed |= is_taken
        if not has_renamed:
            return files
        target = self.target_in(names)
        return [each._replace(file=replace(each.file, path=target.pool_path(each.now.path))) for each in files]

    async def _expand_folders(self, files: list[LocalFile], failures: list[LeftOut]) -> list[LocalFile]:
        """Expand into rows the parent folders that the pool holds as a single DAG, and return the files that can then
        be written.
        """
        parents = {split(each.file.path)[0] for each in files}
        for folder in await self.node.namespace.read(partial(_dag_folders, parents)):
            try:
                await self.node.namespace.prepare(f"{folder}/")
            except RalnodeError as error:
                inner = {each.now.path for each in files if is_below(each.file.path, folder)}
                failures += [LeftOut(path, Reason.REFUSED, str(error)) for path in inner]
                files = [each for each in files if each.now.path not in inner]
        return files

    async def _warn_of_outside_links(self, links: Sequence[Item]) -> None:
        if links and (found := await self.disk.run(lambda: list(filter(self.files.leads_out, links)))):
            more = f"; likewise {len(found) - 1:,} more" if len(found) > 1 else ""
            self.node.log_event(
                "warning",
                f"{found[0].pool_path} in {self.folder.path} is stored as a link, without what it leads to{more}",
            )


async def index_pages(
    index: FileIndex, key: str, disk: Workers, presence: Presence = Presence.HERE, page_entries: int = 2048
) -> AsyncIterator[list[IndexEntry]]:
    """Yield a folder's index entries in pages. The caller may change or drop the entries of a page."""
    after = b""
    while page := await disk.run(partial(index.page, key, after, page_entries, presence)):
        after = page[-1].path
        yield page


def live_paths(roots: Iterable[Root], names: ReadTransaction) -> dict[Root, str]:
    """Return those of the contents that a file of the pool has now, each with the path of such a file."""
    rows = (live_row_with_content(names.table, root) for root in roots)
    return {row.content.root: names.table.shown_path(row) for row in rows if row is not None}


def _after_moves(local: LocalFile, target: Target, table: Table) -> LocalFile:
    """Return a file with the paths and versions that it has under a target that has moved."""
    file = replace(local.file, path=target.pool_path(local.now.path))
    before = local.before and target.with_present_version(table, local.before)
    if local.move is None:
        return local._replace(file=file, before=before)
    entry = target.with_present_version(table, local.move.entry)
    vacated, directory = [], entry.path
    for _ in local.move.vacated:
        directory = split_local(directory)[0]
        vacated.append(target.pool_path(directory))
    move = replace(local.move, entry=entry, pool_path=target.pool_path(entry.path), vacated=vacated)
    return local._replace(file=file, before=before, move=move)


def _displaced(local: LocalFile) -> Iterator[IndexEntry]:
    """Yield an index entry for the earlier file of this name, if `ReplicationChecker` has yet to confirm its
    replicas.
    """
    old = local.before
    if old is None or old.kind != FILE or old.digest == local.now.digest:
        return
    if old.presence is Presence.GONE_UNCONFIRMED or (old.presence is Presence.HERE and local.move):
        path = old.path + DISPLACED + old.digest.hex().encode()
        yield old.marked_as_displaced()._replace(path=path, presence=Presence.GONE_UNCONFIRMED)


def _identity(entry: IndexEntry) -> tuple[int, int]:
    return entry.stamp.inode, entry.birth_ns


def _stamps_and_births(group: Sequence[Candidate]) -> list[tuple[Stamp, int]]:
    return [(each.item.stamp, each.birth_ns) for each in group]


def _dag_folders(parents: set[str], names: ReadTransaction) -> list[str]:
    """Return the folders, at or above these, that the pool holds as a single DAG."""
    above = {folder for parent in parents if parent for folder in folders_above(f"{parent}/")}
    return [folder for folder in above if names.table.kind_at(folder) is Kind.DAG]


def _failure(item: Item, error: LocalError) -> LeftOut:
    path = b"/".join(item.path)
    if isinstance(error, WithheldError):
        return LeftOut(path, error.reason, str(error))
    if isinstance(error, FileChangedError) or isinstance(error.__cause__, FileNotFoundError | NotADirectoryError):
        return LeftOut(path, Reason.BUSY, "it changed while it was read; it is stored when the writing pauses")
    return LeftOut(path, Reason.UNREADABLE, getattr(error.__cause__, "strerror", None) or str(error))


def _find_unchanged(group: Sequence[Candidate], index: FileIndex, key: str) -> dict[Item, Content]:
    """Return the files that still have the content that the index has for their inode. This blocks while it hashes
    them.

    A rename, a chmod or the removal of an ACL gives a file a new change time, and so it is read again. A large file that
    cannot be linked is hashed first, so that it is not copied into the pool a second time. `LocalMeasurer` cannot replace
    this: it only decides whether an add fits, and the add would still store the blocks that the pool keeps on other
    machines, and need room for them here.
    """
    files = [each.item for each in group if each.item.kind == FILE]
    indexed = index.departed_matches(key, _stamps_and_births(group))
    indexed += index.with_inodes(key, {item.stamp.inode for item in files})
    digests = {entry.stamp[:3]: entry.digest for entry in indexed}  # by size, modification time and inode
    found = {}
    for item in (each for each in files if each.stamp[:3] in digests):
        with suppress(LocalError):  # storing it fails too, and reports why
            if (content := _hash(item)).root == digests[item.stamp[:3]]:
                found[item] = content
    return found


def _hash(item: Item) -> Content:
    """Chunk and hash a file without storing it, and return its content."""
    hasher, assembly, size = Hasher(V1_2025, link=True), DagAssembler(V1_2025), item.stamp.size_bytes
    for start in range(0, size, JOB_BYTES):
        length = min(JOB_BYTES, size - start)
        output = assembly.take(hasher.run([Span(item, start, length, start + length == size)]))
    (ingested,) = output.ingested
    assert ingested.built is not None and ingested.dag is not None
    return content_of(ingested.built, ingested.dag)

"""Gives smaller leaves to a file that is edited in place again and again, so that each commit stores less.

The small leaves are stored in the background, as hidden parts (files/write/spill.py). Once they have all their copies,
the file's next edit *adopts* them: it names them in place of the large leaves that it would inherit. So the recutting
writes no version of its own, and nothing sees it but the edit's new root. Until then the file stays as it is, and the
parts are erased if anything gets in the way.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import batched
from typing import Final

from cachetools import TTLCache

from ralnode.api import Block, RalnodeError, Root
from ralnode.blocks.finder import WantedBlocks
from ralnode.dag.build import Leaf
from ralnode.engine.cluster.features import SMALL_LEAVES
from ralnode.files.write.commit import content_of
from ralnode.files.write.destination import Destination
from ralnode.files.write.file_dags import build_tree
from ralnode.files.write.room_account import Claim
from ralnode.files.write.sizes import WriteSize
from ralnode.files.write.spill import Spill
from ralnode.files.write.transaction import WriteOptions
from ralnode.internal.extension import NodeAccess
from ralnode.namespace.query import by_content
from ralnode.namespace.write.add_rules import AddTarget
from ralnode_command_mount.messages import APPENDED_BYTES_MAX, LEAF_BYTES, Commit
from ralnode_command_mount.node.leaves import RECUT_BYTES_MAX, Assembly, cut, pieces_of, small_leaf_bytes

_EDITS_MIN: Final = 8
"""The small edits before the first attempt. Each further attempt waits twice as long, so that few are wasted."""
_PIECES_PER_EDIT: Final = 4
"""A large file needs one edit for so many pieces, since an attempt stores them all."""
_FILES_MAX: Final = 1024
_ATTEMPTS_MAX: Final = 4
"""The most files of one mount whose small leaves are being stored, or wait for an edit."""
_ATTEMPT_SECONDS: Final = 600.0
_POLL_SECONDS: Final = 1.0
_PARTS_MAX: Final = 8
"""The parts of one attempt. The first has the whole file, and the others follow the edits that were made meanwhile."""
_ROOM_FACTOR: Final = 8
"""The pool must have room for this many times a file's size. The small leaves take room that other writes cannot evict."""
_PIECES_AT_ONCE: Final = 4
_LATE_PIECES_MAX: Final = 8
_LATE_BYTES_MAX: Final = 2 * LEAF_BYTES
"""An adopting edit cuts at most `_LATE_PIECES_MAX` pieces that the parts lack, and stores at most this much of them."""


@dataclass(eq=False)
class EditedFile:
    """A file whose small edits are counted. Its other fields matter only during an attempt."""

    edit_count: int = 0
    due_count: int = _EDITS_MIN
    root: Root = b""
    leaves: Sequence[Leaf] = ()
    """The leaves of the latest version, which has `root`."""
    leaf_bytes: int = 0
    prepared: dict[bytes, list[Leaf]] = field(default_factory=dict)
    """The small leaves that have `copies` copies, by the CID of the large leaf that they replace."""
    copies: int = 0
    is_adopted: bool = False
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Held during a commit, which may rely on the parts."""

    def is_edited_by(self, request: Commit) -> bool:
        """Tell whether a commit is a small edit. After the first, that includes the lines of a log that stays open."""
        is_line = self.edit_count > 0 and 0 < request.size_bytes - request.kept_bytes <= APPENDED_BYTES_MAX
        is_small = not (request.leaves or request.holes) and request.size_bytes <= RECUT_BYTES_MAX
        return is_small and (request.is_edit or is_line)

    def unprepared(self, leaves: Sequence[Leaf]) -> list[bytes]:
        """Return the CIDs of the large leaves for which no small ones are ready."""
        return [leaf.cid for leaf in leaves if leaf.content_bytes > self.leaf_bytes and leaf.cid not in self.prepared]


class Recutter:
    """The recutting for one mount. `are_mounts_current` tells whether all mounts of the node know small leaves."""

    def __init__(self, node: NodeAccess, are_mounts_current: Callable[[], bool]) -> None:
        self._node = node
        self._writes = node.writes
        self._are_mounts_current = are_mounts_current
        self._files: TTLCache[Root, EditedFile] = TTLCache(_FILES_MAX, _ATTEMPT_SECONDS)
        """The files by their latest roots, which follow them through renames. Edits that are too rare to adopt
        anything do not add up.
        """
        self._attempts: dict[EditedFile, asyncio.Task[None]] = {}

    # --- within a commit ----------------------------------------------------------------------------------------------

    @asynccontextmanager
    async def committing(self, request: Commit) -> AsyncIterator[EditedFile]:
        """Enclose a commit, and yield its file for `adopt` and `note_committed`. A failed commit forgets that file."""
        file = self._files.pop(request.base, None) if request.kept_bytes else None
        file = file or EditedFile()
        async with file.lock:
            yield file

    async def adopt(
        self, file: EditedFile, request: Commit, base: list[Leaf], copies: int
    ) -> tuple[list[Leaf], list[Block]]:
        """Return the leaves of a base, cut anew if that is prepared, and the blocks that the commit must store for it."""
        if not (file.prepared and file.is_edited_by(request) and copies <= file.copies):
            return base, []
        inherited = [piece[0] for index, piece in enumerate(pieces_of(base)) if index not in request.attached]
        late_keys = file.unprepared(inherited)
        if len(late_keys) > _LATE_PIECES_MAX:
            return base, []
        late_data = [data for data in await self._writes.finder.stored(late_keys) if data is not None]
        late_pieces, blocks = await asyncio.to_thread(cut, late_data, file.leaf_bytes)
        prepared_keys = {leaf.cid for piece in file.prepared.values() for leaf in piece}
        blocks = [block for block in blocks if block.key not in prepared_keys]
        if len(late_data) < len(late_keys) or sum(len(block.data) for block in blocks) > _LATE_BYTES_MAX:
            return base, []
        file.is_adopted = True
        pieces = file.prepared | dict(zip(late_keys, late_pieces, strict=True))
        return [small for leaf in base for small in pieces.get(leaf.cid, [leaf])], blocks

    def note_committed(self, file: EditedFile, request: Commit, root: Root, assembly: Assembly) -> None:
        """Count an edit, and begin or end the file's attempt."""
        if file.is_adopted or assembly.hole_bytes or request.size_bytes > RECUT_BYTES_MAX:
            if file in self._attempts:
                self._attempts[file].cancel()
            return
        file.edit_count += file.is_edited_by(request)
        if not file.edit_count:
            return
        self._files[root] = file
        is_due = file.edit_count >= max(file.due_count, request.size_bytes // (_PIECES_PER_EDIT * LEAF_BYTES))
        if is_due and file not in self._attempts and len(self._attempts) < _ATTEMPTS_MAX:
            file.due_count = 2 * file.edit_count
            file.leaf_bytes = small_leaf_bytes(assembly.leaves)
            if file.unprepared(assembly.leaves):
                self._attempts[file] = task = asyncio.create_task(self._attempt(file, request.path))
                task.add_done_callback(partial(self._attempts.pop, file))
        if file in self._attempts:
            file.root, file.leaves = root, assembly.leaves

    async def close(self) -> None:
        """End all attempts."""
        for task in self._attempts.values():
            task.cancel()
        await asyncio.gather(*self._attempts.values(), return_exceptions=True)

    # --- in the background --------------------------------------------------------------------------------------------

    async def _attempt(self, file: EditedFile, path: str) -> None:
        """Prepare a file's small leaves, and keep them until they are adopted or the attempt is given up."""
        with suppress(RalnodeError, TimeoutError):
            destination = await self._writes.resolve(AddTarget(path))
            file.copies = destination.policy.copies
            spill = self._writes.spiller.open(file.copies, destination.policy.priority)
            try:
                async with asyncio.timeout(_ATTEMPT_SECONDS):
                    while await self._may_go_on(file, destination):
                        if spill.part_count < _PARTS_MAX and file.unprepared(file.leaves):
                            await self._prepare(file, path, spill)
                        else:
                            await asyncio.sleep(_POLL_SECONDS)
            finally:
                await asyncio.shield(self._give_up(file, spill))

    async def _give_up(self, file: EditedFile, spill: Spill) -> None:
        async with file.lock:
            file.prepared, file.leaves = {}, ()
            self._writes.spiller.close(spill)

    async def _may_go_on(self, file: EditedFile, destination: Destination) -> bool:
        """Tell whether the file still exists, and whether the pool and its quotas have room to spare."""
        if self._node.engine.members_without_feature(SMALL_LEAVES) or not self._are_mounts_current():
            return False
        if self._writes.copies.machine_count() < self._possible_copies(file):
            return False
        async with file.lock:
            is_current = await self._node.namespace.read(lambda txn: by_content.shown_files(txn.table, [file.root]))
        file_bytes = sum(leaf.content_bytes for leaf in file.leaves)
        missing_bytes = LEAF_BYTES * len(file.unprepared(file.leaves))
        if self._writes.room.possible_shortage(Claim(destination.policy), _ROOM_FACTOR * file_bytes + missing_bytes):
            return False
        size_bytes = file_bytes + missing_bytes
        return bool(is_current) and await self._writes.fits_unmeasured(destination, WriteSize(size_bytes, size_bytes))

    def _possible_copies(self, file: EditedFile) -> int:
        """Return the copies that the file can have when all machines are on."""
        engine = self._node.engine
        return min(file.copies, engine.machines().count(each.id for each in engine.nodes() if each.takes_copies))

    async def _prepare(self, file: EditedFile, path: str, spill: Spill) -> None:
        """Store the missing small leaves as a part, and wait for its copies."""
        writes = self._writes
        options = WriteOptions(has_original=True)  # a push would hold up those of the programs
        prepared: dict[bytes, list[Leaf]] = {}
        async with await writes.begin(AddTarget(path), options=options) as transaction:
            for keys in batched(file.unprepared(file.leaves), _PIECES_AT_ONCE, strict=False):
                large = await writes.finder.get(WantedBlocks(self._node.engine.content_set.get(file.root), keys))
                pieces, blocks = await asyncio.to_thread(cut, large, file.leaf_bytes)
                prepared.update(zip(keys, pieces, strict=True))
                await transaction.put(blocks)
                await transaction.flush()
            built, blocks = await asyncio.to_thread(build_tree, [leaf for piece in prepared.values() for leaf in piece])
            await transaction.put(blocks)
            await transaction.flush()
            dag = await writes.index.walk(built.cid)
        content = content_of(built, dag)
        await transaction.commit([(built.cid, dag)], [(path, content)], partial(spill.write_parts, [content]))
        await writes.sync.acks.wait({built.cid: self._possible_copies(file)})
        file.prepared |= prepared

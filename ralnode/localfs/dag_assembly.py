"""Builds the DAG of each file from the hashed parts that hashing.py produces.

`DagAssembler` does no IO. It returns the blocks to store, the leaves to link to a user's file, and the checkpoints to
save once those are durable. The node's ingest stores this output; the command line uses the assembler to compute CIDs
locally.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from ralnode.api import Block, FileSlice
from ralnode.api.limits import MIB
from ralnode.dag import cid as cids
from ralnode.dag.build import Built, FileBuilder, Leaf
from ralnode.dag.profile import Profile
from ralnode.dag.walk import Dag
from ralnode.localfs.hashing import Part
from ralnode.localfs.model import FILE, IngestedFile, Item

CHECKPOINT_BYTES: Final = 64 * MIB
"""The amount of content between two checkpoints within a file. An interruption loses at most this much, plus the blocks
that were being stored.
"""
_QUICK_LINKS: Final = 2048
_QUICK_LEAVES: Final = 32


@dataclass(slots=True)
class LinkedRun:
    """Consecutive leaves of one file, which the store is to reference in place instead of copying."""

    item: Item
    slices: list[FileSlice]


@dataclass(slots=True)
class Checkpoint:
    """A stretch of leaves of an unfinished file. The first leaf has the index `number *
    leaves_per_checkpoint(profile)`.
    """

    item: Item
    number: int
    leaves: list[Leaf]


@dataclass(slots=True)
class AssemblerOutput:
    """The result of one call of the assembler. The caller first stores `blocks` and `runs`, and then saves checkpoints
    for `checkpoints` and for the finished entries in `ingested`.
    """

    blocks: list[Block] = field(default_factory=list)
    file_ends: list[int] = field(default_factory=list)
    """The position in `blocks` after the last block of each file that has ended."""
    runs: list[LinkedRun] = field(default_factory=list)
    checkpoints: list[Checkpoint] = field(default_factory=list)
    ingested: list[IngestedFile] = field(default_factory=list)
    file_count: int = 0
    content_bytes: int = 0
    reused_bytes: int = 0

    @property
    def finished(self) -> list[tuple[Item, Built]]:
        """Return the files that were read to their end, each with its root."""
        return [(file.item, file.built) for file in self.ingested if file.built is not None and file.dag is not None]


def leaves_per_checkpoint(profile: Profile) -> int:
    return max(1, CHECKPOINT_BYTES // profile.chunk_bytes)


class _OpenFile:
    """The state of the file whose DAG is being built."""

    __slots__ = ("builder", "dag", "interior", "item", "leaf_count", "slices", "waiting")

    def __init__(self, item: Item, profile: Profile) -> None:
        self.item = item
        self.builder = FileBuilder(profile)
        self.dag = Dag()
        self.interior: set[bytes] = set()
        self.leaf_count = 0
        self.waiting: list[Leaf] = []
        """The leaves since the last checkpoint."""
        self.slices: list[FileSlice] = []
        """The slices that have not been put into an output yet."""


class DagAssembler:
    """Turns hashed parts, which must arrive in order, into files. Make one call at a time, in a thread unless
    `is_quick` is true.
    """

    def __init__(self, profile: Profile) -> None:
        self._profile = profile
        self._per_checkpoint = leaves_per_checkpoint(profile)
        self._file: _OpenFile | None = None
        self._failed: Item | None = None

    def take(self, parts: Sequence[Part]) -> AssemblerOutput:
        """Consume the next parts, and return what must be stored for them. The parts of a file that has failed are
        dropped.
        """
        output = AssemblerOutput()
        for part in parts:
            self._take(part, output)
            if self._file is None:
                output.file_ends.append(len(output.blocks))
        return output

    def is_quick(self, parts: Sequence[Part]) -> bool:
        """Tell whether `take` would finish these parts sooner than a thread could start on them.

        That holds for a few leaves in the middle of a file. They complete at most one interior node of 2,048 links,
        which takes 2 ms.
        """
        if self._profile.max_links > _QUICK_LINKS or len(parts) > 1:
            return False
        return all(part.item.kind == FILE and not part.is_last and len(part.leaves) <= _QUICK_LEAVES for part in parts)

    def _take(self, part: Part, output: AssemblerOutput) -> None:
        item = part.item
        output.content_bytes += part.content_bytes
        if part.has_failed or item is self._failed:
            self._file, self._failed = None, item
        elif item.kind != FILE:
            output.ingested.append(IngestedFile(item))
        elif part.unchanged is not None or part.known is not None:
            output.reused_bytes += part.content_bytes
            output.file_count += 1
            output.ingested.append(IngestedFile(item, part.known, unchanged=part.unchanged))
        elif part.is_last and len(part.leaves) == 1 and self._file is None and not part.is_resumed:
            self._single_leaf(part, output)
        else:
            self._add_leaves(part, output)

    @staticmethod
    def _single_leaf(part: Part, output: AssemblerOutput) -> None:
        """Finish a file whose only leaf is its root, which needs no builder and no checkpoint."""
        (leaf,) = part.leaves
        dag = Dag(content_bytes=leaf.content_bytes)
        dag.leaves.append(cids.to_key(leaf.cid), leaf.stored_bytes)
        output.blocks += part.blocks
        output.runs += [LinkedRun(part.item, part.slices)] if part.slices else []
        output.ingested.append(IngestedFile(part.item, Built(*leaf), dag))
        output.file_count += 1

    def _add_leaves(self, part: Part, output: AssemblerOutput) -> None:
        file = self._file
        if file is None or file.item is not part.item:
            file = self._file = _OpenFile(part.item, self._profile)
        output.blocks += part.blocks
        output.reused_bytes += part.content_bytes if part.is_resumed else 0
        file.slices += part.slices
        keys = b"".join([cids.to_key(leaf.cid) for leaf in part.leaves])
        file.dag.leaves.extend_known(keys, [leaf.stored_bytes for leaf in part.leaves])
        self._add_interior(file, file.builder.add_all(part.leaves), output)
        if part.is_resumed:
            file.leaf_count += len(part.leaves)
        else:
            self._emit_checkpoints(file, part.leaves, output)
        if part.is_last:
            self._end(file, output)

    def _emit_checkpoints(self, file: _OpenFile, leaves: Sequence[Leaf], output: AssemblerOutput) -> None:
        """Count new leaves, and emit each checkpoint that they complete. The slices go out with their checkpoint, so
        that they are durable before it is.
        """
        file.waiting += leaves
        file.leaf_count += len(leaves)
        while len(file.waiting) >= self._per_checkpoint:
            number = (file.leaf_count - len(file.waiting)) // self._per_checkpoint
            output.checkpoints.append(Checkpoint(file.item, number, file.waiting[: self._per_checkpoint]))
            del file.waiting[: self._per_checkpoint]
            self._emit_slices(file, output)

    def _end(self, file: _OpenFile, output: AssemblerOutput) -> None:
        self._emit_slices(file, output)
        built, blocks = file.builder.finish()
        self._add_interior(file, blocks, output)
        file.dag.content_bytes = built.content_bytes
        output.ingested.append(IngestedFile(file.item, built, file.dag))
        output.file_count += 1
        self._file = None

    @staticmethod
    def _add_interior(file: _OpenFile, blocks: Sequence[Block], output: AssemblerOutput) -> None:
        output.blocks += blocks
        for block in blocks:
            if block.key not in file.interior:  # a run of zeros repeats the same node
                file.interior.add(block.key)
                file.dag.interior.append(block.key)
                file.dag.interior_bytes += len(block.data)

    @staticmethod
    def _emit_slices(file: _OpenFile, output: AssemblerOutput) -> None:
        if file.slices:
            output.runs.append(LinkedRun(file.item, file.slices))
            file.slices = []

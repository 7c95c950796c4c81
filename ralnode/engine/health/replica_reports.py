"""Whether every block has its copies, from what the nodes report of themselves. Nobody tells others which blocks it has. Pure.

All is well exactly when every planned node has made the same plan and misses nothing of it, and the sums of the nodes come to
that of all blocks: then each copy of each block is on the node that the plan names, whatever the planner.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np

from ralnode.api import Keys, NodeId, NodeInfo, Report, Root
from ralnode.api.problems import DISK_KINDS
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.blockmap.key_sets import NO_KEYS, Flags, distinct
from ralnode.engine.blockmap.root_numbers import NO_NUMBERS, Numbers
from ralnode.engine.placement.plan_totals import add_sums

FULL: Final = "full"
DISK_FULL: Final = "disk full"
"""What a node says of itself that has no room for what the plan gives it, the latter when other data fill its disk. What it lacks
then has no place, and it may be unable to plan for new files."""
FILES_MAX: Final = 20
"""Named in one report: 36 bytes each."""


@dataclass(frozen=True, slots=True)
class ReplicaSummary:
    """What the reports come to, as this node reckons it."""

    disagreeing: tuple[NodeId, ...] = ()
    """Planned nodes whose plan is another one, or not made yet."""
    missing_bytes: int = 0
    """Still to be copied."""
    unplaced_bytes: int = 0
    """Copies that found no room in the plan."""
    missing_files: frozenset[Root] = frozenset()
    nowhere_files: frozenset[Root] = frozenset()
    """Of these some blocks are on no node that can be reached."""
    are_all_named: bool = True
    """Whether `missing_files` are all that lack blocks."""
    is_nowhere: bool = False
    """Whether there are such blocks, named or not."""
    is_counted: bool = True
    """False when a node of release 0.1.0 runs a planner without ranks: then nobody knows whether all copies are planned."""
    is_crowded: bool = False
    """See `Totals.is_crowded`."""

    @property
    def is_whole(self) -> bool:
        return (
            not (self.disagreeing or self.missing_bytes or self.unplaced_bytes or self.is_nowhere) and self.is_counted
        )


def _none(numbers: Numbers) -> Flags:
    return np.zeros(len(numbers), bool)


class ReplicaReports:
    """Makes this node's report, and reads everybody's."""

    def __init__(self, table: BlockTable, are_trash: Callable[[Numbers], Flags] = _none) -> None:
        self._are_trash = are_trash
        self._table = table

    def mine(self, digest: bytes, nowhere: Keys = NO_KEYS, unreadable: Numbers = NO_NUMBERS) -> Report:
        """`digest`: of the plan in force; `nowhere`: keys of missing blocks that nobody reachable has; `unreadable`: files of which
        nobody reachable has the interior nodes. Trash that nobody has is left out: no file waits for it."""
        table, figures = self._table, self._table.figures()
        files = unreadable[~self._are_trash(unreadable)][:FILES_MAX].tolist() if len(unreadable) else []
        nowhere_count, trash_bytes, trash = len(files), 0, [NO_KEYS]
        for rows in table.lookup_in_parts(nowhere if figures.missing_count else NO_KEYS):
            lost = rows[rows.are_missing]
            are_trash = table.only_of(lost, self._are_trash)
            trash.append(lost.keys[are_trash])
            trash_bytes += lost[are_trash].size_bytes
            nowhere_count += len(lost) - len(trash[-1])
            files = _first([*files, *distinct(lost.files[~are_trash])[:FILES_MAX].tolist()])
        nowhere_files, left_out = len(files), np.concatenate(trash)
        if figures.missing_count > len(left_out):
            files = _first([*files, *table.some_incomplete_files(FILES_MAX, left_out).tolist()])
        return Report(
            digest=digest,
            planned_count=figures.planned_count,
            planned_bytes=figures.planned_bytes,
            missing_count=figures.missing_count - len(left_out),
            missing_bytes=figures.missing_bytes - trash_bytes,
            nowhere_count=nowhere_count,
            sums=table.totals.sums,
            missing_files=tuple(table.roots[number] for number in files),
            nowhere_files=nowhere_files,
        )

    def read(self, planned: Iterable[NodeId], infos: Mapping[NodeId, NodeInfo], digest: bytes) -> ReplicaSummary:
        """`planned`: the nodes of the plan in force here, and `digest` what it was made from."""
        planned = list(planned)
        reports = {node: infos[node].report for node in planned if node in infos}
        disagreeing = tuple(
            node
            for node in planned
            if node not in reports or not digest or (reports[node].digest != digest and not _is_full(infos[node]))
        )
        planned_bytes = sum(report.planned_bytes for report in reports.values())
        total = add_sums(report.sums for report in reports.values())
        totals = self._table.totals
        is_counted = all(report.sums for report in reports.values() if report.planned_bytes)
        unplaced_bytes = 0
        if not disagreeing and is_counted and total != totals.whole_sums:
            unplaced_bytes = max(1, totals.whole_bytes - planned_bytes)
        waiting = [report for node, report in reports.items() if not _is_full(infos[node])]
        files, nowhere = set[Root](), set[Root]()
        for report in waiting:
            files.update(report.missing_files)
        for report in reports.values():
            nowhere.update(report.missing_files[: report.nowhere_files])
        missing_bytes = sum(report.missing_bytes for report in waiting)
        return ReplicaSummary(
            disagreeing=disagreeing,
            missing_bytes=missing_bytes,
            unplaced_bytes=unplaced_bytes + sum(report.missing_bytes for report in reports.values()) - missing_bytes,
            missing_files=frozenset(files),
            nowhere_files=frozenset(nowhere),
            are_all_named=all(len(report.missing_files) < FILES_MAX for report in waiting),
            is_nowhere=any(report.nowhere_count for report in reports.values()),
            is_counted=is_counted,
            is_crowded=totals.is_crowded,
        )


def _first(files: Sequence[int]) -> list[int]:
    return list(dict.fromkeys(files))[:FILES_MAX]


def _is_full(info: NodeInfo) -> bool:
    return info.activity in (FULL, DISK_FULL) or has_disk_problem(info)


def has_disk_problem(info: NodeInfo) -> bool:
    """Tell whether a node's disk takes nothing, so that its plan may lag."""
    return any(problem.kind in DISK_KINDS for problem in info.problems)

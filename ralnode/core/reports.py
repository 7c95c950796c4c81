"""Whether every block has its copies, from what the nodes report of themselves. Nobody tells others which blocks it has. Pure.

All is well exactly when every planned node has made the same plan and misses nothing of it, and the sums of the nodes come to
that of all blocks: then each copy of each block is on the node that the plan names, whatever the planner.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np

from ralnode.api import NodeId, NodeInfo, Report, Root
from ralnode.api.problems import DISK_KINDS
from ralnode.core.blocktable import BlockTable, add_sums
from ralnode.core.keysets import within

FULL: Final = "full"
DISK_FULL: Final = "disk full"
"""What a node says of itself that has no room for what the plan gives it, the latter when other data fill its disk. What it lacks
then has no place, and it may be unable to plan for new files."""
FILES_MAX: Final = 20
"""Named in one report: 36 bytes each."""


@dataclass(frozen=True, slots=True)
class Copies:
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


class Reports:
    """Makes this node's report, and reads everybody's."""

    def __init__(self, table: BlockTable, is_trash: Callable[[Root], bool] = lambda _root: False) -> None:
        self._is_trash = is_trash
        self._table = table

    def mine(
        self,
        digest: bytes,
        nowhere: Sequence[int] | np.ndarray[tuple[int], np.dtype[np.uint64]],
        unreadable: Sequence[Root] = (),
    ) -> Report:
        """`digest`: of the plan in force; `nowhere`: keys of missing blocks that nobody reachable has; `unreadable`: files of which
        nobody reachable has the interior nodes. Trash that nobody has is left out: no file waits for it."""
        table, figures = self._table, self._table.figures()
        files = [root for root in unreadable if not self._is_trash(root)][:FILES_MAX]
        nowhere_count = nowhere_files = len(files)
        if figures.missing_count:
            missing = table.missing()
            lost = missing[within(table.blocks.keys[missing], np.asarray(nowhere, np.uint64))]
            if (is_trash := table.only_of(lost, self._is_trash)).any():
                missing, lost = np.setdiff1d(missing, lost[is_trash], assume_unique=True), lost[~is_trash]
                figures = figures._replace(
                    missing_count=len(missing), missing_bytes=int(table.blocks.sizes[missing].sum())
                )
            nowhere_count += len(lost)
            files += table.files_with(lost, FILES_MAX - len(files))
            nowhere_files = len(files)
            files += [root for root in table.files_with(missing, FILES_MAX) if root not in files]
        return Report(
            digest=digest,
            planned_count=figures.planned_count,
            planned_bytes=figures.planned_bytes,
            missing_count=figures.missing_count,
            missing_bytes=figures.missing_bytes,
            nowhere_count=nowhere_count,
            sums=table.totals.sums,
            missing_files=tuple(files[:FILES_MAX]),
            nowhere_files=nowhere_files,
        )

    def read(self, planned: Iterable[NodeId], infos: Mapping[NodeId, NodeInfo], digest: bytes) -> Copies:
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
        return Copies(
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


def _is_full(info: NodeInfo) -> bool:
    return info.activity in (FULL, DISK_FULL) or has_disk_problem(info)


def has_disk_problem(info: NodeInfo) -> bool:
    """Tell whether a node's disk takes nothing, so that its plan may lag."""
    return any(problem.kind in DISK_KINDS for problem in info.problems)

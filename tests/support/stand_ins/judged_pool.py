"""A pool of three nodes without an engine, whose health `HealthAssessor` judges from what a test gives it."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace

import numpy as np

from ralnode.api import (
    ClusterStatus,
    Entry,
    Instant,
    Liveness,
    NodeId,
    NodeInfo,
    Plan,
    Report,
    Source,
    Usage,
)
from ralnode.engine.blockmap.block_lists import Leaves
from ralnode.engine.blockmap.block_rows import ABSENT, COPY
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.blockmap.content_set import ContentSet
from ralnode.engine.cluster.hosts import Machines
from ralnode.engine.events import NamesChanged
from ralnode.engine.health.pool_status import HealthAssessor, HealthInputs, NodeInputs
from ralnode.engine.health.replica_reports import ReplicaSummary
from ralnode.engine.health.unreadable_contents import Damaged
from stand_ins.tables import take_plan

ME, ANN, BOB = NODES = [name * 32 for name in (b"m", b"a", b"b")]
NAMES = {ME: "me", ANN: "ann", BOB: "bob"}
FILM = Source(b"film", "film", 10_000_000, 10, 10_000_000, 1, 50, entries=("film",))
BOOK = replace(FILM, root=b"book", name="book", entries=("book",))
REPORT = Report(b"plan", planned_count=1)
WHOLE = ReplicaSummary()


class Pool:
    """Three nodes with a plan for each file: `kept` says on which of them its copies are, for all blocks or for each half."""

    def __init__(self, *sources: Source, kept: Collection[tuple[NodeId, ...]] = ((ANN, BOB),)) -> None:
        self.sources = sources or (FILM,)
        self.files = ContentSet()
        self.table = BlockTable(self.files.roots)
        entries = {
            each.name: Entry(each.name, each.size_bytes, 1, each.copies, 5, each.is_directory, each.root)
            for each in self.sources
        }
        self.files.take(NamesChanged(self.sources, entries=entries))
        parts = list(kept)
        for at, source in enumerate(self.sources):
            keys = np.arange(10 * at, 10 * at + 10, dtype=np.uint64)
            owners = [parts[block * len(parts) // 10] for block in range(10)]
            held = np.array([COPY if ME in owner else ABSENT for owner in owners], np.uint8)
            self.table.put(source, Leaves.of(keys, np.full(10, 1_000_000, np.uint32)), held)
        rows = [
            [NODES.index(o[rank]) if rank < len(o) else -1 for o in owners] * len(self.sources) for rank in range(3)
        ]
        take_plan(self.table, Plan(np.zeros(len(self.table), np.uint8), np.array(rows, np.int16)))
        self.maker = HealthAssessor(self.table, self.files)

    def damaged(self, nodes, holders):
        """What a survey finds if every node has just what the plan gives it."""
        owners, keys = self.table.all_rows().owner_table(), self.table.all_rows().keys
        off = {NODES.index(node.info.id): node.info for node in nodes if node.liveness is Liveness.DEAD}
        offline = [(info, keys[(owners == at).any(axis=0)] if info.id in holders else None) for at, info in off.items()]
        return Damaged(self.table, keys[np.isin(owners, [-1, *off]).all(axis=0)], offline=offline)

    def status(
        self,
        copies: ReplicaSummary = WHOLE,
        *,
        off: Collection[NodeId] = (),
        suspect: Collection[NodeId] = (),
        records: Mapping[NodeId, Mapping[str, object]] | None = None,
        holders: Collection[NodeId] = NODES,
        repair_in: float = 500.0,
        known: Collection[NodeId] = NODES,
        **changes: object,
    ) -> ClusterStatus:
        nodes = []
        for node in known:
            liveness = Liveness.DEAD if node in off else Liveness.SUSPECT if node in suspect else Liveness.ALIVE
            info = NodeInfo(node, NAMES[node], 10**9, room_bytes=10**9, copy_bytes=10**6, report=REPORT)
            info = replace(info, **(records or {}).get(node, {}))  # type: ignore[arg-type]
            nodes.append(NodeInputs(info, liveness, 30.0, repair_in if node in off else None))
        inputs = HealthInputs(
            me=ME, group="home", version="1", now=Instant(0, 0), nodes=nodes, unlisted=frozenset(), holders=list(holders), digest=b"plan", copies=copies, usage=Usage(10**9, 0),
            events=(), node_text=lambda node: NAMES[node], root_text=lambda root: root.decode(),
            machines=Machines([node.info for node in nodes]), damaged=self.damaged(nodes, holders),
        )  # fmt: skip
        return self.maker.make(replace(inputs, **changes))  # type: ignore[arg-type]

"""Letting go of copies that the plan gives to others: withdraw them, then ask, with no lock, lease or clock.

1. Own copies are marked as withdrawn, in memory. They go on being served, and whoever asks hears "no copy".
2. Only then peers are asked. Answers to earlier questions do not count.
3. With copies on enough machines, this one's other nodes included, they become cache, in one commit; else the mark goes, and it is tried again later.

A node that has withdrawn a copy never vouches for it, so two can never rely on each other. When both want to let go of the same
block, the one with the smaller id takes its mark back, unless its commit has begun. An exhaustive search over all orders of
events shows that this is safe (tests/engine/test_release_model_check.py). Pure.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import Final

import numpy as np
import numpy.typing as npt

from ralnode.api import Keys, NodeId, Peer
from ralnode.engine.blockmap.block_rows import ABSENT, COPY, Rows
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.blockmap.key_sets import distinct, within
from ralnode.engine.cluster.hosts import NO_SHARING, Machines
from ralnode.engine.events import DeleteBlocks, ReleaseBlocks
from ralnode.engine.replication.fetch_scheduler import PEERS_ASKED_MAX
from ralnode.engine.replication.have import Flags, HaveRequest, HaveResponse

BATCH_KEYS: Final = 4096
_GOLDEN_TURN: Final = 0.618
"""Each batch begins so much further round the table: blocks that cannot go yet hold up no others."""
_ANSWER_SECONDS: Final = 5.0
_PAUSE_SECONDS: Final = (2.0, 5.0, 15.0, 30.0, 60.0)
"""After a batch in which no block could go: the nodes that should have these blocks are still fetching them."""


@dataclass(slots=True)
class _Batch:
    number: int
    question: HaveRequest
    copies: npt.NDArray[np.int64]
    """How many were wanted when it began."""
    needed: npt.NDArray[np.int64]
    """On how many machines other nodes must have a copy."""
    marked: Flags
    """Withdrawn; the others were taken back."""
    machines: Machines
    asked_at: float
    vouched: dict[NodeId, Flags] = field(default_factory=dict)
    waiting: set[NodeId] = field(default_factory=set)
    is_committing: bool = False

    @property
    def keys(self) -> Keys:
        return self.question.keys


class ReplicaReleaser:
    """One batch at a time."""

    def __init__(self, me: NodeId, table: BlockTable, rng: Random) -> None:
        self.me = me
        self.least_copies = 2
        """1 when the owner of this node accepts that files are on one machine only once it has gone."""
        self._table = table
        self._rng = rng
        self._batch: _Batch | None = None
        self._next_number = 1
        self._of_no_file: dict[int, Keys] = {}
        """By the number of their `ReleaseBlocks`, while it is under way."""
        self._failures = 0
        self._at = 0.0

    # --- what has happened ------------------------------------------------------------------------------------------

    def soon(self, now_seconds: float) -> None:
        """The plan has changed, a peer has come, or others have got copies."""
        self._failures, self._at = 0, min(self._at, now_seconds + self._rng.random())

    def stored(self, now_seconds: float) -> None:
        """Copies have come. The plan may give them to others by now."""
        if self._at == float("inf"):
            self._at = now_seconds

    def answered(self, peer: NodeId, question: HaveRequest, answer: HaveResponse) -> None:
        batch = self._batch
        if batch is not None and question is batch.question and peer in batch.waiting:
            batch.waiting.discard(peer)
            batch.vouched[peer] = answer.copies

    def unanswered(self, peer: NodeId, question: HaveRequest) -> None:
        if self._batch is not None and question is self._batch.question:
            self._batch.waiting.discard(peer)

    def keeps(self, keys: Keys) -> None:
        """Something that was added here relies on these copies: they stay. `keys` ascending."""
        if self._batch is not None and not self._batch.is_committing:
            self._batch.marked &= ~within(self._batch.keys, keys)

    def ended(self, number: int, count: int, now_seconds: float) -> None:
        """A `ReleaseBlocks` is over, and so many have become cache."""
        self._of_no_file.pop(number, None)
        if self._batch is not None and self._batch.number == number:
            self._pause(now_seconds, has_failed=count == 0)

    def of_no_file(self, keys: Keys) -> ReleaseBlocks:
        """For blocks that no file has: nobody has to vouch for them. Until they are cache this node does not vouch for them either, even
        if a new file has them."""
        number, self._next_number = self._next_number, self._next_number + 1
        self._of_no_file[number] = distinct(keys)
        return ReleaseBlocks(number, keys)

    def erase(self, keys: Keys) -> DeleteBlocks:
        """As `of_no_file`, for what a user has deleted for good."""
        number, self._next_number = self._next_number, self._next_number + 1
        self._of_no_file[number] = keys
        return DeleteBlocks(number, keys)

    @property
    def leaving_count(self) -> int:
        """Blocks of no file that the store is still busy with."""
        return sum(map(len, self._of_no_file.values()))

    def erased(self, number: int) -> None:
        self._of_no_file.pop(number, None)

    # --- questions --------------------------------------------------------------------------------------------------

    def answer(self, question: HaveRequest, asker: NodeId, *, is_behind: bool) -> HaveResponse:
        """What this node has of these blocks. It may take marks back for an asker that wants to let go of its own copies.
        `is_behind`: it does not know all records that the asker knows."""
        held = self._table.held_of(question.keys)
        withdrawn = self._withdrawn(question.keys, is_yielding=question.seen is not None and self.me < asker)
        return HaveResponse((held == COPY) & ~withdrawn & (not is_behind), held != ABSENT, is_behind)

    def _withdrawn(self, keys: Keys, *, is_yielding: bool) -> Flags:
        batch, leaving = self._batch, np.zeros(len(keys), bool)
        for each in self._of_no_file.values():
            leaving |= within(keys, each)
        if batch is None:
            return leaving
        at = np.minimum(np.searchsorted(batch.keys, keys), len(batch.keys) - 1)
        same = batch.keys[at] == keys
        if is_yielding and not batch.is_committing:
            batch.marked[at[same]] = False
        withdrawn: Flags = leaving | (same & batch.marked[at])
        return withdrawn

    def wake_at(self, now_seconds: float) -> float:
        """When to call `commit` and `begin` again although nothing has happened."""
        if self._batch is None:
            return self._at if self._at > now_seconds else float("inf")
        return float("inf") if self._batch.is_committing else self._batch.asked_at + _ANSWER_SECONDS

    # --- decisions --------------------------------------------------------------------------------------------------

    def begin(
        self,
        live: Sequence[Peer],
        nodes: Sequence[NodeId],
        seen: Mapping[bytes, int],
        now_seconds: float,
        machines: Machines = NO_SHARING,
    ) -> list[tuple[Peer, HaveRequest]]:
        """Withdraws some copies and says whom to ask. `nodes`: those of the plan in force; `seen`: how far everybody's records are
        known at this moment."""
        if self._batch is not None or now_seconds < self._at or not self._table.is_planned:
            return []
        peers = [peer for peer in live if peer.id is not None]
        others = machines.count(node for node in nodes if node != self.me)
        surplus = self._table.select(is_planned=False, held=COPY, turn=self._next_number * _GOLDEN_TURN % 1)
        able = (rows[self._needed(rows, others) > 0] for rows in surplus)
        if not peers or not len(rows := Rows.gathered(able, BATCH_KEYS)):
            self._at = float("inf")  # until something changes
            return []
        if len(peers) > PEERS_ASKED_MAX:
            peers, chosen = self._some(peers, rows, self._needed(rows, others), nodes)
            rows = rows[chosen]
        start = self._rng.randrange(max(0, len(rows) - BATCH_KEYS) + 1)
        rows = rows[start : start + BATCH_KEYS]
        needed, copies = self._needed(rows, others), rows.copies.astype(np.int64)
        question, number = HaveRequest(rows.keys, dict(seen)), self._next_number
        self._next_number += 1
        self._batch = _Batch(number, question, copies, needed, np.ones(len(rows), bool), machines, now_seconds)
        self._batch.waiting = {peer.id for peer in peers if peer.id is not None}
        return [(peer, question) for peer in peers]

    def commit(self, now_seconds: float, *, is_certain: bool = True) -> list[ReleaseBlocks]:
        """When everybody has answered, or had the time to: what others have becomes cache, the other marks go. `is_certain`: of every
        known file it is known of which blocks it is made; a new one may want more copies."""
        batch = self._batch
        if batch is None or batch.is_committing or (batch.waiting and now_seconds < batch.asked_at + _ANSWER_SECONDS):
            return []
        rows, found = self._table.lookup(batch.keys)
        batch.marked &= found & (batch.machines.copies(batch.vouched, len(found)) >= batch.needed)
        batch.marked[found] &= rows.copies <= batch.copies[found]  # a new file may want more of them
        if not is_certain or not batch.marked.any():
            self._pause(now_seconds, has_failed=True)
            return []
        batch.is_committing = True
        return [ReleaseBlocks(batch.number, batch.keys[batch.marked])]

    def _needed(self, rows: Rows, machine_count: int) -> npt.NDArray[np.int64]:
        """Return on how many of so many other machines each block must be; 0 where that many would not be enough."""
        needed = np.minimum(rows.copies.astype(np.int64), machine_count)
        if self.least_copies < 2 and rows.owners:  # not all copies have a place
            needed = np.minimum(needed, np.maximum((rows.owner_table() >= 0).sum(axis=0), 1))
        return np.where(needed >= np.minimum(rows.copies, self.least_copies), needed, 0)

    def _pause(self, now_seconds: float, *, has_failed: bool) -> None:
        self._batch = None
        self._failures = self._failures + 1 if has_failed else 0
        pause = _PAUSE_SECONDS[min(self._failures, len(_PAUSE_SECONDS)) - 1] if has_failed else 0.0
        self._at = now_seconds + pause * (0.5 + self._rng.random())

    def _some(
        self, peers: Sequence[Peer], rows: Rows, needed: npt.NDArray[np.int64], nodes: Sequence[NodeId]
    ) -> tuple[list[Peer], Flags]:
        """In a large cluster: a few peers, and the blocks for which they suffice. Those are asked that should have them."""
        owners = rows.owner_table()
        if not len(owners):
            return self._rng.sample(peers, PEERS_ASKED_MAX), np.ones(len(rows), bool)
        first = owners[:, self._rng.randrange(len(rows))]
        places, counts = np.unique(owners[owners >= 0], return_counts=True)
        frequent = places[np.argsort(-counts, kind="stable")]
        asked = list(dict.fromkeys([*first[first >= 0].tolist(), *frequent.tolist()]))[:PEERS_ASKED_MAX]
        ids = {nodes[place] for place in asked}
        return [peer for peer in peers if peer.id in ids], np.isin(owners, asked).sum(axis=0) >= needed

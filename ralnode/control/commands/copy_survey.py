"""Finds out which files would suffer if some nodes were gone. Every command and page that takes a node away asks
`survey_copies`, and copy_warnings.py puts the result into words.

The survey asks the online nodes about every block, with the have request that all releases answer. Neither the plan nor
the status counts, and neither does a copy on a node that is offline, is about to stop or does not answer.
"""

from __future__ import annotations

import asyncio
import heapq
from collections import Counter
from collections.abc import Callable, Mapping, Sequence, Set
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final

import numpy as np

from ralnode.api import Keys, NodeId, RalnodeError, Root
from ralnode.api.limits import KEYS_MAX
from ralnode.catch_up.summary import request_summary
from ralnode.control.access import ControlAccess
from ralnode.core.clock import clock
from ralnode.engine.blockmap.block_rows import ABSENT, COPY
from ralnode.engine.blockmap.root_numbers import Numbers
from ralnode.engine.health.replica_reports import has_disk_problem
from ralnode.engine.pool_view import PoolView
from ralnode.engine.replication.have import HaveResponse
from ralnode.namespace.query import totals
from ralnode.namespace.query.by_content import ShownFile, shown_files
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.snapshots.catalogue import with_references
from ralnode.util.phrases import counted, join_words

ROOTS_PER_QUERY: Final = 500
"""The most roots in one query, so that other reads of the namespace are served in between."""
_SETTLE_SECONDS: Final = 5.0
"""The longest wait for this node to learn the pool's files, and for its peers to catch up with it."""
_SURVEY_SECONDS: Final = 15.0
"""The limit for a whole survey. A failing disk must not hold up the command that stops its node."""
_POLL_SECONDS: Final = 0.05
_EXAMPLES_MAX: Final = 10


@dataclass(slots=True)
class FileList:
    """Some present files, of which only the first paths are kept. A folder that came by its CID counts as one."""

    count: int = 0
    paths: list[str] = field(default_factory=list)
    folders: Counter[str] = field(default_factory=Counter)
    """The number of these files in each top-level folder."""

    def add(self, files: Sequence[ShownFile]) -> None:
        paths = [file.path for file in files if file.size_bytes or file.is_folder]
        self.count += len(paths)
        self.paths = heapq.nsmallest(_EXAMPLES_MAX, [*self.paths, *paths])
        self.folders.update(path.partition("/")[0] for path in paths if "/" in path)


@dataclass(slots=True)
class Outlook:
    """The state of the files without the leaving nodes. Each file is listed by its worst block."""

    unreadable: FileList = field(default_factory=FileList)
    uncopied: FileList = field(default_factory=FileList)
    """The files that could still be read, but only from a cache, a laptop or a linked original."""
    single: FileList = field(default_factory=FileList)
    """The files that ask for several copies, and would be left with one."""
    endangered_roots: Sequence[Root] = ()
    """The contents that would have no copy or could not be checked, those in the trash included."""
    empty_count: int = 0
    """The number of unreadable files without bytes. They are unreadable only if no other node stays."""
    unconfirmed: Sequence[str] = ()
    """The names of the staying members whose copies could not be counted."""
    doubt: str = ""
    """The reason why more files may be affected than are listed, or an empty string."""

    @property
    def unreadable_count(self) -> int | None:
        """The number of files that would be unreadable, or None if none was found but the survey cannot tell."""
        count = self.unreadable.count + self.empty_count
        return None if self.doubt and not count else count


async def survey_copies(
    node: ControlAccess, leaving: Set[NodeId], *, is_erasure: bool = False, will_hand_over: bool = False
) -> Outlook:
    """Find the files that would lose copies without the `leaving` nodes. A failure is reported as the outlook's doubt.

    A leaving node that cannot be asked may have any block. For an erasure, a peer's copies count only if it has a sound
    disk, and the same files and plan as this node. If the nodes `will_hand_over` their blocks, the files without a copy
    elsewhere get one, and so are listed as `single` too.
    """
    try:
        async with asyncio.timeout(None if is_erasure else _SURVEY_SECONDS):
            doubt = await wait_for_files(node, partial(_have_peers_settled, node.engine) if is_erasure else None)
            outlook = await _Survey(node, leaving, is_erasure=is_erasure).run(will_hand_over=will_hand_over)
    except TimeoutError:
        return Outlook(doubt=f"{node.engine.me.name} could not count the copies within {_SURVEY_SECONDS:.0f} s")
    except RalnodeError as error:
        if is_erasure:
            raise
        return Outlook(doubt=f"{node.engine.me.name} could not count the copies ({error})")
    outlook.doubt = doubt or outlook.doubt
    return outlook


async def wait_for_files(node: ControlAccess, is_ready: Callable[[], bool] | None = None) -> str:
    """Wait a short time until this node knows the files of its online peers, and `is_ready` agrees. Return why it may
    not know all files, or an empty string.
    """
    engine = node.engine
    unheard = set(engine.live_others())

    async def pull(peer: NodeId) -> None:
        await node.catch_up.pull_while_live(peer)
        unheard.discard(peer)

    with suppress(TimeoutError):
        async with asyncio.timeout(_SETTLE_SECONDS):
            await asyncio.gather(*map(pull, tuple(unheard)))
            merged = await node.namespace_db.version_vector()
            await node.namespace_db.gate.try_flushing()
            while True:
                is_current = not merged.ahead_of(engine.version_vector())
                if is_current and _has_listed_files(engine) and (is_ready is None or is_ready()):
                    break
                await asyncio.sleep(_POLL_SECONDS)

    name = engine.me.name
    if engine.is_loading or engine.active_plan is None:
        return f"{name} has just started, and is still reading its list of files"
    if engine.content_set.is_lost:
        return f"the list of files on {name} is incomplete"
    if names := sorted(info.name for info in engine.nodes() if info.id in unheard):
        return f"{name} has not got the latest changes of {join_words(names)}"
    return ""


def _has_listed_files(engine: PoolView) -> bool:
    """Tell whether this node has a plan, and knows the blocks of all files that are not known to be unreadable."""
    if engine.is_loading or engine.active_plan is None:
        return False
    return engine.is_listed() or bool(np.isin(_unlisted(engine), _damaged(engine)).all())


def _unlisted(engine: PoolView) -> Numbers:
    """Return the contents whose blocks this node does not know."""
    known = engine.content_set.known.numbers()
    return known[~engine.table.listed.flags[known]]


def _damaged(engine: PoolView) -> Numbers:
    return engine.damage(clock()).numbers


def _have_peers_settled(engine: PoolView) -> bool:
    return all(_can_confirm(engine, peer) for peer in engine.live_storing())


def _can_confirm(engine: PoolView, peer: NodeId) -> bool:
    """Tell whether a peer's replicas may count for an erasure. Its plan must equal this node's, since that shows that
    it has the interior nodes of the same files.
    """
    plan, info = engine.active_plan, engine.node(peer)
    if plan is None or info is None or info.laptop or has_disk_problem(info):
        return False
    return engine.table.is_planned and info.report.digest == plan.digest


class _Survey:
    """One round of questions about all blocks."""

    def __init__(self, node: ControlAccess, leaving: Set[NodeId], *, is_erasure: bool) -> None:
        engine = node.engine
        self._node = node
        self._engine = engine
        self._leaving = leaving
        self._version_vector = engine.version_vector() if is_erasure else None
        self._asked = {
            peer for peer in engine.live_others() if not is_erasure or peer in leaving or _can_confirm(engine, peer)
        }
        """The peers that have answered every request so far."""
        self._checking: set[NodeId] = set()
        """The peers that have just started, and may have more than they say."""

    async def run(self, *, will_hand_over: bool) -> Outlook:
        engine, table = self._engine, self._engine.table
        # A question about a made-up block drops the peers that do not answer, even if the pool has no blocks.
        found = [await self._classify(np.zeros(1, np.uint64))]
        await self._drop_stopping_peers()
        for keys, _ in table.keys_where(lambda rows: np.ones(len(rows), bool)):
            for start in range(0, len(keys), KEYS_MAX):
                part = await self._classify(keys[start : start + KEYS_MAX])
                found.append(part)

        # The numbers of files are valid only until the next `await`, so they are turned into roots at once.
        unreadable, uncopied, single = map(self._files_with, zip(*found, strict=True))
        unlisted = _unlisted(engine)
        endangered_roots = table.roots.at(np.union1d(uncopied, unlisted))
        lost_lists = np.intersect1d(unlisted, _damaged(engine))
        unchecked_roots = table.roots.at(np.setdiff1d(unlisted, lost_lists))
        single = np.union1d(single, uncopied) if will_hand_over else np.setdiff1d(single, uncopied)
        single_roots = table.roots.at(single[engine.content_set.options_at(single).copies > 1])
        uncopied_roots = table.roots.at(np.setdiff1d(uncopied, unreadable))
        if not self._leaving <= set(engine.live()):  # an offline node may have the lists of blocks that are lost
            unreadable = np.union1d(unreadable, lost_lists)
        unreadable_roots = table.roots.at(unreadable)

        outlook = Outlook(endangered_roots=endangered_roots, unconfirmed=self._unconfirmed())
        outlook.unreadable = await self._list(unreadable_roots)
        outlook.uncopied = await self._list(uncopied_roots)
        outlook.single = await self._list(single_roots)
        if {engine.me.id, *self._asked} <= self._leaving:
            outlook.empty_count = await self._node.namespace.read(
                lambda txn: totals.count_files_without_bytes(txn.table)
            )
        if count := (await self._list(unchecked_roots)).count:
            outlook.doubt = f"{engine.me.name} does not know the blocks of {counted(count, 'file')} yet"
        return outlook

    async def _drop_stopping_peers(self) -> None:
        """Stop counting on the peers that were told to stop. They go on answering for some seconds."""
        peers = tuple(self._asked - self._leaving)
        requests = (request_summary(self._node.transport, self._engine.peer(peer)) for peer in peers)
        summaries = await asyncio.gather(*requests)
        for peer, summary in zip(peers, summaries, strict=True):
            if summary is not None and summary.is_stopping:
                self._asked.discard(peer)

    async def _classify(self, keys: Keys) -> tuple[Keys, Keys, Keys]:
        """Return those of the leaving nodes' blocks that no other node could send, those that would have no replica,
        and those that would be left with replicas on one machine.
        """
        answers = await self._ask(keys)
        machines = self._engine.machines()
        staying = {node: answer for node, answer in answers.items() if node not in self._leaving}
        are_readable = np.zeros(len(keys), bool)
        for answer in staying.values():
            are_readable |= answer.there
        counts_after = machines.copies({node: answer.copies for node, answer in staying.items()}, len(keys))

        are_leaving = np.zeros(len(keys), bool)
        copies_before = {node: answer.copies for node, answer in answers.items()}
        for node in self._leaving:
            if node in answers and not answers[node].is_behind:
                are_leaving |= answers[node].there
            else:
                are_leaving[:] = True
                copies_before[node] = np.ones(len(keys), bool)
        counts_before = machines.copies(copies_before, len(keys))
        are_single = (counts_after == 1) & (counts_before > 1)
        return keys[are_leaving & ~are_readable], keys[are_leaving & (counts_after == 0)], keys[are_single]

    async def _ask(self, keys: Keys) -> Mapping[NodeId, HaveResponse]:
        """Return what this node and the peers have of these blocks. A peer that fails to answer is not asked again."""
        engine, peers = self._engine, tuple(self._asked)
        requests = (self._node.finder.ask_about(engine.peer(peer), keys, self._version_vector) for peer in peers)
        answers = {}
        for peer, answer in zip(peers, await asyncio.gather(*requests), strict=True):
            if answer is None or (answer.is_behind and self._version_vector is not None):
                self._asked.discard(peer)
                continue
            answers[peer] = answer
            if answer.is_behind:
                self._checking.add(peer)
        if not engine.usage.unreadable_reason:
            held = engine.table.held_of(keys)
            answers[engine.me.id] = HaveResponse((held == COPY) & (not engine.me.laptop), held != ABSENT)
        return answers

    def _files_with(self, parts: Sequence[Keys]) -> Numbers:
        table = self._engine.table
        return table.files_with(table.lookup_in_parts(np.concatenate(parts)))

    def _unconfirmed(self) -> list[str]:
        engine = self._engine
        accounted = {engine.me.id, *self._leaving, *(self._asked - self._checking)}
        storing = (info for info in engine.nodes() if not info.laptop and engine.is_member(info))
        return sorted(info.name for info in storing if info.id not in accounted)

    async def _list(self, roots: Sequence[Root]) -> FileList:
        files = FileList()
        for start in range(0, len(roots), ROOTS_PER_QUERY):
            part = roots[start : start + ROOTS_PER_QUERY]
            files.add(await self._node.namespace.read(partial(_shown_with, roots=part)))
        return files


def _shown_with(txn: ReadTransaction, roots: Sequence[Root]) -> list[ShownFile]:
    return with_references(txn.table, shown_files(txn.table, roots))

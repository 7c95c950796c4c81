"""`FetchScheduler` decides which missing blocks of this node's share to fetch now, and from whom. `Replicator` drives
it.

Cached and linked blocks become replicas first. For the rest, it sends peers a have request for a *window* of some
thousand blocks, and then gives each peer a fetch task, rarest blocks first. High priority comes before low, and first
replicas before second ones. Reads for users do not pass through here; see blocks/finder.py.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import Final

import numpy as np
import numpy.typing as npt

from ralnode.api import Keys, NodeId, Peer, Usage, limits
from ralnode.engine.blockmap.block_rows import CACHED, LINKED, Rows
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.blockmap.key_sets import NO_KEYS, extended, union, within
from ralnode.engine.events import CopyLinked, Effect, FetchBlocks, FetchEnded, KeepBlocks
from ralnode.engine.replication.have import Flags, HaveRequest, HaveResponse
from ralnode.util.quantities import format_size

WINDOW_KEYS: Final = 16_384
"""The most blocks in one window, which is 16 GiB of the usual blocks."""
PEERS_ASKED_MAX: Final = 16
_ANSWER_SECONDS: Final = 1.0
"""The time to wait for all peers' responses, which show the rarest blocks. After that, the responses so far are
used.
"""
_FRESH_SECONDS: Final = 5.0
"""After this a peer without work is asked again: it may have got blocks meanwhile."""
_WRITER_SPARED_SECONDS: Final = 30.0
"""For this long, a window takes nothing from a recent writer that another peer can send. On a slow link, those copies
would stall the writer's next pushes until an SMB client gives up.
"""
_NOWHERE_SECONDS: Final = (5.0, 10.0, 20.0, 40.0, 60.0)
"""The growing pauses between searches for blocks that no reachable node has."""
_BACKOFF_SECONDS: Final = (1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 60.0)
_BAD_BYTES_BACKOFF_SECONDS: Final = 600.0
"""A peer that sent wrong bytes is left alone for ten minutes."""
_NEARLY_DONE_BYTES: Final = limits.FETCH_BYTES_PER_TASK // 2
"""A peer gets its next task when less than this much of its current task is not yet durable. That leaves no gap even if
the disk lags behind the stream, and half of the time two streams share this node's cores.
"""
_REFUSED_SECONDS: Final = 60.0
"""The pause after the store had no room for a single block. Other programs may have filled and freed the disk between
two measurements.
"""
CANCELLED: Final = "cancelled"
"""The reason given for a fetch that this node cancelled itself. It does not count against the peer."""
_DISK_MARGIN_BYTES: Final = 4 * limits.MIB


@dataclass(slots=True)
class _Task:
    keys: Keys
    """The blocks that have not arrived yet, ascending."""
    left_bytes: int
    holder: NodeId | None = None
    """The peer that sends the blocks, or None if they are copied from a linked file."""


@dataclass(slots=True)
class _Window:
    """Blocks that peers were asked about."""

    request: HaveRequest
    sizes: npt.NDArray[np.uint32]
    open: Flags
    """A flag for each block that is not yet part of a task."""
    copies: npt.NDArray[np.int64]
    opened_at: float
    asked_at: float = 0.0
    there: dict[NodeId, Flags] = field(default_factory=dict)
    """The flags of the blocks that each peer can send."""
    waiting: set[NodeId] = field(default_factory=set)
    unsure: set[NodeId] = field(default_factory=set)
    """The asked peers that have not answered, or that were still checking their store when they did."""

    @property
    def keys(self) -> Keys:
        return self.request.keys


@dataclass(slots=True)
class _Backoff:
    failures: int
    until: float


class FetchScheduler:
    """The fetch tasks under way, the current window, the peers' backoffs, and the space left in the store."""

    def __init__(self, table: BlockTable, rng: Random) -> None:
        self.full_reason = ""
        """The reason why planned blocks cannot be fetched for lack of space, with a remedy, or ""."""
        self.nowhere: Keys = np.empty(0, np.uint64)
        """The missing blocks that no reachable node has."""
        self.maybe_elsewhere: Keys = NO_KEYS
        """The blocks of `nowhere` about which a live peer gave no final answer in the latest search."""
        self._not_now: Keys = self.nowhere
        """The missing blocks that are postponed until `_retry_at`, because no peer has them, or only peers in
        backoff.
        """
        self._nowhere_checked_for: object = None
        self._table = table
        self._rng = rng
        self._next_task = 1
        self._tasks: dict[int, _Task] = {}
        self._window: _Window | None = None
        self._is_new = False
        """Whether there may be more to fetch than when the last window was opened."""
        self._is_keeping = False
        self._postponed_count = 0
        self._retry_at = float("inf")
        self._backoffs: dict[NodeId, _Backoff] = {}
        self._usage = Usage(0, 0)
        self._stored_since_usage_bytes = 0
        self._offer_bytes: int | None = None
        """The size of this node's replicas at which fetches stop, or None if they may use the store's reserve."""
        self._has_priority = False
        """Whether the blocks that are next have a priority above 0. They may always use the reserve."""
        self._refusal = ""
        """The store's latest refusal for lack of space. The store counts more exactly than this class."""
        self._refused_until = 0.0
        self._task_bytes_max = limits.FETCH_BYTES_PER_TASK
        """The size limit of a task. It is halved when the store refuses a task, and doubles when a task succeeds. A store
        withholds room that its usage shows as free, so a nearly full node can find its real room only by trying.
        """
        self._shortage = ""
        """The reason why no missing block fitted at the last attempt."""
        self._free_bytes_least = 0
        """The least that the disk had free since that refusal."""

    # --- what has happened ------------------------------------------------------------------------------------------

    def retry_now(self, *, with_postponed: bool = True) -> None:
        """Look for missing blocks again, because the plan or the store has changed. With `with_postponed`, also retry the
        postponed blocks.
        """
        self._is_new = True
        if with_postponed:
            self._not_now, self._postponed_count, self._retry_at = self.nowhere[:0], 0, float("inf")

    def usage_measured(self, usage: Usage) -> None:
        """Take a new measurement of the store. Forget its refusal if its usage has changed, a reservation has ended,
        its capacity has grown, or the disk has more free space.
        """
        before, room_bytes = self._usage, self.room_bytes
        self._usage, self._stored_since_usage_bytes = usage, 0
        self._is_new |= self.room_bytes > room_bytes  # also when it was only reserved, or counted twice
        self._free_bytes_least = min(self._free_bytes_least, usage.disk_free_bytes)
        has_changed = usage.capacity_bytes > before.capacity_bytes or _taken(usage) != _taken(before)
        has_changed |= usage.reserved_bytes < before.reserved_bytes
        if has_changed or usage.disk_free_bytes > self._free_bytes_least + _DISK_MARGIN_BYTES:
            self._refusal = ""
            self._is_new = True

    def answered(self, peer: NodeId, request: HaveRequest, answer: HaveResponse) -> None:
        """Record a peer's have response. Ignore responses to earlier requests."""
        window = self._window
        if window is not None and request is window.request and peer in window.waiting:
            window.waiting.discard(peer)
            window.there[peer] = answer.there
            window.copies += answer.copies
            if not answer.is_behind:
                window.unsure.discard(peer)

    def unanswered(self, peer: NodeId, request: HaveRequest) -> None:
        if self._window is not None and request is self._window.request:
            self._window.waiting.discard(peer)

    def kept(self) -> None:
        """Note that a `KeepBlocks` has ended."""
        self._is_keeping, self._is_new = False, True

    def blocks_stored(self, task: int, keys: Keys, size_bytes: int) -> None:
        self._stored_since_usage_bytes += size_bytes
        if len(keys) and not len(self.nowhere):  # copying goes on: single misses must not add up to long waits
            self._postponed_count = 0
        if task in self._tasks:
            found = self._tasks[task]
            found.keys = found.keys[~within(found.keys, np.sort(keys))]
            found.left_bytes = max(0, found.left_bytes - size_bytes)

    def ended(self, event: FetchEnded, now_seconds: float) -> None:
        """End a task, and reopen the blocks that did not arrive. A peer that ended without an error counts as lacking
        them; otherwise a peer that keeps claiming them would be asked for ever.
        """
        done = self._tasks.pop(event.task, None)
        if done is None:
            return
        self._reopen(done, now_seconds, has_failed=bool(event.reason))
        if not event.reason:
            self._task_bytes_max = min(max(2 * self._task_bytes_max, limits.MIB), limits.FETCH_BYTES_PER_TASK)
        if event.full and len(done.keys) > 1:
            self._task_bytes_max = done.left_bytes // 2
        elif event.full:
            self._task_bytes_max = limits.FETCH_BYTES_PER_TASK
            self._refusal, self._free_bytes_least = event.reason, self._usage.disk_free_bytes
            self._refused_until = now_seconds + _REFUSED_SECONDS
        elif event.reason == CANCELLED or done.holder is None:
            return
        elif event.reason:
            self.peer_failed(done.holder, now_seconds, peer_fault=event.peer_fault)
        else:
            self._backoffs.pop(done.holder, None)

    def _reopen(self, task: _Task, now_seconds: float, *, has_failed: bool) -> None:
        window, self._is_new = self._window, True
        if window is None and not has_failed:
            self._postpone(task.keys, now_seconds)
        if window is None or not len(task.keys):
            return
        at = np.minimum(np.searchsorted(window.keys, task.keys), len(window.keys) - 1)
        at = at[window.keys[at] == task.keys]
        window.open[at] = True
        if not has_failed and task.holder in window.there:
            window.there[task.holder][at] = False

    def peer_failed(self, peer: NodeId, now_seconds: float, *, peer_fault: bool = False) -> None:
        failures = self._backoffs[peer].failures + 1 if peer in self._backoffs else 1
        delay = _BACKOFF_SECONDS[min(failures, len(_BACKOFF_SECONDS)) - 1]
        self._backoffs[peer] = _Backoff(failures, now_seconds + (_BAD_BYTES_BACKOFF_SECONDS if peer_fault else delay))

    # --- queries ----------------------------------------------------------------------------------------------------

    def tasks_from(self, holder: NodeId) -> list[int]:
        return [number for number, task in self._tasks.items() if task.holder == holder]

    def is_backed_off(self, peer: NodeId, now_seconds: float) -> bool:
        return peer in self._backoffs and now_seconds < self._backoffs[peer].until

    def holder_of(self, task: int) -> NodeId | None:
        return self._tasks[task].holder if task in self._tasks else None

    def wake_at(self, now_seconds: float) -> float:
        """Return the time at which to call `schedule` again even if no event arrives."""
        window = self._window
        times = [backoff.until for backoff in self._backoffs.values()] if window is not None else []
        if window is not None:
            times += [window.asked_at + (_ANSWER_SECONDS if window.waiting else _FRESH_SECONDS)]
        times += [self._retry_at, self._refused_until]
        return min((at for at in times if at > now_seconds), default=float("inf"))

    @property
    def is_busy(self) -> bool:
        return bool(self._tasks)

    @property
    def room_bytes(self) -> int:
        """The bytes that the store can still take. Cache counts as free; bytes that are reserved, under way, or stored
        since the last measurement do not.
        """
        usage = self._usage
        free = usage.capacity_bytes - usage.used_bytes + usage.cache_bytes
        if usage.disk_total_bytes:
            free = min(free, usage.disk_free_bytes + usage.cache_bytes - _DISK_MARGIN_BYTES)
        return free - usage.reserved_bytes - self._stored_since_usage_bytes - self._under_way_bytes

    @property
    def _under_way_bytes(self) -> int:
        return sum(task.left_bytes for task in self._tasks.values())

    def _fetchable_bytes(self) -> int:
        """Return the bytes that may still be requested. A node without surplus replicas can always fetch its share."""
        if self._offer_bytes is None or self._has_priority:
            return self.room_bytes
        figures = self._table.figures()
        allowed_bytes = max(self._offer_bytes, figures.planned_bytes)
        return min(self.room_bytes, allowed_bytes - figures.copy_bytes - self._under_way_bytes)

    @property
    def is_disk_short(self) -> bool:
        """Tell whether other data leave less of the disk than the capacity does."""
        usage = self._usage
        return usage.disk_total_bytes > 0 and usage.disk_free_bytes < usage.capacity_bytes - usage.used_bytes

    def _describe_shortage(self, smallest_bytes: int) -> str:
        """Return why not even the smallest block fits, or an empty string if it fits or tasks are still running."""
        if self._tasks or smallest_bytes <= self._fetchable_bytes():
            return ""
        if self.is_disk_short:
            free = format_size(max(0, self._usage.disk_free_bytes))
            return f"its disk is full of other data, {free} are left for ralnode. Make room there; copying then goes on"
        return f"its capacity of {format_size(self._usage.capacity_bytes)} is used"

    # --- decisions --------------------------------------------------------------------------------------------------

    def schedule(
        self,
        live: Sequence[Peer],
        nodes: Sequence[NodeId],
        likely: Collection[NodeId],
        now_seconds: float,
        *,
        has_room_for_all: bool = True,
        offer_bytes: int | None = None,
    ) -> tuple[list[Effect], list[tuple[Peer, HaveRequest]]]:
        """Return new tasks, and the have requests to send. `nodes` are those of the plan, in its order. `likely` are
        the nodes that added files lately, and so have their blocks.

        `has_room_for_all` says whether the plan's nodes can hold every replica. If they cannot, this node's
        surplus replicas may have nowhere to go, so it counts as full although it has some. With `offer_bytes`, surplus
        replicas count against that offer, so that fetches leave the store's reserve free.
        """
        self._offer_bytes = offer_bytes
        if offer_bytes is not None and self.full_reason and self._is_new:
            self._window = None  # A window that has stopped at the offer must not hold up blocks with a priority.
        if not live:
            self.maybe_elsewhere = NO_KEYS
        if now_seconds >= self._retry_at:
            self._is_new, self._not_now, self._retry_at = True, self._not_now[:0], float("inf")
        if self._refusal and now_seconds >= self._refused_until:
            self._refusal, self._is_new = "", True
        will_gain_room = self._shortage and has_room_for_all and self._table.figures().has_surplus
        self.full_reason = self._refusal or ("" if will_gain_room else self._shortage)
        if self._refusal or self._usage.read_only_reason:
            return [], []
        effects: list[Effect] = []
        requests: list[tuple[Peer, HaveRequest]] = []
        if self._window is None and self._is_new:
            effects, requests = self._begin_window(live, nodes, likely, now_seconds)
        window = self._window
        if window is None or (window.waiting and now_seconds < window.asked_at + _ANSWER_SECONDS):
            return effects, requests
        effects += self._assign(window, live, likely, now_seconds)
        self.nowhere = self.nowhere[~within(self.nowhere, window.keys[~window.open])]
        if not window.open.any():
            self._window, self._is_new = None, True
            return effects, requests
        self.full_reason = self._describe_shortage(int(window.sizes[window.open].min()))
        if not self.full_reason and not window.waiting:
            if not self._tasks and not self._claimed(window, live, now_seconds).any():
                self._give_up_for_now(window, self._claimed(window, live), now_seconds)
            elif now_seconds >= window.asked_at + _FRESH_SECONDS:
                requests += self._ask(window, self._to_ask(live, likely), now_seconds)
        return effects, requests

    def _begin_window(
        self, live: Sequence[Peer], nodes: Sequence[NodeId], likely: Collection[NodeId], now_seconds: float
    ) -> tuple[list[Effect], list[tuple[Peer, HaveRequest]]]:
        self._is_new = False
        self.full_reason = self._shortage = ""
        figures = self._table.figures()
        if len(self.nowhere) and self._nowhere_checked_for != (state := (self._table.version, figures)):
            parts = self._table.lookup_in_parts(self.nowhere)
            self.nowhere = np.concatenate([NO_KEYS, *(rows.keys[rows.are_missing] for rows in parts)])
            self._nowhere_checked_for = state
        if not figures.missing_count:
            return [], []
        effects, peers = self._from_here(), self._to_ask(live, likely)
        under_way = union(*(task.keys for task in self._tasks.values()))
        parts = (
            rows[~within(rows.keys, self._not_now) & ~within(rows.keys, under_way)] for rows in self._table.to_fetch()
        )
        if not peers or not len(missing := Rows.gathered(parts, WINDOW_KEYS)):
            return effects, []
        rows = self._next(missing, len(live) > len(peers), [_place(nodes, peer) for peer in peers])
        self._has_priority = bool(rows.priority.max() > 0)
        self.full_reason = self._shortage = self._describe_shortage(int(rows.sizes.min()))
        if self.full_reason:
            return effects, []
        is_open, copies = np.ones(len(rows), bool), np.zeros(len(rows), np.int64)
        self._window = _Window(HaveRequest(rows.keys), rows.sizes, is_open, copies, now_seconds)
        return effects, self._ask(self._window, peers, now_seconds)

    def _from_here(self) -> list[Effect]:
        """Turn cached blocks into replicas, which moves no bytes, and copy linked blocks, one task at a time."""
        effects = list[Effect]()
        if not self._is_keeping and len(cached := self._missing(CACHED, WINDOW_KEYS)):
            self._is_keeping = True
            effects.append(KeepBlocks(cached.keys[: limits.KEYS_MAX]))
        if not any(task.holder is None for task in self._tasks.values()):
            linked = self._missing(LINKED, limits.FETCH_BLOCKS_PER_TASK)
            if len(linked) and (count := self._count(linked.sizes, 1)):
                part = linked[:count]
                effects.append(CopyLinked(self._start(part.keys, part.size_bytes, None), part.keys, part.size_bytes))
        return effects

    def _missing(self, held: int, count: int) -> Rows:
        return Rows.gathered(self._table.select(is_planned=True, held=held), count)

    def _to_ask(self, live: Sequence[Peer], likely: Collection[NodeId]) -> list[Peer]:
        """Return the peers to ask: all of them, or a sample in a large cluster."""
        peers = [peer for peer in live if peer.id is not None]
        if len(peers) <= PEERS_ASKED_MAX:
            return peers
        first = [peer for peer in peers if peer.id in likely][: PEERS_ASKED_MAX // 2]
        rest = [peer for peer in peers if peer not in first]
        return first + self._rng.sample(rest, PEERS_ASKED_MAX - len(first))

    def _next(self, missing: Rows, is_part: bool, places: Sequence[int]) -> Rows:
        """Choose a window of the highest priority and the lowest rank, from a random offset so that nodes ask for
        different blocks. With `is_part` only some peers are asked, so prefer blocks that the plan gives to them.
        """
        if is_part:
            owned = missing.count_owners([place for place in places if place >= 0]) > 0
            missing = missing[owned] if owned.any() else missing
        missing = missing[missing.priority == missing.priority.max()]
        missing = missing[missing.rank == missing.rank.min()]
        if len(missing) > WINDOW_KEYS:
            missing = missing[
                np.sort(np.roll(np.arange(len(missing)), -self._rng.randrange(len(missing)))[:WINDOW_KEYS])
            ]
        return missing

    def _ask(self, window: _Window, peers: Sequence[Peer], now_seconds: float) -> list[tuple[Peer, HaveRequest]]:
        window.asked_at, window.waiting = now_seconds, {peer.id for peer in peers if peer.id is not None}
        window.request, window.unsure = HaveRequest(window.keys), set(window.waiting)
        window.copies[:] = 0
        return [(peer, window.request) for peer in peers]

    def _assign(
        self, window: _Window, live: Sequence[Peer], writers: Collection[NodeId], now_seconds: float
    ) -> list[Effect]:
        effects: list[Effect] = []
        idle = self._idle(live, now_seconds)
        spared = writers if now_seconds < window.opened_at + _WRITER_SPARED_SECONDS else ()
        left_to_others = self._claimed(window, [peer for peer in live if peer.id not in spared], now_seconds)
        for peer in idle:
            if self._stream_count() >= limits.FETCH_TASKS_MAX or peer.id not in window.there:
                continue
            rows = np.flatnonzero(window.open & window.there[peer.id])
            if peer.id in spared:
                rows = rows[~left_to_others[rows]]
            rows = rows[np.argsort(window.copies[rows], kind="stable")]
            count = self._count(window.sizes[rows], len(idle))
            if count:
                rows = np.sort(rows[:count])
                keys, size_bytes = window.keys[rows], int(window.sizes[rows].sum(dtype=np.int64))
                window.open[rows] = False
                effects.append(FetchBlocks(self._start(keys, size_bytes, peer.id), peer, keys, size_bytes))
        return effects

    def _claimed(self, window: _Window, live: Sequence[Peer], now_seconds: float = float("inf")) -> Flags:
        """Return which open blocks some peer claims to have. If a time is given, ignore peers that are in
        backoff then.
        """
        claimed = np.zeros(len(window.keys), bool)
        for peer in live:
            if peer.id in window.there and not self.is_backed_off(peer.id, now_seconds):
                claimed |= window.there[peer.id]
        claimed &= window.open
        return claimed

    def _give_up_for_now(self, window: _Window, claimed: Flags, now_seconds: float) -> None:
        """Postpone the open blocks of this window, so that other blocks do not wait for them."""
        not_found = window.keys[window.open & ~claimed]
        self.nowhere = extended(self.nowhere, not_found)
        marked = self.maybe_elsewhere
        of_other_windows = marked[within(marked, self.nowhere) & ~within(marked, window.keys)]
        self.maybe_elsewhere = extended(of_other_windows, not_found) if window.unsure else of_other_windows
        self._postpone(window.keys[window.open], now_seconds)
        ends = (
            [backoff.until for peer, backoff in self._backoffs.items() if peer in window.there] if claimed.any() else []
        )
        self._retry_at = min([self._retry_at, *(at for at in ends if at > now_seconds)])
        self._window, self._is_new = None, True

    def _postpone(self, keys: Keys, now_seconds: float) -> None:
        if len(keys):
            self._not_now = extended(self._not_now, keys)
            delay = _NOWHERE_SECONDS[min(self._postponed_count, len(_NOWHERE_SECONDS) - 1)]
            self._postponed_count += 1
            self._retry_at = min(self._retry_at, now_seconds + delay * (0.8 + 0.4 * self._rng.random()))

    def _idle(self, live: Sequence[Peer], now_seconds: float) -> list[Peer]:
        idle = [p for p in live if p.id and not self.is_occupied(p.id) and not self.is_backed_off(p.id, now_seconds)]
        self._rng.shuffle(idle)
        idle.sort(key=lambda peer: sum(task.holder == peer.id for task in self._tasks.values()))
        return idle

    def is_occupied(self, peer: NodeId) -> bool:
        """Tell whether a peer has enough to send for now."""
        tasks = [task for task in self._tasks.values() if task.holder == peer]
        return len(tasks) > 1 or sum(task.left_bytes for task in tasks) > _NEARLY_DONE_BYTES

    def _stream_count(self) -> int:
        return sum(task.holder is not None for task in self._tasks.values())

    def _count(self, sizes: npt.NDArray[np.uint32], sharers: int) -> int:
        """Return how many of the first blocks make one task. A small remainder is spread over the `sharers` idle
        peers.
        """
        share = max(16, -(-len(sizes) // max(1, sharers)))
        filled = np.cumsum(sizes[: min(limits.FETCH_BLOCKS_PER_TASK, share)], dtype=np.int64)
        fetchable_bytes = self._fetchable_bytes()
        fitting = int(np.searchsorted(filled, min(self._task_bytes_max, fetchable_bytes), side="right"))
        return max(fitting, 1 if len(filled) and filled[0] <= fetchable_bytes else 0)

    def _start(self, keys: Keys, size_bytes: int, holder: NodeId | None) -> int:
        number, self._next_task = self._next_task, self._next_task + 1
        self._tasks[number] = _Task(keys, size_bytes, holder)
        return number


def _taken(usage: Usage) -> int:
    return usage.used_bytes - usage.cache_bytes


def _place(nodes: Sequence[NodeId], peer: Peer) -> int:
    return nodes.index(peer.id) if peer.id in nodes else -1

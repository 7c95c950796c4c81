"""`LastContact` knows the storing peers whose changes this node may lack, and since when.

The peers that are running when this node stops or pauses become *unheard*. A peer is *heard* once this node has caught up
with it, or with a node that has heard it. An absence makes a node forget whom it has heard. So a machine that stayed on
vouches for one that is off, but machines that were off or asleep together do not. A node also inherits the unheard peers
of each node with which it catches up.

The record is a document in the block store's index, so it survives a power cut.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping, Set
from dataclasses import dataclass, field
from typing import Any, Final

from ralnode.api import Liveness, NodeId
from ralnode.catch_up.members import is_on_this_machine, storing_members
from ralnode.catch_up.summary import UNIX_MS_MAX, Summary
from ralnode.engine.events import SaveState
from ralnode.engine.pool_view import PoolView

DOCUMENT: Final = b"node/last contact"
_SAVE_INTERVAL_MS: Final = 60_000
"""The least time between two saves that only renew the time."""
_IDLE_SAVE_INTERVAL_MS: Final = 6 * 3_600_000
"""The same for an idle node, whose disk should sleep. A power cut seems longer than it was by at most this time."""
LONG_MS: Final = 24 * 3_600_000
"""The time off beyond which the list is old, however the node had ended."""


class LastContact:
    """The record of one node. `save` queues a document for the disk."""

    def __init__(self, engine: PoolView, save: Callable[[SaveState], None]) -> None:
        self.unix_ms = 0
        """The latest time at which the node is known to have had no unheard peer."""
        self.absence = Absence()
        self._engine = engine
        self._save = save
        self._heard: dict[NodeId, int] = {}
        """For each heard peer, the Unix time in ms at which this node or its witness last saw that peer online."""
        self._cut_off: set[NodeId] = set()
        """The heard peers that were found dead, and with which this node has not caught up since."""
        self._peers_at_pause: frozenset[NodeId] = frozenset()
        self._unheard: set[NodeId] = set()
        self._has_caught_up = True
        """Whether the node has caught up with another machine since its latest pause."""
        self._saved_peers: frozenset[NodeId] = frozenset()
        self._saved_absence: dict[str, Any] = self.absence.encode()
        self._saved_awake_ms = 0
        self._saved_latest_ms = 0
        self._has_stopped = False

    def load(self, documents: Mapping[bytes, bytes]) -> None:
        """Read the record of the previous run. Raise ValueError if it is damaged."""
        if DOCUMENT not in documents:
            return
        match json.loads(documents[DOCUMENT]):
            case {"unix_ms": int(unix_ms), "peers": list(peers)} as record if 0 <= unix_ms <= UNIX_MS_MAX:
                self.absence = Absence.decode(record)
                self._saved_absence = self.absence.encode()
                self._saved_peers = decode_peers(peers)
                self.unix_ms = unix_ms
            case _:
                raise ValueError("it lacks the time or the peers")

    @property
    def is_in_doubt(self) -> bool:
        """Tell whether the node has unheard peers, and has caught up with no other machine."""
        return not self._has_caught_up and bool(self.unheard_peers())

    def is_list_old(self, unix_ms: int) -> bool:
        """Tell whether the node may lack changes of another machine, after an absence that makes this likely."""
        return self.absence.makes_list_old(self._on_other_machines(self.unheard_peers()), unix_ms)

    def _on_other_machines(self, peers: Iterable[NodeId]) -> frozenset[NodeId]:
        return frozenset(peer for peer in peers if not is_on_this_machine(self._engine, peer))

    def heard_peers(self) -> Mapping[NodeId, int]:
        """Return the peers for whose changes this node vouches, each with the Unix time in ms up to which it does."""
        return self._heard

    def unheard_peers(self) -> frozenset[NodeId]:
        """Return the storing members whose changes since `unix_ms` may be missing here."""
        if not self._unheard or self._engine.me.laptop:
            return frozenset()
        return storing_members(self._engine) & self._unheard

    def complete_until_ms(self) -> int | None:
        """Return the time after which this node may lack changes, or None if it lacks none.

        Peers that have gone offline since this node's latest absence count too, since they may only be cut off. They
        count until their changes have arrived.
        """
        members = storing_members(self._engine)
        times = [self.unix_ms] if self.unheard_peers() else []
        for peer, seen_unix_ms in self._heard.items():
            if peer in members and self._is_cut_off(peer):
                times.append(seen_unix_ms)
        return min(times, default=None)

    def _is_cut_off(self, peer: NodeId) -> bool:
        return peer in self._cut_off or self._engine.liveness(peer) is Liveness.DEAD

    def note_absence(self) -> None:
        """Note that the node has been stopped or suspended for so long that any peer may have run meanwhile."""
        self._heard.clear()
        self.absence.note_return()
        self.note_pause()

    def note_pause(self) -> None:
        """Note that the peers which were running have gone on without this node."""
        self._unheard = set(self._saved_peers)
        self._peers_at_pause = self._saved_peers
        for peer in self._unheard:
            self._heard.pop(peer, None)
        self._has_caught_up = False

    def note_caught_up(self, peer: NodeId, summary: Summary, unix_ms: int) -> None:
        """Note that this node has all changes of a peer. A laptop vouches for nothing."""
        info = self._engine.node(peer)
        if info is not None and info.laptop:
            return
        self._heard[peer] = unix_ms
        self._cut_off.discard(peer)
        self._merge_summary(peer, summary)
        self._unheard.difference_update(self._heard)
        doubts_other_machines = bool(self._on_other_machines(self.unheard_peers()))
        if not (doubts_other_machines and is_on_this_machine(self._engine, peer)):
            self._has_caught_up = True

    def _merge_summary(self, witness: NodeId, summary: Summary) -> None:
        """Take over a peer's heard and unheard peers.

        A witness that was offline when this node stopped may only have been cut off. Its earlier sightings prove nothing.
        """
        me = self._engine.me.id
        was_witness_online = witness in self._peers_at_pause
        for peer, seen_unix_ms in summary.heard_peers.items():
            is_outdated = peer in self._unheard and not was_witness_online and seen_unix_ms < self.unix_ms
            if peer != me and not is_outdated:
                self._heard[peer] = max(seen_unix_ms, self._heard.get(peer, 0))
        newly_unheard = summary.unheard_peers.difference(self._heard, self._unheard, [me])
        if newly_unheard:
            self._unheard |= newly_unheard
            self.absence.inherit(newly_unheard)
            self.unix_ms = min(self.unix_ms or UNIX_MS_MAX, summary.last_contact_unix_ms)

    def renew(self, unix_ms: int, ran_ms: int, staying_on: Set[NodeId] | None = None) -> None:
        """Record the peers that are running or unheard now. `ran_ms` is the node's running time since the previous call.

        A node that is stopped in order passes the peers that are `staying_on`, which makes the record final.
        """
        if self._has_stopped:
            return
        for peer in self._heard:
            if self._is_cut_off(peer):
                self._cut_off.add(peer)
            elif self._engine.liveness(peer) is Liveness.ALIVE:
                self._heard[peer] = unix_ms
        peers: frozenset[NodeId] = frozenset()
        unheard: frozenset[NodeId] = frozenset()
        if not self._engine.me.laptop:
            if self._unheard:
                unheard = storing_members(self._engine) & self._unheard
            peers = unheard.union(self._engine.live_storing())
        if not unheard:
            self.unix_ms = unix_ms
        self.absence.advance(self._on_other_machines(unheard), unix_ms, ran_ms)
        if staying_on is not None:
            self._has_stopped = True
            self.absence.stayed_on |= staying_on
        if peers != self._saved_peers or (peers and self._is_save_due()):
            self._save_record(peers)

    def _is_save_due(self) -> bool:
        if self._has_stopped or self.absence.encode() != self._saved_absence:
            return True
        is_busy = self._engine.content_set.latest_ms != self._saved_latest_ms
        interval_ms = _SAVE_INTERVAL_MS if is_busy else _IDLE_SAVE_INTERVAL_MS
        return abs(self.absence.awake_unix_ms - self._saved_awake_ms) >= interval_ms

    def _save_record(self, peers: frozenset[NodeId]) -> None:
        self._saved_peers = peers
        self._saved_absence = self.absence.encode()
        self._saved_awake_ms = self.absence.awake_unix_ms
        self._saved_latest_ms = self._engine.content_set.latest_ms
        record = {
            "unix_ms": self.unix_ms,
            "peers": encode_peers(peers),
            "awake_unix_ms": self._saved_awake_ms,
            **self._saved_absence,
        }
        self._save(SaveState({DOCUMENT: json.dumps(record).encode() if peers else None}))

    def accept_list(self, unix_ms: int) -> None:
        """Let the list count as current until the next absence, and save that. The peers stay unheard."""
        self.absence.accept(unix_ms)
        self._save_record(self._saved_peers)


@dataclass(slots=True)
class Absence:
    """The facts about a node's time away. The sets hold only peers that are unheard, or will be at the next start.

    They decide whether the list of files counts as old. Unheard peers alone do not say so, since every power cut leaves
    some. The list is old if such a peer stayed on when this node was stopped in order, or if this node has been off for
    more than a day since its last contact. Only peers on other machines count. `LastContact` saves the instance.
    """

    awake_unix_ms: int = 0
    """The time of the last contact, plus the time for which the node has run since then.

    The wall clock is ahead of it by the time that the node was off. So a restart adds only its own length, and a clock
    that is corrected after the start corrects the verdict too.
    """
    stayed_on: frozenset[NodeId] = frozenset()
    """The peers that went on running when this node was stopped in order."""
    is_accepted: bool = False
    """Whether the owner has accepted the list. From then on, times off no longer add up, and each counts on its own."""
    _has_run_since_acceptance: bool = field(default=False, init=False)
    """Whether the node has run without a break since then. A jump of its clock is then no absence."""

    def makes_list_old(self, unheard: Set[NodeId], unix_ms: int) -> bool:
        """Tell whether the list is old, given the unheard peers on other machines."""
        if self.stayed_on & unheard:
            return True
        return bool(unheard) and self._is_long(unix_ms)

    def _is_long(self, unix_ms: int) -> bool:
        """A clock that is more than a day behind cannot tell how long the node was off, so that counts as long too."""
        return not self._has_run_since_acceptance and abs(unix_ms - self.awake_unix_ms) > LONG_MS

    def advance(self, unheard: Set[NodeId], unix_ms: int, ran_ms: int) -> None:
        """Note that the node has run for `ran_ms` more, and drop the peers that are no longer unheard."""
        self.stayed_on &= unheard
        self.awake_unix_ms += ran_ms
        if not unheard:
            self.is_accepted = False
            self._has_run_since_acceptance = False
        if not unheard or (self.is_accepted and not self._is_long(unix_ms)):
            self.awake_unix_ms = unix_ms

    def note_return(self) -> None:
        """Note that the node has been stopped or suspended."""
        self._has_run_since_acceptance = False

    def inherit(self, newly_unheard: Set[NodeId]) -> None:
        """Note peers whose changes a witness lacks too. If this node was left behind, they may have run since then."""
        if self.stayed_on:
            self.stayed_on |= newly_unheard

    def accept(self, unix_ms: int) -> None:
        """Let the list count as current until the next absence."""
        self.stayed_on = frozenset()
        self.awake_unix_ms = unix_ms
        self.is_accepted = True
        self._has_run_since_acceptance = True

    def encode(self) -> dict[str, Any]:
        """Return the keys for the record of the last contact, except `awake_unix_ms`, which changes all the time."""
        return {"stayed_on": encode_peers(self.stayed_on), "accepted": self.is_accepted}

    @classmethod
    def decode(cls, record: Mapping[str, Any]) -> Absence:
        """Read the record of the last contact. Raise ValueError if it is damaged."""
        defaults = {"awake_unix_ms": record["unix_ms"], **cls().encode()}  # a stored record may lack these keys
        match {**defaults, **record}:
            case {
                "awake_unix_ms": int(awake_unix_ms),
                "stayed_on": list(stayed_on),
                "accepted": bool(is_accepted),
            } if 0 <= awake_unix_ms <= UNIX_MS_MAX:
                return cls(awake_unix_ms, decode_peers(stayed_on), is_accepted)
        raise ValueError("its account of the absence is malformed")


def encode_peers(peers: Set[NodeId]) -> list[str]:
    return sorted(peer.hex() for peer in peers)


def decode_peers(peers: list[Any]) -> frozenset[NodeId]:
    return frozenset(NodeId(bytes.fromhex(str(peer))) for peer in peers)

"""`LastContact` remembers which storing peers were running when this node was last current, and when that was.

The record is a document in the block store's index, so it survives a power cut. It stays unchanged until the node
knows that it lacks nothing, so a doubt survives further restarts.

The node knows that once it has caught up with all those peers, or with any peer that has run ever since that
time. Machines that were off together may all lack the changes of a third one that is still off.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping
from typing import Final

from ralnode.api import NodeId
from ralnode.catch_up.members import is_on_this_machine, storing_members
from ralnode.engine.events import SaveState
from ralnode.engine.pool_view import PoolView

DOCUMENT: Final = b"node/last contact"
_SAVE_INTERVAL_MS: Final = 60_000
"""The least time between two saves that only renew the time."""
_RECORD_SECONDS: Final = 15.0
"""The time after a pull within which the peer's present record arrives. Its older record may show an earlier start."""
_UNIX_MS_MAX: Final = 10**14
"""A later time has a year that cannot be printed."""


class LastContact:
    """The record of one node. `save` queues a document for the disk."""

    def __init__(self, engine: PoolView, save: Callable[[SaveState], None]) -> None:
        self.unix_ms = 0
        self.is_in_doubt = False
        """Whether a storing peer was running at `unix_ms`, and the node has caught up with none since."""
        self._engine = engine
        self._save = save
        self._peers: frozenset[NodeId] = frozenset()
        self._caught_up_at: dict[NodeId, float] | None = None
        """The monotonic time of the first pull from each peer since the absence. It is None once nothing can be missing."""
        self._saved_unix_ms = 0
        self._saved_latest_ms = 0

    def load(self, documents: Mapping[bytes, bytes]) -> None:
        """Read the record of the previous run. Raise ValueError if it is damaged."""
        if DOCUMENT not in documents:
            return
        match json.loads(documents[DOCUMENT]):
            case {"unix_ms": int(unix_ms), "peers": list(peers)} if 0 <= unix_ms <= _UNIX_MS_MAX:
                self._peers = frozenset(NodeId(bytes.fromhex(str(peer))) for peer in peers)
                self.unix_ms = unix_ms
            case _:
                raise ValueError("it lacks the time or the peers")

    def note_absence(self) -> None:
        """Note that the node has been stopped or suspended. It is then in doubt if a storing peer was running before."""
        self.is_in_doubt = bool(self._peers)
        self._caught_up_at = {}
        self._end_pointless_doubt()

    def note_caught_up(self, peer: NodeId) -> None:
        """Note that a peer's names have been merged. That ends the doubt, unless the peer is a laptop.

        A peer on this machine was off together with this node, so it cannot end a doubt about another machine.
        """
        info = self._engine.node(peer)
        if info is not None and info.laptop:
            return
        if self._caught_up_at is not None:
            self._caught_up_at.setdefault(peer, time.monotonic())
        concerns_other_machines = not all(is_on_this_machine(self._engine, each) for each in self._remaining_peers())
        if not (concerns_other_machines and is_on_this_machine(self._engine, peer)):
            self.is_in_doubt = False

    def unheard_peers(self) -> frozenset[NodeId]:
        """Return the peers that ran at `unix_ms`, and whose later changes may be missing here."""
        if (
            self._caught_up_at is None
            or self._engine.me.laptop
            or any(map(self._has_run_throughout, self._caught_up_at))
        ):
            return frozenset()
        return self._remaining_peers().difference(self._caught_up_at)

    def renew(self, unix_ms: int, *, is_stopping: bool = False) -> None:
        """Note the peers that run now, unless changes may be missing. An idle node saves nothing, so that its disk may sleep."""
        self._end_pointless_doubt()
        if self.is_in_doubt or not self._is_sure():
            return
        self._caught_up_at = None
        peers = frozenset() if self._engine.me.laptop else frozenset(self._engine.live_storing())
        latest_ms = self._engine.content_set.latest_ms
        is_busy = latest_ms != self._saved_latest_ms and abs(unix_ms - self._saved_unix_ms) >= _SAVE_INTERVAL_MS
        needs_saving = peers != self._peers or (bool(peers) and (is_stopping or is_busy))
        self._peers = peers
        self.unix_ms = unix_ms
        if needs_saving:
            self._saved_unix_ms = unix_ms
            self._saved_latest_ms = latest_ms
            record = {"unix_ms": unix_ms, "peers": sorted(peer.hex() for peer in peers)}
            self._save(SaveState({DOCUMENT: json.dumps(record).encode() if peers else None}))

    def _has_run_throughout(self, peer: NodeId) -> bool:
        info = self._engine.node(peer)
        return info is not None and info.started_unix_ms <= self.unix_ms

    def _is_sure(self) -> bool:
        """Tell whether nothing can be missing. A peer's start counts only once its present record must have arrived."""
        if self._caught_up_at is None or self._engine.me.laptop or self._remaining_peers().issubset(self._caught_up_at):
            return True
        settled_before = time.monotonic() - _RECORD_SECONDS
        return any(self._has_run_throughout(peer) and at <= settled_before for peer, at in self._caught_up_at.items())

    def _end_pointless_doubt(self) -> None:
        """End the doubt of a laptop, and a doubt whose peers have all left the pool."""
        if self.is_in_doubt and (self._engine.me.laptop or not self._remaining_peers()):
            self.is_in_doubt = False

    def _remaining_peers(self) -> frozenset[NodeId]:
        return self._peers & storing_members(self._engine)

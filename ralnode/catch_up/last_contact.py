"""`LastContact` remembers which storing peers were running when this node was last current, and when that was.

The record is a document in the block store's index, so it survives a power cut. It stays unchanged while the node is in
doubt, so the doubt survives further restarts.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Final

from ralnode.api import NodeId
from ralnode.catch_up.members import is_on_this_machine, storing_members
from ralnode.engine.events import SaveState
from ralnode.engine.pool_view import PoolView

DOCUMENT: Final = b"node/last contact"
_SAVE_INTERVAL_MS: Final = 60_000
"""The least time between two saves that only renew the time."""
_UNIX_MS_MAX: Final = 10**14
"""A later time has a year that cannot be printed."""


class LastContact:
    """The record of one node. `save` queues a document for the disk."""

    def __init__(self, engine: PoolView, save: Callable[[SaveState], None]) -> None:
        self.unix_ms = 0
        self.is_in_doubt = False
        """Whether a storing peer may have taken changes after `unix_ms` that this node lacks."""
        self._engine = engine
        self._save = save
        self._peers: frozenset[NodeId] = frozenset()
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
        self._end_pointless_doubt()

    def note_caught_up(self, peer: NodeId) -> None:
        """Note that a peer's names have been merged. That ends the doubt, unless the peer is a laptop.

        A peer on this machine was off together with this node, so it cannot end a doubt about another machine.
        """
        info = self._engine.node(peer)
        if info is not None and info.laptop:
            return
        concerns_other_machines = not all(is_on_this_machine(self._engine, each) for each in self._remaining_peers())
        if not (concerns_other_machines and is_on_this_machine(self._engine, peer)):
            self.is_in_doubt = False

    def renew(self, unix_ms: int, *, is_stopping: bool = False) -> None:
        """Note the peers that run now, unless the node is in doubt. An idle node saves nothing, so that its disk may sleep."""
        self._end_pointless_doubt()
        if self.is_in_doubt:
            return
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

    def _end_pointless_doubt(self) -> None:
        """End the doubt of a laptop, and a doubt whose peers have all left the pool."""
        if self.is_in_doubt and (self._engine.me.laptop or not self._remaining_peers()):
            self.is_in_doubt = False

    def _remaining_peers(self) -> frozenset[NodeId]:
        return self._peers & storing_members(self._engine)

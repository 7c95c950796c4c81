"""The state machine of an iterative Kademlia lookup, which converges on the servers closest to a key.

It does no IO: `kad_client.py` asks it which servers to query, and reports their answers.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import Enum, auto
from typing import Final

from ralnode_gateway_libp2p.kad import CLOSEST_COUNT, Peer, closest
from ralnode_gateway_libp2p.peerid import PeerId

AT_ONCE: Final = 10
"""The specification's alpha: the most queries in flight."""
KNOWN_MAX: Final = 1000
"""The most servers that one lookup tracks. In the public network a lookup learns of about 150."""


class _State(Enum):
    HEARD_OF = auto()
    ASKED = auto()
    ANSWERED = auto()
    FAILED = auto()


class Lookup:
    """One lookup. It is over when the closest servers that have not failed have all answered."""

    def __init__(self, key: bytes, seeds: Iterable[Peer]) -> None:
        self._key = key
        self._peers: dict[PeerId, Peer] = {}
        self._states: dict[PeerId, _State] = {}
        self._hear_of(seeds)

    def next(self) -> Sequence[Peer]:
        """Return the servers to query now. Report each of them to `answered` or `failed`."""
        asked_count = sum(state is _State.ASKED for state in self._states.values())
        waiting = [peer for peer in self._living() if self._states[peer.id] is _State.HEARD_OF]
        chosen = waiting[: max(0, AT_ONCE - asked_count)]
        self._states |= {peer.id: _State.ASKED for peer in chosen}
        return chosen

    def answered(self, peer: PeerId, closer: Iterable[Peer]) -> None:
        self._states[peer] = _State.ANSWERED
        self._hear_of(closer)

    def failed(self, peer: PeerId) -> None:
        self._states[peer] = _State.FAILED

    @property
    def is_over(self) -> bool:
        return all(self._states[peer.id] is _State.ANSWERED for peer in self._living())

    def closest(self) -> Sequence[Peer]:
        """Return those of the closest servers that have answered."""
        return [peer for peer in self._living() if self._states[peer.id] is _State.ANSWERED]

    def _living(self) -> Sequence[Peer]:
        living = (peer for peer in self._peers.values() if self._states[peer.id] is not _State.FAILED)
        return closest(living, self._key, CLOSEST_COUNT)

    def _hear_of(self, peers: Iterable[Peer]) -> None:
        for peer in peers:
            if peer.id not in self._peers and peer.places and len(self._peers) < KNOWN_MAX:
                self._peers[peer.id] = peer
                self._states[peer.id] = _State.HEARD_OF

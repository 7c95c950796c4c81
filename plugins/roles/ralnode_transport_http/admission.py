"""The transport's counters. `Gate` and `RequestAdmission` limit how many handshakes and requests the server handles at
once, in total and for each peer. `Traffic` counts the bytes exchanged with each peer, for the status.
"""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from http import HTTPStatus

from ralnode.api import NodeId, limits
from ralnode_transport_http import bounds


@dataclass(slots=True)
class Gate:
    """A limit of `total_max` concurrent entries, and `each_max` of one kind (a peer or an address). Each successful
    `enter` needs a `leave`.
    """

    total_max: int
    each_max: int
    _counts: Counter[object] = field(default_factory=Counter)

    def enter(self, kind: object) -> bool:
        if self._counts.total() >= self.total_max or self._counts[kind] >= self.each_max:
            return False
        self._counts[kind] += 1
        return True

    def leave(self, kind: object) -> None:
        self._counts[kind] -= 1
        if not self._counts[kind]:
            del self._counts[kind]

    def is_full_for(self, kind: object) -> bool:
        """Tell whether `kind` has reached its own limit, as opposed to the total limit."""
        return self._counts[kind] >= self.each_max


@dataclass(slots=True)
class RequestAdmission:
    """Limits the requests being received or answered, and the total size of their bodies."""

    gate: Gate
    _body_bytes: int = 0

    def enter(self, peer: NodeId, body_bytes: int) -> tuple[HTTPStatus, str] | None:
        """Admit a request and return None, or return the status and reason with which to refuse it."""
        if self._body_bytes + body_bytes > bounds.BODIES_BYTES_MAX:
            return HTTPStatus.SERVICE_UNAVAILABLE, "too many request bodies at once on this node"
        if not self.gate.enter(peer):
            if self.gate.is_full_for(peer):
                return HTTPStatus.TOO_MANY_REQUESTS, f"more than {self.gate.each_max} requests at once from this peer"
            return HTTPStatus.SERVICE_UNAVAILABLE, f"more than {self.gate.total_max} requests at once on this node"
        self._body_bytes += body_bytes
        return None

    def leave(self, peer: NodeId, body_bytes: int) -> None:
        self.gate.leave(peer)
        self._body_bytes -= body_bytes


class Traffic:
    """Thread-safe byte counts for each peer, for at most `AUTHORS_MAX` peers."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._counts: dict[NodeId, tuple[int, int]] = {}

    def add(self, peer: NodeId, received_bytes: int = 0, sent_bytes: int = 0) -> None:
        with self._lock:
            if peer in self._counts or len(self._counts) < limits.AUTHORS_MAX:
                received, sent = self._counts.get(peer, (0, 0))
                self._counts[peer] = (received + received_bytes, sent + sent_bytes)

    def counts(self) -> Mapping[NodeId, tuple[int, int]]:
        """Return the bytes received from and sent to each peer since the start."""
        with self._lock:
            return dict(self._counts)

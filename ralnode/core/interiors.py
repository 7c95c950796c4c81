"""Interior nodes of files: every node keeps them all, so each missing set is fetched from whoever has it. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from random import Random
from typing import Final

from ralnode.api import NodeId, Peer, Root, Source
from ralnode.core.events import FetchInterior

_AT_ONCE: Final = 4
_TOGETHER_MAX: Final = 1000
"""Small files in one request: 100 bytes to 50 KB each."""
_DELAY_SECONDS_MAX: Final = 60.0
_REFUSED_SECONDS: Final = 10.0


@dataclass(slots=True)
class _Wanted:
    rounds: int = 0
    """How often everybody was asked in vain."""
    retry_at: float = 0.0
    holder: NodeId | None = None
    """Who was asked, while the answer is under way."""
    number: int = 0
    """Of the request."""
    tried: set[NodeId] = field(default_factory=set)
    is_refused: bool = False
    """They came, and the store did not take them."""


class Interiors:
    """Which files still lack their interior nodes here."""

    def __init__(self, rng: Random) -> None:
        self._rng = rng
        self._wanted: dict[Root, _Wanted] = {}
        self._requests = 0

    def want(self, root: Root) -> None:
        """Also again, when they were stored and the store has lost them since."""
        wanted = self._wanted.setdefault(root, _Wanted())
        if wanted.retry_at == float("inf"):
            wanted.retry_at = 0.0

    def has(self, root: Root) -> None:
        self._wanted.pop(root, None)

    def look_again(self) -> None:
        """Somebody has come who may have them."""
        for wanted in self._wanted.values():
            if wanted.retry_at < float("inf"):
                wanted.retry_at, wanted.rounds = 0.0, 0

    @property
    def count(self) -> int:
        return len(self._wanted)

    def wanted(self) -> Set[Root]:
        return self._wanted.keys()

    @property
    def is_refused(self) -> bool:
        """Whether the store has no room for some."""
        return any(wanted.is_refused for wanted in self._wanted.values())

    def nowhere(self) -> list[Root]:
        """Files of which no node that is there has the interior nodes, after two rounds."""
        return [root for root, wanted in self._wanted.items() if wanted.rounds > 1]

    def failed(self, roots: Iterable[Root]) -> None:
        for root in self._wanted.keys() & set(roots):
            self._wanted[root].holder = None

    def refused(self, roots: Iterable[Root], now_seconds: float) -> None:
        """This node's own disk is full or fails; that says nothing about who has them."""
        for root in self._wanted.keys() & set(roots):
            wanted = self._wanted[root]
            wanted.holder, wanted.retry_at = None, now_seconds + _REFUSED_SECONDS
            wanted.tried.clear()
            wanted.is_refused = True

    def stored(self, roots: Iterable[Root]) -> None:
        """Durable; counted as missing until the store has been asked (`has`)."""
        for root in self._wanted.keys() & set(roots):
            self._wanted[root].holder = None
            self._wanted[root].retry_at = float("inf")

    def is_asked(self, holder: NodeId) -> bool:
        """Whether something of it is still to come."""
        return any(wanted.holder == holder for wanted in self._wanted.values())

    def wake_at(self, now_seconds: float) -> float:
        return min((w.retry_at for w in self._wanted.values() if w.retry_at > now_seconds), default=float("inf"))

    def schedule(
        self,
        source_of: Callable[[Root], Source | None],
        live: Mapping[NodeId, Peer],
        now_seconds: float,
    ) -> list[FetchInterior]:
        """Whoever added a file has its interior nodes for certain and is asked first, then the others in any order. Small files, whose root
        is their only interior node, are asked for together."""
        under_way = len({wanted.number for wanted in self._wanted.values() if wanted.holder is not None})
        effects: list[FetchInterior] = []
        together: dict[NodeId, list[Source]] = {}
        for root, wanted in self._wanted.items():
            is_full = under_way + len(effects) + len(together) >= _AT_ONCE
            if is_full and not together:
                break
            source = source_of(root)
            if wanted.holder is not None or wanted.retry_at > now_seconds or source is None or not live:
                continue
            if is_full and source.interior_count > 1:
                continue
            peer = self._choose(
                {node: live[node] for node in together} if is_full else live, source.author, wanted.tried
            )
            if peer is None or peer.id is None:
                if not is_full:
                    self._pause(wanted, now_seconds)
                continue
            wanted.holder = peer.id
            if source.interior_count > 1:
                effects.append(self._request([source], peer))
                continue
            those = together.setdefault(peer.id, [])
            those.append(source)
            if len(those) == _TOGETHER_MAX:
                effects.append(self._request(together.pop(peer.id), peer))
        return [*effects, *(self._request(those, live[node]) for node, those in together.items())]

    def _request(self, sources: Sequence[Source], peer: Peer) -> FetchInterior:
        self._requests += 1
        for source in sources:
            self._wanted[source.root].number = self._requests
        return FetchInterior(tuple(sources), peer)

    def _choose(self, live: Mapping[NodeId, Peer], author: NodeId, tried: set[NodeId]) -> Peer | None:
        untried: Sequence[NodeId] = [node for node in live if node not in tried]
        if not untried:
            return None
        node = author if author in untried else self._rng.choice(untried)
        tried.add(node)
        return live[node]

    def _pause(self, wanted: _Wanted, now_seconds: float) -> None:
        delay = min(_DELAY_SECONDS_MAX, 2.0 ** min(wanted.rounds, 6))
        wanted.rounds += 1
        wanted.is_refused = False  # nobody has sent them since
        wanted.tried.clear()
        wanted.retry_at = now_seconds + delay * (0.5 + self._rng.random() / 2)

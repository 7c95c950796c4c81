"""`InteriorScheduler` decides from whom to fetch missing interior nodes. Every node keeps the interior nodes of all
contents, since it needs them to list the leaves.

Small files that arrive together are requested together, so the cost of a turn does not grow with the number of missing
files.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from random import Random
from typing import Final

import numpy as np

from ralnode.api import NodeId, Peer, Root, Source
from ralnode.engine.blockmap.key_sets import distinct
from ralnode.engine.blockmap.packed_arrays import grown
from ralnode.engine.blockmap.root_numbers import NO_NUMBERS, Numbers, Roots, RootSet
from ralnode.engine.events import FetchInterior

_AT_ONCE: Final = 4
_TOGETHER_MAX: Final = 1000
"""The most small files in one request. Each root takes 100 bytes to 50 KB."""
_DELAY_SECONDS_MAX: Final = 60.0
_REFUSED_SECONDS: Final = 10.0
_NEVER: Final = float("inf")


@dataclass(slots=True)
class _Wanted:
    """A group that is fetched together: one large file, or small files of one author whose only interior node is the
    root.
    """

    numbers: Numbers
    author: NodeId
    is_small: bool
    rounds: int = 0
    """The number of times that all peers were asked in vain."""
    retry_at: float = 0.0
    holder: NodeId | None = None
    """The peer that was asked, while its answer is under way."""
    request: int = 0
    tried: set[NodeId] = field(default_factory=set)
    is_refused: bool = False
    """Whether the nodes arrived, but the store did not take them."""


class InteriorScheduler:
    """The contents that lack their interior nodes here, and the requests for them."""

    def __init__(self, roots: Roots, rng: Random) -> None:
        self.wanted = RootSet(roots)
        self._roots = roots
        self._rng = rng
        self._groups: dict[int, _Wanted] = {}
        self._group_of = np.zeros(1, np.uint32)
        """The group of each wanted content, indexed by the content's number."""
        self._group_count = 0
        self._requests = 0

    def want(self, sources: Iterable[Source]) -> None:
        """Note that these contents lack interior nodes, which may have been stored before and lost since."""
        again, new = list[int](), dict[tuple[NodeId, int], list[int]]()
        for source in sources:
            number = self._roots.add(source.root)
            if self.wanted.flags[number]:
                again.append(number)
            else:
                new.setdefault((source.author, number if source.interior_count > 1 else 0), []).append(number)
        for (author, large), numbers in new.items():
            added = self.wanted.add(np.array(numbers, np.uint32))
            for start in range(0, len(added), _TOGETHER_MAX):
                self._add(_Wanted(added[start : start + _TOGETHER_MAX], author, is_small=not large))
        for _, wanted in self._split_off(np.array(again, np.uint32)):
            if wanted.retry_at == _NEVER:
                wanted.retry_at = 0.0

    def has(self, numbers: Numbers) -> None:
        for name, _ in self._split_off(numbers):
            del self._groups[name]
        self.wanted.discard(numbers)

    def retry_now(self) -> None:
        """Retry all groups at once, because a peer has come online."""
        for wanted in self._groups.values():
            if wanted.retry_at < _NEVER:
                wanted.retry_at, wanted.rounds = 0.0, 0

    @property
    def count(self) -> int:
        return len(self.wanted)

    @property
    def is_refused(self) -> bool:
        """Tell whether the store has no room for some."""
        return any(wanted.is_refused for wanted in self._groups.values())

    def nowhere(self) -> Numbers:
        """Return the contents whose interior nodes no live peer has sent in two rounds."""
        found = [wanted.numbers for wanted in self._groups.values() if wanted.rounds > 1]
        return np.concatenate(found) if found else NO_NUMBERS

    def failed(self, roots: Iterable[Root]) -> None:
        for _, wanted in self._split_off(self._roots.numbers_of(roots)):
            wanted.holder = None

    def refused(self, roots: Iterable[Root], now_seconds: float) -> None:
        """Retry later, because this node's disk is full or failing. That does not count against any peer."""
        for _, wanted in self._split_off(self._roots.numbers_of(roots)):
            wanted.holder, wanted.retry_at = None, now_seconds + _REFUSED_SECONDS
            wanted.tried.clear()
            wanted.is_refused = True

    def stored(self, numbers: Numbers) -> None:
        """Stop requesting these contents. They count as missing until a listing of the store confirms them through
        `has`.
        """
        for _, wanted in self._split_off(numbers):
            wanted.holder, wanted.retry_at = None, _NEVER

    def is_asked(self, holder: NodeId) -> bool:
        """Tell whether a request to this peer is under way."""
        return any(wanted.holder == holder for wanted in self._groups.values())

    def wake_at(self, now_seconds: float) -> float:
        return min((w.retry_at for w in self._groups.values() if w.retry_at > now_seconds), default=_NEVER)

    def schedule(
        self, sources_at: Callable[[Numbers], Iterable[Source]], live: Mapping[NodeId, Peer], now_seconds: float
    ) -> list[FetchInterior]:
        """Return the requests to make now. A content's author is asked first, since it has the nodes, and then the
        other peers in random order.
        """
        under_way = len({wanted.request for wanted in self._groups.values() if wanted.holder is not None})
        requests: list[list[_Wanted]] = []
        together: dict[NodeId, tuple[list[_Wanted], int]] = {}
        """Each peer's last request for small files, with the number of files in it."""
        for wanted in self._groups.values() if live else ():
            is_full = under_way + len(requests) >= _AT_ONCE
            if is_full and not together:
                break
            if wanted.holder is not None or wanted.retry_at > now_seconds or (is_full and not wanted.is_small):
                continue
            with_room = [node for node, (_, count) in together.items() if count + len(wanted.numbers) <= _TOGETHER_MAX]
            if is_full and not with_room:
                break  # a node that joins has thousands of further groups
            wanted.holder = self._choose(with_room if is_full else live, wanted)
            if wanted.holder is None:
                if not is_full:
                    self._pause(wanted, now_seconds)
                continue
            request, count = together[wanted.holder] if wanted.is_small and wanted.holder in with_room else ([], 0)
            if not request:
                requests.append(request)
            request.append(wanted)
            if wanted.is_small:
                together[wanted.holder] = (request, count + len(wanted.numbers))
        return [self._request(each, sources_at, live) for each in requests]

    def _request(
        self, groups: Sequence[_Wanted], sources_at: Callable[[Numbers], Iterable[Source]], live: Mapping[NodeId, Peer]
    ) -> FetchInterior:
        self._requests += 1
        for wanted in groups:
            wanted.request = self._requests
        assert groups[0].holder is not None
        sources = sources_at(np.concatenate([wanted.numbers for wanted in groups]))
        return FetchInterior(tuple(sources), live[groups[0].holder])

    def _choose(self, nodes: Iterable[NodeId], wanted: _Wanted) -> NodeId | None:
        untried = [node for node in nodes if node not in wanted.tried]
        if not untried:
            return None
        node = wanted.author if wanted.author in untried else self._rng.choice(untried)
        wanted.tried.add(node)
        return node

    def _pause(self, wanted: _Wanted, now_seconds: float) -> None:
        delay = min(_DELAY_SECONDS_MAX, 2.0 ** min(wanted.rounds, 6))
        wanted.rounds += 1
        wanted.is_refused = False  # nobody has sent them since
        wanted.tried.clear()
        wanted.retry_at = now_seconds + delay * (0.5 + self._rng.random() / 2)

    def _add(self, wanted: _Wanted) -> int:
        self._group_count += 1
        self._groups[self._group_count] = wanted
        self._group_of = grown(self._group_of, len(self._roots))
        self._group_of[wanted.numbers] = self._group_count
        return self._group_count

    def _split_off(self, numbers: Numbers) -> Iterator[tuple[int, _Wanted]]:
        """Yield groups that hold exactly the wanted contents among `numbers`, splitting them off from larger groups."""
        if not self._groups or not len(numbers):
            return
        numbers = distinct(numbers[self.wanted.flags[numbers]])
        names = self._group_of[numbers]
        for name in distinct(names).tolist():
            wanted, chosen = self._groups[name], numbers[names == name]
            if len(chosen) == len(wanted.numbers):
                yield name, wanted
            else:
                part = replace(wanted, numbers=chosen, tried=set(wanted.tried))
                new_name = self._add(part)
                wanted.numbers = wanted.numbers[self._group_of[wanted.numbers] == name]
                yield new_name, part

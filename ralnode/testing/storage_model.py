"""A reference model of a block store's promises, against which randomised and crash tests compare a real store.

Each block is in one of five states. Eviction and interrupted operations make several states possible, so the model
keeps the set of them until an observation narrows it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import Enum
from typing import Final

from ralnode.api import Held


class State(Enum):
    """A block's state, as the `Held` value that the store reports and a note that distinguishes states with equal
    values.
    """

    GONE = Held.NO, "gone"
    CACHE = Held.CACHED, "may be evicted"
    STAGED = Held.CACHED, "an add relies on it"
    COPY = Held.COPY, "nothing relies on it"
    RELIED = Held.COPY, "an add relies on it"

    @property
    def held(self) -> Held:
        return self.value[0]


_GONE, _CACHE, _STAGED, _COPY, _RELIED = State

CHANGES: Final[Mapping[str, Mapping[State, State]]] = {
    "put": dict.fromkeys(State, _COPY),
    "stage": {_GONE: _STAGED, _CACHE: _STAGED, _STAGED: _STAGED, _COPY: _RELIED, _RELIED: _RELIED},
    "keep": {_GONE: _GONE, _CACHE: _COPY, _STAGED: _COPY, _COPY: _COPY, _RELIED: _COPY},
    "release": {_GONE: _GONE, _CACHE: _CACHE, _STAGED: _CACHE, _COPY: _CACHE, _RELIED: _CACHE},
    "delete": {_GONE: _GONE, _CACHE: _GONE, _STAGED: _STAGED, _COPY: _GONE, _RELIED: _STAGED},
    "wait a day": {_GONE: _GONE, _CACHE: _CACHE, _STAGED: _CACHE, _COPY: _COPY, _RELIED: _COPY},
}
"""The transitions: for each operation, the new state that follows from each old state."""


class Model:
    """The possible states of blocks, which are identified by numbers. An unknown block is gone."""

    def __init__(self) -> None:
        self.possible: dict[int, set[State]] = {}
        self._before: dict[int, set[State]] = {}
        """The earlier states of the blocks for which an operation has begun and not ended."""

    def begin(self, change: str, numbers: Iterable[int]) -> None:
        """Record that an operation may or may not have taken effect, until `end`.

        A staged block that was written but not yet indexed when the store was killed may be recovered as a copy.
        """
        for number in numbers:
            before = self._before[number] = self._states(number)
            found = {_COPY} if change == "stage" and _GONE in before else set()
            self.possible[number] = before | {CHANGES[change][state] for state in before} | found

    def end(self, change: str, numbers: Iterable[int]) -> None:
        for number in numbers:
            before = self._before.pop(number, None) or self._states(number)
            self.possible[number] = {CHANGES[change][state] for state in before}

    def see(self, number: int, held: Held) -> None:
        """Narrow a block's states to those that match an observation. Raises AssertionError if none does."""
        states = self._states(number)
        self._before.pop(number, None)
        self.possible[number] = {state for state in states if state.held is held}
        assert self.possible[number], (
            f"block {number} is {held}, and can only be one of {[each.name for each in states]}"
        )

    def is_here(self, number: int) -> bool:
        """Tell whether the store holds a block in any way. Call `see` first."""
        return _GONE not in self.possible.get(number, {_GONE})

    def _states(self, number: int) -> set[State]:
        states = self.possible.get(number, {_GONE})
        return states | {_GONE} if _CACHE in states else states

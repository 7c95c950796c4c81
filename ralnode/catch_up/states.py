"""The table that decides whether requests wait for a peer with which this node has not caught up yet.

| State     | The peer                                                           | Requests |
|-----------|--------------------------------------------------------------------|----------|
| OPTIONAL  | has come online while this node was in touch with its pool         | go on    |
| SEARCHING | is not known to be online, and is still being looked for           | wait     |
| OFFLINE   | was not found, or has gone again                                   | go on    |
| PULLING   | is online, and the pull makes progress                             | wait     |
| REQUIRED  | makes no progress, but this node has just returned from an absence | wait     |
| GIVEN_UP  | makes no progress, and this node must not go down with it          | go on    |
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

SEARCH_SECONDS: Final = 3.0
"""The time for which the node looks for a member that is not known to be online."""
STALL_SECONDS: Final = 8.0
"""The time after which a pull counts as making no progress. A peer that prepares a large delta answers every 5 s.

It is shorter than the wait of an HTTP request, so a peer that is given up has delayed requests but refused none.
"""
REQUIRED_SECONDS: Final = 300.0
"""After an absence, requests wait this long even for a stalled peer, which may be checking several million names."""
FAILURES_MAX: Final = 3
"""The number of failed pulls after which received bytes no longer count as progress. A single pull may break off by chance."""


class Reason(Enum):
    """The reason why a node catches up with a peer."""

    ABSENCE = auto()
    """This node was stopped, was suspended for long, or is new."""
    LOST_CONTACT = auto()
    """This node has paused briefly, or has run without any other machine."""
    ROUTINE = auto()
    """Only the peer was away."""


class State(Enum):
    """A row of the table above."""

    OPTIONAL = auto()
    SEARCHING = auto()
    OFFLINE = auto()
    PULLING = auto()
    REQUIRED = auto()
    GIVEN_UP = auto()

    @property
    def holds_requests(self) -> bool:
        return self in (State.SEARCHING, State.PULLING, State.REQUIRED)


@dataclass(frozen=True, slots=True)
class PeerFacts:
    """Everything that decides the state of one peer."""

    reason: Reason
    is_online: bool
    is_surely_off: bool
    """Whether a search is pointless, because the peer is on this machine and its address has failed."""
    stalled_seconds: float
    """The time since the latest progress, or since the attempt began."""
    failure_count: int
    seconds_since_absence: float
    """The time since this node's start or its latest long suspension."""


def decide(facts: PeerFacts) -> State:
    """Return the state of a peer with which this node has not caught up yet."""
    if facts.reason is Reason.ROUTINE:
        return State.OPTIONAL
    keeps_failing = facts.failure_count >= FAILURES_MAX
    if not facts.is_online:
        is_search_over = facts.is_surely_off or keeps_failing or facts.stalled_seconds > SEARCH_SECONDS
        return State.OFFLINE if is_search_over else State.SEARCHING
    if not keeps_failing and facts.stalled_seconds <= STALL_SECONDS:
        return State.PULLING
    if facts.reason is Reason.ABSENCE and facts.seconds_since_absence < REQUIRED_SECONDS:
        return State.REQUIRED
    return State.GIVEN_UP

"""`Suspicion` computes how long a suspect node has to refute before `Membership` declares it dead. The time is long at
first, and shrinks with each independent confirmation (Lifeguard, section IV-B).
"""

from __future__ import annotations

from dataclasses import dataclass, field
from math import log, log10
from typing import Final

from ralnode_gossip_swim.options import SwimOptions

_WARNING_SHARE: Final = 0.75
"""The share of the minimum time by which the warning precedes the deadline, so that a slow suspect can still answer."""


@dataclass(slots=True)
class Suspicion:
    """The state of one suspicion. `since` is a monotonic time; `minimum` and `maximum` are durations in seconds."""

    since: float
    minimum: float
    maximum: float
    needed: int
    """The number of confirmations, beyond the first accuser, that reduce the wait to the minimum."""
    accusers: list[bytes] = field(default_factory=list)
    """The id prefixes of the accusers, beginning with the node that started the suspicion."""
    is_warned: bool = False
    """Whether this node has told the suspect directly. Gossip of an earlier refutation may have missed this node."""

    def confirm(self, accuser: bytes) -> bool:
        """Add an accuser. Return True if it is new and still shortens the wait, and is therefore worth spreading."""
        if accuser in self.accusers or len(self.accusers) > self.needed:
            return False
        self.accusers.append(accuser)
        return True

    @property
    def until(self) -> float:
        """Return the end of the wait by memberlist's formula, which falls from maximum to minimum with the logarithm of
        the confirmations.
        """
        if not self.needed:
            return self.since + self.minimum
        share = log(len(self.accusers)) / log(self.needed + 1)
        return self.since + max(self.minimum, self.maximum - share * (self.maximum - self.minimum))

    def deadline(self, heard_at: float) -> float:
        """Return the time to warn the suspect or, once it is warned, the time to declare it dead.

        A suspect that was last heard at `heard_at` gets the minimum wait from then on, but no more than the maximum in
        all.
        """
        if not self.is_warned:
            return self.until - _WARNING_SHARE * self.minimum
        return min(self.since + self.maximum, max(self.until, heard_at + self.minimum))


def minimum_seconds(options: SwimOptions, count: int) -> float:
    """Return the shortest time to refute in a cluster of `count` nodes, including this node and the suspect."""
    return options.suspicion_multiplier * max(1.0, log10(max(1, count))) * options.probe_interval_seconds


def begin(options: SwimOptions, count: int, accuser: bytes, now_seconds: float) -> Suspicion:
    """Start a suspicion with its first accuser, in a cluster of `count` nodes including this node and the suspect."""
    minimum = minimum_seconds(options, count)
    needed = max(0, options.suspicion_multiplier - 2)
    if count - 2 < needed:
        needed = 0
    return Suspicion(now_seconds, minimum, options.suspicion_max_factor * minimum, needed, [accuser])

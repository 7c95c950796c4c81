"""Limits how often passwords may be tried, for the page, its shared links and WebDAV."""

from __future__ import annotations

from typing import Final

from ralnode.api.buckets import Buckets
from ralnode.api.serve import group_of

ATTEMPTS_PER_MINUTE: Final = 5
"""The attempts allowed from one address. An IPv6 /64 network counts as one address."""
ALL_ATTEMPTS_PER_MINUTE: Final = 30
"""The attempts allowed from all addresses together. Each may cost a third of a second of scrypt."""
_KNOWN_ADDRESSES_MAX: Final = 1024


class AttemptLimit:
    """A rate limit for each address, and another for all addresses together.

    An address from which somebody has signed in is exempt from the second limit, so that guesses from elsewhere cannot
    lock a household out.
    """

    def __init__(self) -> None:
        self._by_address = Buckets(ATTEMPTS_PER_MINUTE / 60, ATTEMPTS_PER_MINUTE)
        self._overall = Buckets(ALL_ATTEMPTS_PER_MINUTE / 60, ALL_ATTEMPTS_PER_MINUTE)
        self._known: set[str] = set()

    def take(self, address: str, now_seconds: float) -> bool:
        """Count an attempt from an IP address, and tell whether it is allowed."""
        group = group_of(address)
        return self._by_address.take(group, now_seconds) and (
            group in self._known or self._overall.take("", now_seconds)
        )

    def note_success(self, address: str) -> None:
        """Record that a right password came from an IP address."""
        if len(self._known) < _KNOWN_ADDRESSES_MAX:
            self._known.add(group_of(address))

"""The table of WebDAV write locks on this node, which `write_methods.py` checks before each change.

The table is kept in memory, and keeps out only this gateway's clients; other nodes and other gateways do not see it. A
lock that the table has lost keeps nobody out, but its holder can still use it; see `claims.py`.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, replace
from typing import Final
from uuid import uuid4
from xml.sax.saxutils import escape

from ralnode.util.bounded import drop_oldest
from ralnode.util.folders import is_below
from ralnode_gateway_webdav.documents import DavError, element
from ralnode_gateway_webdav.lock_tokens import Terms, token_for

LOCKS_MAX: Final = 10_000
"""The most locks that the table holds, and the most released tokens that it remembers."""
SECONDS_MAX: Final = 3600
"""The longest duration of a lock. Clients refresh the locks that they still need."""


@dataclass(frozen=True, slots=True)
class Lock:
    """One lock. `ends` is its expiry on the table's clock. The defaults describe a lock that the table has lost."""

    token: str
    terms: Terms
    is_unbroken: bool = False
    """Whether this table has held the lock ever since it was granted."""
    owner: str = ""
    """The client's `owner` element, as XML."""
    seconds: int = 0
    """The time that remained when the lock was granted or looked up."""
    ends: float = -math.inf

    @property
    def path(self) -> str:
        return self.terms.path

    def described(self, href: str) -> str:
        """Return the lock as an `activelock` element. `href` is the URL of the lock's path."""
        scope = element("{DAV:}exclusive" if self.terms.is_exclusive else "{DAV:}shared")
        return (
            f"<D:activelock><D:locktype><D:write/></D:locktype><D:lockscope>{scope}</D:lockscope>"
            f"<D:depth>{'infinity' if self.terms.is_deep else 0}</D:depth>{self.owner}<D:timeout>Second-{self.seconds}</D:timeout>"
            f"<D:locktoken><D:href>{self.token}</D:href></D:locktoken><D:lockroot><D:href>{escape(href)}</D:href></D:lockroot></D:activelock>"
        )


class Locks:
    """All locks, by token. `clock` returns the time in seconds."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._locks: dict[str, Lock] = {}
        self._released: dict[str, None] = {}
        """The tokens that their holders have given up, oldest first."""

    def _valid(self) -> Iterator[Lock]:
        now = self._clock()
        return (lock for lock in self._locks.values() if lock.ends > now)

    def held(self, token: str) -> Lock | None:
        """Return the unexpired lock with this token, or None."""
        lock = self._locks.get(token)
        return lock if lock is not None and lock.ends > self._clock() else None

    def covering(self, path: str) -> list[Lock]:
        """Return the unexpired locks that apply to a path, each with its remaining time."""
        if not self._locks:
            return []
        now = self._clock()
        found = (lock for lock in self._valid() if lock.terms.covers(path))
        return [replace(lock, seconds=min(lock.seconds, math.ceil(lock.ends - now))) for lock in found]

    def was_released(self, token: str) -> bool:
        return token in self._released

    def has_conflict(self, terms: Terms) -> bool:
        return any(lock.terms.conflicts_with(terms) for lock in self._valid())

    def check(self, path: str, submitted: Collection[Lock], *, with_all: bool) -> None:
        """Raise DavError if a lock prevents the holder of the `submitted` locks from changing a path. `with_all` also
        checks the locks below the path and on its parent, as creating or deleting it requires.
        """
        parent = path.rpartition("/")[0]

        def paths_in_the_way(locks: Collection[Lock]) -> set[str]:
            return {
                lock.path
                for lock in locks
                if lock.terms.covers(path) or (with_all and (lock.path == parent or is_below(lock.path, path)))
            }

        if paths_in_the_way(list(self._valid())) - paths_in_the_way(submitted):
            raise DavError(423, "another program has locked it; try again later", "lock-token-submitted")

    def add(self, terms: Terms, seconds: int, owner: str) -> Lock:
        """Grant a new lock. Raises DavError if it conflicts with another lock, or the table is full."""
        return self.hold(Lock(token_for(terms, uuid4()), terms, is_unbroken=True, owner=owner), seconds)

    def hold(self, lock: Lock, seconds: int) -> Lock:
        """Keep a lock for this long from now, whether or not the table has it. Raises DavError as `add` does."""
        self._locks = {each.token: each for each in self._valid()}
        if lock.token not in self._locks:
            if self.has_conflict(lock.terms):
                raise DavError(423, "another program has locked it; try again later", "no-conflicting-lock")
            if len(self._locks) >= LOCKS_MAX:
                raise DavError(503, f"there are {LOCKS_MAX:,} locks already; try again later")
        self._locks[lock.token] = replace(lock, seconds=seconds, ends=self._clock() + seconds)
        return self._locks[lock.token]

    def release(self, token: str) -> None:
        """End a lock for good, whether or not the table has it."""
        self._locks.pop(token, None)
        self._released[token] = None
        drop_oldest(self._released, LOCKS_MAX)

    def drop(self, path: str, submitted: Collection[Lock] = ()) -> None:
        """Release the locks on and below a path that no longer exists: those in the table, and the `submitted` ones."""
        for lock in [*self._valid(), *submitted]:
            if lock.path == path or is_below(lock.path, path):
                self.release(lock.token)

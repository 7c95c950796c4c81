"""The table of WebDAV write locks on this node, which `write_methods.py` checks before each change.

Locks are kept in memory and vanish on a restart. They bind only this gateway's clients; other nodes and other gateways
do not see them.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, replace
from typing import Final
from uuid import uuid4
from xml.sax.saxutils import escape

from ralnode_gateway_webdav.documents import DavError, element

LOCKS_MAX: Final = 10_000
SECONDS_MAX: Final = 3600
"""The longest duration of a lock. Clients refresh the locks that they still need."""


@dataclass(frozen=True, slots=True)
class Lock:
    """One lock. `user` names the access key that holds it, and `ends` is its expiry on the table's clock."""

    token: str
    path: str
    is_deep: bool
    """Whether a folder's lock also covers everything below the folder."""
    is_exclusive: bool
    owner: str
    """The client's `owner` element, as XML."""
    user: str
    seconds: int
    """The time that remained when the lock was granted or looked up."""
    ends: float

    def covers(self, path: str) -> bool:
        return path == self.path or (self.is_deep and is_below(path, self.path))

    def described(self, href: str) -> str:
        """Return the lock as an `activelock` element. `href` is the URL of the lock's path."""
        scope = element("{DAV:}exclusive" if self.is_exclusive else "{DAV:}shared")
        return (
            f"<D:activelock><D:locktype><D:write/></D:locktype><D:lockscope>{scope}</D:lockscope>"
            f"<D:depth>{'infinity' if self.is_deep else 0}</D:depth>{self.owner}<D:timeout>Second-{self.seconds}</D:timeout>"
            f"<D:locktoken><D:href>{self.token}</D:href></D:locktoken><D:lockroot><D:href>{escape(href)}</D:href></D:lockroot></D:activelock>"
        )


def is_below(path: str, folder: str) -> bool:
    return path != folder and (not folder or path.startswith(folder + "/"))


class Locks:
    """All locks, by token. `clock` returns the time in seconds."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._locks: dict[str, Lock] = {}

    def _valid(self) -> Iterator[Lock]:
        now = self._clock()
        return (lock for lock in self._locks.values() if lock.ends > now)

    def covering(self, path: str) -> list[Lock]:
        """Return the unexpired locks that apply to a path, each with its remaining time."""
        if not self._locks:
            return []
        now = self._clock()
        found = (lock for lock in self._valid() if lock.covers(path))
        return [replace(lock, seconds=min(lock.seconds, math.ceil(lock.ends - now))) for lock in found]

    def check(self, path: str, tokens: Collection[str], user: str, *, with_all: bool) -> None:
        """Raise DavError if a lock prevents `user`, who holds `tokens`, from changing a path. `with_all` also checks
        the locks below the path and on its parent, as creating or deleting it requires.
        """
        if not self._locks:
            return
        parent = path.rpartition("/")[0]
        found = [
            lock
            for lock in self._valid()
            if lock.covers(path) or (with_all and (lock.path == parent or is_below(lock.path, path)))
        ]
        for locked_path in {lock.path for lock in found}:
            if not any(lock.path == locked_path and lock.token in tokens and lock.user == user for lock in found):
                raise DavError(423, "another program has locked it; try again later", "lock-token-submitted")

    def add(self, path: str, user: str, seconds: int, owner: str, *, is_deep: bool, is_exclusive: bool) -> Lock:
        """Grant a new lock. Raises DavError if it conflicts with another lock, or the table is full."""
        self._locks = {lock.token: lock for lock in self._valid()}
        for lock in self._locks.values():
            is_near = lock.covers(path) or (is_deep and is_below(lock.path, path))
            if is_near and (is_exclusive or lock.is_exclusive):
                raise DavError(423, "another program has locked it; try again later", "no-conflicting-lock")
        if len(self._locks) >= LOCKS_MAX:
            raise DavError(503, f"there are {LOCKS_MAX:,} locks already; try again later")
        token = f"urn:uuid:{uuid4()}"
        lock = Lock(token, path, is_deep, is_exclusive, owner, user, seconds, self._clock() + seconds)
        self._locks[token] = lock
        return lock

    def refresh(self, path: str, tokens: Collection[str], user: str, seconds: int) -> Lock:
        """Extend the user's lock on a path. Raises DavError if none of the tokens names such a lock."""
        for lock in self.covering(path):
            if lock.token in tokens and lock.user == user:
                self._locks[lock.token] = replace(lock, seconds=seconds, ends=self._clock() + seconds)
                return self._locks[lock.token]
        raise DavError(412, "this lock has ended", "lock-token-matches-request-uri")

    def remove(self, path: str, token: str, user: str) -> None:
        """Release a lock. Raises DavError if it does not cover the path, or belongs to another user."""
        lock = self._locks.get(token)
        if lock is None or not lock.covers(path):
            raise DavError(409, "there is no such lock here", "lock-token-matches-request-uri")
        if lock.user != user:
            raise DavError(403, "another program has this lock")
        del self._locks[token]

    def drop(self, path: str) -> None:
        """Remove the locks on and below a path that no longer exists."""
        for token in [each.token for each in self._locks.values() if each.path == path or is_below(each.path, path)]:
            del self._locks[token]

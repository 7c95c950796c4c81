"""Locks of this node's WebDAV clients, in memory: they are gone after a restart, and other doors do not know them."""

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
"""Clients refresh the locks that they still need."""


@dataclass(frozen=True, slots=True)
class Lock:
    token: str
    path: str
    is_deep: bool
    """Of a folder: with all that is in it."""
    is_exclusive: bool
    owner: str
    """XML from the client."""
    user: str
    seconds: int
    """That remained when it was handed out or looked up."""
    ends: float

    def covers(self, path: str) -> bool:
        return path == self.path or (self.is_deep and is_below(path, self.path))

    def described(self, href: str) -> str:
        """An `activelock`. `href`: of `path`."""
        scope = element("{DAV:}exclusive" if self.is_exclusive else "{DAV:}shared")
        return (
            f"<D:activelock><D:locktype><D:write/></D:locktype><D:lockscope>{scope}</D:lockscope>"
            f"<D:depth>{'infinity' if self.is_deep else 0}</D:depth>{self.owner}<D:timeout>Second-{self.seconds}</D:timeout>"
            f"<D:locktoken><D:href>{self.token}</D:href></D:locktoken><D:lockroot><D:href>{escape(href)}</D:href></D:lockroot></D:activelock>"
        )


def is_below(path: str, folder: str) -> bool:
    return path != folder and (not folder or path.startswith(folder + "/"))


class Locks:
    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._locks: dict[str, Lock] = {}

    def _valid(self) -> Iterator[Lock]:
        now = self._clock()
        return (lock for lock in self._locks.values() if lock.ends > now)

    def covering(self, path: str) -> list[Lock]:
        if not self._locks:
            return []
        now = self._clock()
        found = (lock for lock in self._valid() if lock.covers(path))
        return [replace(lock, seconds=min(lock.seconds, math.ceil(lock.ends - now))) for lock in found]

    def check(self, path: str, tokens: Collection[str], user: str, *, with_all: bool) -> None:
        """Whether somebody who has these tokens may change what is at this path; `with_all`: also all that is in it, and that
        it is in its folder. Raises DavError."""
        if not self._locks:
            return
        parent = path.rpartition("/")[0]
        found = [
            lock
            for lock in self._valid()
            if lock.covers(path) or (with_all and (lock.path == parent or is_below(lock.path, path)))
        ]
        for place in {lock.path for lock in found}:
            if not any(lock.path == place and lock.token in tokens and lock.user == user for lock in found):
                raise DavError(423, "another program has locked it; try again later", "lock-token-submitted")

    def add(self, path: str, user: str, seconds: int, owner: str, *, is_deep: bool, is_exclusive: bool) -> Lock:
        """Raises DavError when another one is in the way."""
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
        """Raises DavError."""
        for lock in self.covering(path):
            if lock.token in tokens and lock.user == user:
                self._locks[lock.token] = replace(lock, seconds=seconds, ends=self._clock() + seconds)
                return self._locks[lock.token]
        raise DavError(412, "this lock has ended", "lock-token-matches-request-uri")

    def remove(self, path: str, token: str, user: str) -> None:
        """Raises DavError."""
        lock = self._locks.get(token)
        if lock is None or not lock.covers(path):
            raise DavError(409, "there is no such lock here", "lock-token-matches-request-uri")
        if lock.user != user:
            raise DavError(403, "another program has this lock")
        del self._locks[token]

    def drop(self, path: str) -> None:
        """Of what has gone, with all that was in it."""
        for token in [each.token for each in self._locks.values() if each.path == path or is_below(each.path, path)]:
            del self._locks[token]

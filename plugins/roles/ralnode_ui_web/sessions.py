"""The sessions that one machine keeps in memory, which `visitors.py` looks up by cookie. A restart ends them.

They serve the shared passwords and sign-in links, and users while this machine cannot store a sign-in for the whole pool
(`pool_sessions.py`). Their number is limited, and callers pass the time in seconds.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from starlette.responses import Response

from ralnode.api.access import User
from ralnode_ui_web import hashing
from ralnode_ui_web.bounds import SESSIONS_MAX


class Flash(NamedTuple):
    """A message to show once, on the next page."""

    text: str
    deletion_id: str = ""
    """The id of the deletion that its Undo button restores, or "" if it has no such button."""


class Deletion(NamedTuple):
    """The paths that one request has deleted, each with the pool's time of its removal. `undo.py` restores them."""

    id: str
    removed_ms: Mapping[str, int]


@dataclass(slots=True)
class Session:
    role: str
    """The role of the shared password that was used, or else the user's name."""
    began_at: float
    used_at: float
    flashes: list[Flash] = field(default_factory=list)
    form_mark: str = field(default_factory=hashing.new_secret)
    """The value of the field `once` in the forms that are shown now. Each form that is sent changes it."""
    results: dict[str, Response] = field(default_factory=dict)
    """The pages with a secret that the browser is about to fetch, by address. `submissions.py` drops them soon."""
    deletion: Deletion | None = None
    """The latest deletion, while it can be undone."""
    progress: tuple[int, int] = (0, 0)
    """How many entries the running change has done, and how many it has."""
    is_ended: bool = False
    user: User | None = None
    """The user as of the session's latest request, or None after a sign-in with a shared password or a link."""
    scheme: str = "http"
    """The scheme of the sign-in. The cookie is refused over the other scheme."""
    is_of_pool: bool = False
    """Whether the session belongs to `PoolSessions`, whose times are those of the wall clock."""


class Sessions:
    """The open sessions, indexed by the hash of their id so that a memory dump cannot be used to sign in. A session
    expires after `idle_seconds` without use, and after `seconds` in any case.
    """

    def __init__(self, idle_seconds: float, seconds: float) -> None:
        self._idle_seconds = idle_seconds
        self._seconds = seconds
        self._open: dict[str, Session] = {}

    def __len__(self) -> int:
        return len(self._open)

    def begin(self, role: str, now: float, user: User | None = None, scheme: str = "http") -> str:
        """Start a session and return its id. At the limit, the least recently used session of the same role or
        user ends, so that nobody can sign others out.
        """
        self._expire(now)
        while len(own := [key for key, each in self._open.items() if each.role == role]) >= SESSIONS_MAX:
            self._end(min(own, key=lambda key: self._open[key].used_at))
        session_id = hashing.new_secret()
        self._open[hashing.digest(session_id)] = Session(role, now, now, user=user, scheme=scheme)
        return session_id

    def find(self, session_id: str, now: float) -> Session | None:
        """Return the open session with this id, if any, and mark it as used."""
        self._expire(now)
        found = self._open.get(hashing.digest(session_id))
        if found is not None:
            found.used_at = now
        return found

    def is_live(self, session: Session, now: float) -> bool:
        """Tell whether a session is still open. This does not count as use, so a live stream cannot keep its session
        from expiring.
        """
        return not session.is_ended and not self._is_over(session, now)

    def end(self, session_id: str) -> None:
        key = hashing.digest(session_id)
        if key in self._open:
            self._end(key)

    def end_role(self, role: str, but: Session | None = None) -> None:
        """End all sessions of a role except `but`, after the role's password has changed."""
        for key in [key for key, each in self._open.items() if each.role == role and each is not but]:
            self._end(key)

    def end_revoked(self, users: Mapping[str, User]) -> None:
        """End the sessions of users who are gone from `users`, have a new password, or have lost a right."""
        for key in [key for key, each in self._open.items() if each.user and not each.user.is_still_valid(users)]:
            self._end(key)

    def _end(self, key: str) -> None:
        self._open.pop(key).is_ended = True

    def _expire(self, now: float) -> None:
        for key in [key for key, each in self._open.items() if self._is_over(each, now)]:
            self._end(key)

    def _is_over(self, session: Session, now: float) -> bool:
        return now - session.used_at > self._idle_seconds or now - session.began_at > self._seconds

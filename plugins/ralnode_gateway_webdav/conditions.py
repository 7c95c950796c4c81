"""The parser of WebDAV's `If` header (RFC 4918, section 10.4).

The header holds lists of lock tokens and ETags, and is true if at least one list holds. `preconditions.py` evaluates
the result.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from ralnode_gateway_webdav.documents import DavError

_PARTS: Final = re.compile(r'\s*(?:(\()|(\))|(Not)\b|<([^<>]*)>|\[(?:W/)?"([^"\]]*)"\])\s*', re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class State:
    """One condition: a lock token or an ETag. The resource must have it if `is_wanted`, and must lack it otherwise."""

    token: str
    etag: str
    is_wanted: bool


@dataclass(frozen=True, slots=True)
class StateList:
    """A list of conditions that must all hold for one resource."""

    url: str
    """The URL of the resource, or "" for the target of the request."""
    states: tuple[State, ...]


def read_if(header: str) -> list[StateList]:
    """Parse an `If` header. Raises DavError if it is malformed."""
    found: list[StateList] = []
    url, states, is_wanted = "", None, True
    for begins, ends, negates, link, etag in _parts(header):
        if begins and states is None:
            states = list[State]()
        elif ends and states and is_wanted:
            found.append(StateList(url, tuple(states)))
            states = None
        elif negates and states is not None and is_wanted:
            is_wanted = False
        elif states is not None and (link or etag is not None):
            states.append(State(link or "", etag or "", is_wanted))
            is_wanted = True
        elif link and states is None:
            url = link
        else:
            raise _bad(header)
    if states is not None or not found:
        raise _bad(header)
    return found


def _parts(header: str) -> Iterator[tuple[str | None, ...]]:
    at = 0
    while at < len(header):
        match = _PARTS.match(header, at)
        if match is None:
            raise _bad(header)
        yield match.groups()
        at = match.end()


def _bad(header: str) -> DavError:
    return DavError(400, f"the If header cannot be read: {header[:200]}")

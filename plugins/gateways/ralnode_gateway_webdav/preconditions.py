"""The evaluation of a request's preconditions against the current files and locks.

It covers HTTP's conditional headers (RFC 9110, section 13) and WebDAV's `If` header, which `call.py` parses.
`read_methods.py` and `write_methods.py` call it before they act.
"""

from __future__ import annotations

from typing import Final

from ralnode.api import ANY, Condition, Item, Tree
from ralnode.api.httpconditions import status_of
from ralnode.internal.entrances.http_caching import status_of_file
from ralnode_gateway_webdav.call import Call, StateList
from ralnode_gateway_webdav.claims import Claims, claims_of
from ralnode_gateway_webdav.documents import DavError
from ralnode_gateway_webdav.locks import Locks
from ralnode_gateway_webdav.spelling import find, path_of_list

_CONDITIONS: Final = ("if", "if-match", "if-none-match", "if-unmodified-since")


def status_for(call: Call, existing: Item | None) -> int:
    """Evaluate HTTP's conditional headers against the item `existing`. Return 200 to proceed, or else 304 or 412."""
    headers = _conditional_headers(call)
    etag, mtime_seconds = (existing.facts.etag, existing.facts.mtime_ms / 1000) if existing else (None, None)
    return status_of(headers, etag, mtime_seconds, is_read=call.method in ("GET", "HEAD"))


async def status_with_history(tree: Tree, call: Call, existing: Item) -> int:
    """Evaluate HTTP's conditional headers as `status_for` does, but distrust a date that other content may have had."""
    headers, is_read = _conditional_headers(call), call.method in ("GET", "HEAD")
    return await status_of_file(tree, headers, existing, lambda version: version.facts.mtime_ms, is_read=is_read)


async def _check_date(tree: Tree, call: Call) -> None:
    """Raise DavError if `If-Unmodified-Since` may mean another version than the current one."""
    if "if-unmodified-since" not in call.headers or not call.grant.may_read(call.path):
        return
    existing = await find(tree, call.path)
    if existing is not None and await status_with_history(tree, call, existing) == 412:
        raise DavError(412, "the file has changed. Nothing was changed by this request")


def _conditional_headers(call: Call) -> dict[str, str]:
    return {name: ", ".join(call.headers.getlist(name)) for name in call.headers if name.startswith("if-")}


def check_preconditions(call: Call, existing: Item | None) -> Condition:
    """Check HTTP's conditional headers, and return the condition under which the tree may commit: that the item is
    still `existing`. A request without preconditions gets `ANY`. Raises DavError if the headers fail.
    """
    if not any(name in call.headers for name in _CONDITIONS):
        return ANY
    if status_for(call, existing) == 412:
        raise DavError(412, "the file has changed. Nothing was changed by this request")
    return Condition(is_absent=True) if existing is None else Condition(etags=frozenset({existing.facts.etag}))


async def check_if(tree: Tree, locks: Locks, call: Call, *other_paths: str) -> Claims:
    """Return the request's claims to locks. Raises DavError if it has an `If` header and none of its lists holds,
    or if its `If-Unmodified-Since` fails.

    `other_paths` are the paths that the request changes besides its own.
    """
    await _check_date(tree, call)
    claims = await claims_of(tree, locks, call, *other_paths)
    lists = call.conditions
    if lists and not any([await _holds(tree, locks, call, claims, each) for each in lists]):
        raise DavError(412, "the If header does not hold: a lock has ended, or the file has changed")
    return claims


async def _holds(tree: Tree, locks: Locks, call: Call, claims: Claims, conditions: StateList) -> bool:
    path = await path_of_list(tree, call, conditions)
    if path is None:  # a URL outside the drive has no lock and no ETag (RFC 4918, section 10.4.4)
        return not any(state.is_wanted for state in conditions.states)
    item = await find(tree, path) if call.grant.may_read(path) else None
    tokens = {lock.token for lock in (*locks.covering(path), *claims.locks) if lock.terms.covers(path)}
    etag = item.facts.etag if item else ""
    return all(
        (state.token in tokens if state.token else state.etag == etag) == state.is_wanted for state in conditions.states
    )

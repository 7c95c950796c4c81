"""HTTP conditions (RFC 9110 section 13): whether a request still holds for what is there now. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from email.utils import formatdate, parsedate_to_datetime
from functools import lru_cache
from typing import Literal

from ralnode.api.roles.tree import Condition


def status_of(
    headers: Mapping[str, str], etag: str | None, mtime_seconds: float | None = None, *, is_read: bool = True
) -> Literal[200, 304, 412]:
    """200: go on. `etag`, in quotes or not, is that of what is there now; None: there is nothing. Header names in lower case.

    Who writes must check again at the moment of the change: others write too."""
    match, none_match = headers.get("if-match"), headers.get("if-none-match")
    if match is not None:
        if etag is None or _strong_etags_of(match).isdisjoint({"*", etag.strip('"')}):
            return 412
    elif _is_newer(mtime_seconds, headers.get("if-unmodified-since")) is True:
        return 412
    if none_match is not None:
        is_known = names(none_match, etag)
    else:
        is_known = is_read and _is_newer(mtime_seconds, headers.get("if-modified-since")) is False
    return 200 if not is_known else 304 if is_read else 412


def names(value: str, etag: str | None) -> bool:
    """Whether this `If-None-Match` names what is there, also by a weak tag."""
    return etag is not None and not etags_of(value).isdisjoint({"*", *etags_of(etag)})


def etags_of(value: str) -> frozenset[str]:
    """Without quotes: S3 clients leave them out. `*` stays."""
    return frozenset(tag.strip().removeprefix("W/").strip('"') for tag in value.split(","))


def _strong_etags_of(value: str) -> frozenset[str]:
    """For `If-Match`: a weak tag keeps its `W/`, so that it matches nothing."""
    return frozenset(tag.strip().strip('"') for tag in value.split(",") if tag.strip())


@lru_cache(maxsize=64)
def http_date(unix_seconds: int) -> str:
    """For `Date` and `Last-Modified`."""
    return formatdate(unix_seconds, usegmt=True)


def _is_newer(mtime_seconds: float | None, date: str | None) -> bool | None:
    """None where a date is missing or malformed: then there is no condition."""
    if mtime_seconds is None or date is None:
        return None
    try:
        return int(mtime_seconds) > parsedate_to_datetime(date).timestamp()
    except (ValueError, OverflowError):
        return None


def condition_of(headers: Mapping[str, str]) -> Condition:
    """For changes through a `Tree`: what it looks at in the moment of the change. Dates, and tags in `If-None-Match`, are left to
    `status_of`."""
    match = headers.get("if-match")
    is_absent = headers.get("if-none-match", "").strip() == "*"
    return Condition(is_absent, frozenset() if match is None else _strong_etags_of(match) or frozenset({""}))

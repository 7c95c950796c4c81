"""The time zone in which the page shows and reads times.

`static/zone.js` puts the browser's zone into a cookie, and the guard calls `adopt_zone` for each request. Everything
that is rendered for that request uses the zone. A time has a label unless it is known to be in the visitor's zone.
"""

from __future__ import annotations

import re
import time
from collections.abc import Mapping
from contextlib import suppress
from contextvars import ContextVar
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from typing import Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from ralnode.api import NotFoundError
from ralnode.text.times import parse_time
from ralnode.util.wall_clock import format_instant, wall_ms

_COOKIE: Final = re.compile(r"(?P<name>[\w/+-]{0,64})\|(?P<offset_minutes>-?\d{1,3})", re.ASCII)
_LABELLED_TIME: Final = re.compile(r"(?P<time>\d{4}-\d\d-\d\d \d\d:\d\d) (?P<label>[A-Z]{3,5}|[+-]\d+)(?![\w+-])")

visitor_zone: Final[ContextVar[tzinfo | None]] = ContextVar("visitor_zone", default=None)
"""The zone of the current request. None stands for this machine's zone."""


def adopt_zone(cookies: Mapping[str, str]) -> None:
    """Use the browser's zone for the rest of this request. If this machine lacks that zone, use its present offset."""
    zone: tzinfo | None = None
    if found := _COOKIE.fullmatch(cookies.get("ralnode-zone", "")):
        try:
            zone = ZoneInfo(found["name"])
        except ZoneInfoNotFoundError, ValueError, OSError:
            zone = timezone(timedelta(minutes=int(found["offset_minutes"])))
    visitor_zone.set(zone)


def clock(unix_ms: int, pattern: str = "%Y-%m-%d %H:%M:%S") -> str:
    moment = _moment(unix_ms)
    return moment.strftime(pattern if isinstance(moment.tzinfo, ZoneInfo) else f"{pattern} %Z")


def day(unix_ms: int) -> str:
    return _moment(unix_ms).strftime("%Y-%m-%d")


def iso(unix_ms: int) -> str:
    return _moment(unix_ms).isoformat(timespec="seconds")


def zone_name() -> str:
    return str(_moment(wall_ms()).tzinfo)


def offset_minutes() -> int:
    """Return how far the zone is ahead of UTC now."""
    offset = _moment(wall_ms()).utcoffset() or timedelta()
    return offset // timedelta(minutes=1)


def rezoned(text: str) -> str:
    """Rewrite the times in a sentence of the node, which are labelled with UTC or with this machine's zone."""

    def rewrite(found: re.Match[str]) -> str:
        if found["label"] in ("UTC", *time.tzname):
            with suppress(ValueError, OverflowError):
                moment = datetime.fromisoformat(found["time"] + ("Z" if found["label"] == "UTC" else ""))
                return clock(round(moment.timestamp() * 1000), "%Y-%m-%d %H:%M")
        return found[0]

    return _LABELLED_TIME.sub(rewrite, text) if visitor_zone.get() else text


def as_instant(typed: str) -> str:
    """Return a time that the visitor has typed in a form that the node cannot read in another zone."""
    if zone := visitor_zone.get():
        with suppress(NotFoundError, ValueError, OverflowError):  # the node words the refusal
            return format_instant(parse_time(typed, wall_ms(), zone=zone))
    return typed


def _moment(unix_ms: int) -> datetime:
    try:
        return datetime.fromtimestamp(unix_ms / 1000, UTC).astimezone(visitor_zone.get())
    except OverflowError, OSError, ValueError:  # a peer's clock can say anything
        return datetime.fromtimestamp(0, UTC)

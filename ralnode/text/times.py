"""Parses the time after the `@` in a path, such as `yesterday 18:00`, `2026-12-01` or `2 hours ago`. It accepts what
people type and what ralnode prints. The node and the command line both use it.
"""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from typing import Final

from ralnode.api import NotFoundError
from ralnode.util.quantities import AmbiguousError, parse_duration
from ralnode.util.typed_text import tidy

_TEXT_MAX: Final = 80
_MONTHS: Final = (
    "january", "february", "march", "april", "may", "june", "july", "august", "september", "october", "november", "december",
)  # fmt: skip
_WEEKDAYS: Final = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_IN_FILE_NAME: Final = re.compile(r"\d{4}-\d\d-\d\d \d\d\.\d\d")
"""The form of a time in the name of a conflict copy. It is UTC there, since all machines must agree on the name."""
_DAY_AND_CLOCK: Final = re.compile(
    r"(?:(?P<day>.+?)(?:,? (?:at )?|(?<=\d)[t_]))?(?P<hour>\d\d?)"
    r"(?:(?(day)[:.]|:)(?P<minute>\d\d)(?:[:.](?P<second>\d\d))?|(?= ?[ap]m))"
    r" ?(?P<half>[ap]m)?"
)
_FRACTION_WITHOUT_SECONDS: Final = re.compile(r"(?<!\d\d:\d\d:\d\d)(?<!\d{6})[.,]")


def parse_time(text: str, now_ms: int, *, may_be_name: bool = True, zone: tzinfo | None = None) -> int:
    """Return Unix milliseconds. A day, a minute or a second means its end, in `zone` or else in this machine's time
    zone. A full hour without seconds means exactly that instant, since folders are whole then.

    Raises NotFoundError, since the text was usually not part of a name either.
    """
    phrase = tidy(text).lower()
    if len(phrase) <= _TEXT_MAX:
        _refuse_ambiguous_age(text)
        for read in (_time_ago, _calendar_time, _iso_time):
            with suppress(ValueError, OverflowError, OSError):
                return read(phrase, now_ms, zone)
    denial = "neither part of a name nor" if may_be_name else "not"
    raise NotFoundError(
        f"{text[:_TEXT_MAX]!r} is {denial} a time. Times are yesterday, 14:30, 2026-12-01, 2026-12-01T14:30, 3h or 2d"
    )


def _refuse_ambiguous_age(text: str) -> None:
    """Raise NotFoundError for an age such as `3M`. This needs the text as it was typed, since `3m` is minutes."""
    age = re.sub(r"(?i) ago$", "", tidy(text))
    with suppress(ValueError):
        try:
            parse_duration(age, may_be_months=age.endswith("M"))
        except AmbiguousError as error:
            raise NotFoundError(str(error)) from None


def _time_ago(phrase: str, now_ms: int, _zone: tzinfo | None) -> int:
    if phrase in ("now", "just now"):
        return now_ms
    duration = re.sub(r"^(an?|one|last) ", "1 ", phrase.removesuffix(" ago"))
    return max(0, now_ms - round(parse_duration(duration) * 1000))


def _calendar_time(phrase: str, now_ms: int, zone: tzinfo | None) -> int:
    rest = re.sub(r" ?(utc|gmt)$", "", phrase)
    is_from_file_name = _IN_FILE_NAME.fullmatch(phrase) is not None
    if rest != phrase or is_from_file_name:
        zone = UTC
    now = datetime.fromtimestamp(now_ms / 1000, zone)
    found = _DAY_AND_CLOCK.fullmatch(rest)
    if found is None:
        return _end_ms(_day(rest, now.date()), time(23, 59, 59), zone)
    hour = int(found["hour"])
    if found["half"]:
        if not 1 <= hour <= 12:
            raise ValueError("no hour of a 12-hour clock")
        hour = hour % 12 + (12 if found["half"] == "pm" else 0)
    start = time(hour, int(found["minute"] or 0), int(found["second"] or 0))
    day = _day(found["day"] or ("today" if start <= now.time() else "yesterday"), now.date())
    if found["second"]:
        return _end_ms(day, start, zone)
    if start.minute or is_from_file_name:  # A conflict copy was written at some point of the minute in its name.
        return _end_ms(day, start.replace(second=59), zone)
    return _start_ms(day, start, zone)


def _start_ms(day: date, second: time, zone: tzinfo | None) -> int:
    return round(datetime.combine(day, second, zone).timestamp()) * 1000


def _end_ms(day: date, second: time, zone: tzinfo | None) -> int:
    return _start_ms(day, second, zone) + 999


def _day(phrase: str, today: date) -> date:
    """Read a date. Raises ValueError, or NotFoundError if day and month cannot be told apart."""
    if phrase in ("today", "yesterday"):
        return today - timedelta(days=phrase == "yesterday")
    if (weekday := phrase.removeprefix("last ")) in _WEEKDAYS:
        return today - timedelta(days=(today.weekday() - _WEEKDAYS.index(weekday)) % 7 or 7)
    if found := re.fullmatch(r"(\d{4})[-/.](\d\d?)[-/.](\d\d?)", phrase):
        return date(*map(int, found.groups()))
    if found := re.fullmatch(r"(\d\d?)[-/.](\d\d?)[-/.](\d{4})", phrase):
        low, high, year = *sorted((int(found[1]), int(found[2]))), int(found[3])
        if low < high <= 12:
            raise NotFoundError(
                f"{phrase!r} does not say which is the day and which the month. "
                f"Write {date(year, low, high)} or {date(year, high, low)}"
            )
        return date(year, low, high)
    if found := re.fullmatch(r"(?:[a-z]{3}, )?(\w+)\.?[ -](\w+)[.,]?[ -](\d{4})", phrase):
        number, name = sorted((found[1], found[2]))
        (month,) = [index for index, each in enumerate(_MONTHS, 1) if each.startswith(name)]
        return date(int(found[3]), month, int(re.sub(r"(st|nd|rd|th)$", "", number)))
    if len(phrase) > len("20261201") and "-" not in phrase:  # Python would ignore the last two digits
        raise ValueError("no date")
    return date.fromisoformat(phrase.upper())


def _iso_time(phrase: str, _now_ms: int, zone: tzinfo | None) -> int:
    """Read an exact instant, as programs write it."""
    if _FRACTION_WITHOUT_SECONDS.search(phrase):  # Python would read 20.15 as 0.15 seconds after 20:00
        raise ValueError("only seconds have a fraction")
    instant = re.sub(r" (?=[+-]\d)", "", re.sub(r" ?(utc|gmt)$", "z", phrase))
    moment = datetime.fromisoformat(instant.upper())
    return round(moment.replace(tzinfo=moment.tzinfo or zone).timestamp() * 1000)

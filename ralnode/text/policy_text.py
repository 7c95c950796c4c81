"""Parses and formats the settings of a path (its `Policy`), so that the command line and the page use the same words.

A `word` is the users' name for a setting, such as `keep` or `quota`.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, NamedTuple

from ralnode.api.errors import UsageError
from ralnode.api.policy import RANGES, PolicyChange
from ralnode.api.tree_answers import PolicyAnswer, PolicyPreview, QuotaUse
from ralnode.util.phrases import counted
from ralnode.util.quantities import AmbiguousError, format_size, parse_duration, parse_size
from ralnode.util.typed_text import tidy

SETTINGS: Final = {name.partition("_")[0]: name for name in RANGES}
"""The fields of `Policy` by the words that users know: `keep` is `keep_seconds`."""
_EXPECTED: Final = {
    **{word: f"a number from {RANGES[word][0]} to {RANGES[word][-1]}" for word in ("copies", "priority")},
    "keep": "0, or a time such as 12h, 7d, 2w or 1y, from a second to 100 years",
    "quota": "a size above 0 such as 200GB, or none",
    "sync": "yes or no",
}
_NO_QUOTA: Final = ("none", "no", "off", "unlimited")
_TRUTH: Final = {"no": 0, "false": 0, "off": 0, "yes": 1, "true": 1, "on": 1}


class SettingLine(NamedTuple):
    """One setting for display: its name, its value, and where that value comes from."""

    word: str
    value: str
    origin: str
    is_own: bool
    """Whether it was set on this very path."""


def parse_setting(word: str, text: str) -> int | None:
    """Return the value that a text means; None for `inherit` and for no quota. Raises UsageError."""
    typed = tidy(text).lower()
    if typed == "inherit" or (word == "quota" and typed in _NO_QUOTA):
        return None
    try:
        value = _parse(word, typed)
    except AmbiguousError as error:
        raise UsageError(f"{word}: {error}. Nothing was changed") from None
    except ValueError:
        value = None
    if value is None or value != int(value) or int(value) not in RANGES[SETTINGS[word]]:
        raise UsageError(f"{word} must be {_EXPECTED[word]}, not {text[:40]!r}. Nothing was changed")
    return int(value)


def _parse(word: str, text: str) -> float | None:
    if word == "keep":
        return 0 if text == "0" else parse_duration(text, may_be_months=True)
    if word == "sync":
        return _TRUTH.get(text)
    return parse_size(text) if word == "quota" else int(text)


def format_setting(word: str, value: int | None) -> str:
    if value is None:
        return "inherit"
    if word == "quota":
        return format_size(value) if value else "none"
    if word == "sync":
        return "yes" if value else "no"
    return format_keep(value) if word == "keep" else str(value)


def format_keep(seconds: int) -> str:
    """Write a time in the largest unit that needs no rounding: `30 days`, `36 h`, `0`."""
    units = (("day" if seconds == 86_400 else "days", 86_400), ("h", 3600), ("min", 60), ("s", 1))
    return next(f"{seconds // size} {unit}" for unit, size in units if not seconds % size) if seconds else "0"


def format_change(change: PolicyChange) -> str:
    """Write some settings in one line: `copies 3, keep 7 days`."""
    return ", ".join(
        f"{word} {format_setting(word, change[name])}" for word, name in SETTINGS.items() if name in change
    )


def setting_lines(answer: PolicyAnswer) -> list[SettingLine]:
    """List every setting of a path with its value, and where that comes from."""
    lines = []
    for word, name in SETTINGS.items():
        where = answer.policy.set_at.get(name)
        default = f"default of {answer.path.partition('/')[0]}" if word == "copies" else "default"
        origin = "set here" if where == answer.path else f"from {where}" if where else default
        lines.append(
            SettingLine(word, format_setting(word, getattr(answer.policy, name)), origin, where == answer.path)
        )
    return lines


def format_quota_use(use: QuotaUse) -> str:
    used_bytes, trash_bytes = use.used_bytes - use.exempt_bytes, use.trash_bytes - use.exempt_bytes
    trash = f", {format_size(trash_bytes)} of it for trash" if trash_bytes else ""
    exempt = f", not counting {format_size(use.exempt_bytes)} of trash" if use.exempt_bytes else ""
    names = f", {format_size(use.name_bytes)} of it for names" if use.name_bytes else ""
    return f"{use.folder} uses {format_size(used_bytes)} of its {format_size(use.quota_bytes)}{trash}{names}{exempt}"


def format_loss(preview: PolicyPreview) -> str:
    """Describe the trash that a change of settings would destroy."""
    what = counted(preview.version_count, "removed file or old version", "removed files and old versions")
    return f"{what} ({format_size(preview.size_bytes)})"


def undo_sentence(keep_seconds: Collection[int]) -> str:
    """Return a sentence on how long deleted files can be restored, given their values of `keep`."""
    shortest, longest = min(keep_seconds), max(keep_seconds)
    if not longest:
        return "It cannot be brought back: keep is 0 there."
    if not shortest:
        return f"Part of it has keep 0; you can bring back the rest for up to {format_keep(longest)}."
    longer = f", part of it for {format_keep(longest)}" if longest > shortest else ""
    return f"You can bring it back for {format_keep(shortest)}{longer}."

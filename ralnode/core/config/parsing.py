"""Parses a table of TOML or JSON values into a dataclass. An unknown key or a wrong type is an error that names the
key.

The configuration (effective.py) and the parameters of control commands are both checked here. Fields may be int, float,
str, bool, Path, enums, Literal, Optional, list, tuple, nested dataclasses, and classes with `parse(text)`. A field
`x_bytes` also accepts a text such as "500 GB", and a field `x_seconds` a text such as "10min". Such a text may be given
under the bare key `x`.
"""

from __future__ import annotations

import dataclasses
import difflib
import math
import re
import types
from collections.abc import Callable, Iterable, Mapping, Sequence
from enum import Enum
from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Literal, Protocol, Union, get_args, get_origin, get_type_hints

from ralnode.api import ConfigError, UsageError
from ralnode.encoding.fields import INT_MAX
from ralnode.util.optional import offers
from ralnode.util.quantities import parse_duration, parse_size
from ralnode.util.typed_text import tidy

if TYPE_CHECKING:
    from ralnode.core.config.toml_file import Line

SUGGESTED_MAX = 40
"""The most names that one message lists: enough for all options of a section, but not for all files of a pool."""

_HIGHEST: Final = {"port": 65535, "_seconds": 100 * 366 * 86400, "_minutes": 100 * 366 * 1440}
"""The largest allowed number, by the suffix of the field's name.

Durations are limited to a century, since timers and dates overflow far below INT_MAX. Each options dataclass checks its
own narrower bounds.
"""

_MAY_BE_MONTHS: Final = frozenset({"session_seconds", "expires_seconds", "within_seconds"})
"""The durations for which `3M` could mean months. `3m` stays minutes, or an upgraded node might not start."""

_REMEDIES: Final[Mapping[tuple[str, type], str]] = {
    ("a list", str): '; write it as ["a", "b"]',
    ("a text", int): "; put it in quotes",
    ("true or false", str): "; write one of them without quotes",
}
"""Advice to append to a type error, by the expected kind of value and the type that was found."""

_BOOLEANS: Final = {"1": True, "true": True, "yes": True, "0": False, "false": False, "no": False}
_hints_of: Final[Callable[[type], Mapping[str, Any]]] = lru_cache(maxsize=256)(get_type_hints)
"""A cached `get_type_hints`, since evaluating annotations takes longer than most requests do."""


class ParsesText(Protocol):
    """The class of an option that is written as a text."""

    def parse(self, text: str, /) -> object: ...


class ParsesSeveral(Protocol):
    """An item type that can parse several items from one string."""

    def parse_several(self, text: str, /) -> Sequence[object]: ...


def parse[T](cls: type[T], table: Mapping[str, Any], where: str, lines: Mapping[str, Line] | None = None) -> T:
    """Build the dataclass `cls` from `table`, or raise ConfigError.

    Every error message begins with `where`, such as `[gossip.swim] in FILE`. `lines` gives the line of each key.
    """
    hints = _hints_of(cls)
    values: dict[str, Any] = {}
    keys: dict[str, str] = {}
    for key, value in table.items():
        place = with_line(where, lines, key)
        name = field_of(cls, key, value, place)
        if name in values:
            raise ConfigError(f"{place}: {name!r} is given twice (also as {key!r}); keep one of them")
        keys[name] = key
        values[name] = convert(value, hints[name], name, place, as_written(lines, key, value) if lines else "")
    try:
        return cls(**values)
    except (TypeError, ValueError) as error:
        message = str(error)
        if lines and (key := keys.get(message.partition(" ")[0], "")):
            # A plugin's ValueError is only text. A leading `field = number` is respelled as the user wrote it.
            where, written = with_line(where, lines, key), as_written(lines, key, table[key])
            message = re.sub(r"^\w+ = [\d.,]+(?=: )", lambda _found: written, message)
        raise ConfigError(f"{where}: {message}") from error


def as_written(lines: Mapping[str, Line] | None, key: str, value: Any) -> str:
    """Return `key = value` for a message, in the file's own spelling if its line can be quoted."""
    return (lines[key].setting() if lines and key in lines else "") or f"{key} = {value!r}"


def with_line(where: str, lines: Mapping[str, Line] | None, key: str) -> str:
    """Return `where`, followed by the line number of `key` if that is known."""
    return f"{where}, line {lines[key].number}" if lines and key in lines else where


def parse_request[T](cls: type[T], params: Mapping[str, Any], what: str) -> T:
    """Build the dataclass `cls` from the parameters of the request named `what`. Raise UsageError if they are
    invalid.
    """
    for field in dataclasses.fields(cls):  # type: ignore[arg-type]
        if field.default is field.default_factory is dataclasses.MISSING and field.name not in params:
            raise UsageError(f"{what}: the parameter {field.name!r} is missing")
    try:
        return parse(cls, params, what)
    except ConfigError as error:
        raise UsageError(str(error)) from error


def parse_query[T](cls: type[T], query: Mapping[str, str], what: str) -> T:
    """Build the dataclass `cls` from a URL's query, whose values are all strings. Raise UsageError if it is invalid."""
    hints = _hints_of(cls)
    return parse_request(cls, {name: _from_text(text, hints.get(name, str)) for name, text in query.items()}, what)


def field_of(cls: type, key: str, value: Any, where: str) -> str:
    """Return the name of the field of `cls` that `key` refers to, or raise ConfigError.

    The key may omit the suffix `_bytes` or `_seconds`, unless its value is a bare number other than 0.
    """
    names = [field.name for field in dataclasses.fields(cls) if field.init]
    if key in names:
        return key
    for name, unit in ((f"{key}_bytes", "GB"), (f"{key}_seconds", "min")):
        if name in names:
            if type(value) in (int, float) and value:
                raise ConfigError(
                    f'{where}: {key} = {value} has no unit; write, for example, {key} = "{value} {unit}" or {name} = {value}'
                )
            return name
    raise ConfigError(f"{where}: unknown key {key[:80]!r}{suggest(key[:80], names)}")


def suggest(word: str, known: Iterable[str]) -> str:
    """Return the end of an error message about an unknown `word`: the closest known name, or else the known names."""
    names = sorted(known)
    near = difflib.get_close_matches(word, names, n=1) or difflib.get_close_matches(word.lower(), names, n=1)
    if near:
        return f"; did you mean {near[0]!r}?"
    if len(names) > SUGGESTED_MAX:
        return f"; there are {len(names):,}, such as {', '.join(names[:3])}"
    return f"; there are: {', '.join(names)}" if names else "; there are none"


def convert(value: Any, annotation: Any, name: str, where: str, written: str = "") -> Any:
    """Convert one TOML value to the type of its field. Raise ConfigError with the key and the value if it does
    not fit. `written` is the setting as the file spells it.
    """
    try:
        return _convert(value, annotation, name, where)
    except ValueError as error:
        setting = written or f"{name} = {value!r}"
        raise ConfigError(f"{where}: {setting}: {error}") from error


def convert_text(text: str, annotation: Any, name: str, where: str) -> Any:
    """Convert the text of an environment variable or a flag to the type of its field. Lists are split at commas."""
    return convert(_from_text(text, annotation), annotation, name, where)


def _convert(value: Any, annotation: Any, name: str, where: str) -> Any:
    origin = get_origin(annotation)
    if origin in (Union, types.UnionType):
        return _convert_optional(value, annotation, name, where)
    if origin is Literal:
        return _one_of(value, get_args(annotation))
    if origin in (list, tuple):
        return _convert_list(value, annotation, name, where)
    if dataclasses.is_dataclass(annotation) and isinstance(annotation, type):
        return parse(annotation, _of_type(value, Mapping, "a table"), f"{where}, {name}")
    return _convert_plain(value, annotation, name)


def _convert_optional(value: Any, annotation: Any, name: str, where: str) -> Any:
    """Convert a value for a field of type `X | None`. A blank path becomes None. Other unions are not supported."""
    if value is None:
        return None
    (inner,) = [each for each in get_args(annotation) if each is not type(None)]
    return None if inner is Path and _is_blank(value) else _convert(value, inner, name, where)


def _convert_list(value: Any, annotation: Any, name: str, where: str) -> Any:
    inner, *rest = get_args(annotation) or (str,)
    if rest and rest != [Ellipsis]:
        raise TypeError(f"{name}: tuples of fixed length are no options")
    several = inner.parse_several if offers(inner, ParsesSeveral) else None
    items = [value] if several and isinstance(value, str) else _of_type(value, (list, tuple), "a list")
    converted: list[Any] = []
    for item in items:
        converted += several(item) if several and isinstance(item, str) else [_convert(item, inner, name, where)]
    return converted if get_origin(annotation) is list else tuple(converted)


def _convert_plain(value: Any, annotation: Any, name: str) -> Any:
    if annotation is Any:
        return value
    if annotation is bool:
        return _of_type(value, bool, "true or false")
    if annotation in (int, float):
        return _number(value, annotation, name)
    if annotation is str:
        return _of_type(value, str, "a text")
    if annotation is Path:
        return _path(_of_type(value, (str, Path), "a path"))
    if isinstance(annotation, type) and issubclass(annotation, Enum):
        return annotation(_one_of(value, [each.value for each in annotation]))
    parser = annotation if offers(annotation, ParsesText) else None
    if parser is not None:
        return value if isinstance(value, annotation) else parser.parse(_of_type(value, str, "a text"))
    raise TypeError(f"{name}: options cannot be of type {annotation}")


def _path(value: str | Path) -> Path:
    if _is_blank(value) or "\0" in str(value):
        raise ValueError("must name a file or folder")
    try:
        return Path(value).expanduser()
    except RuntimeError:
        rest = str(value)[1:]
        raise ValueError(
            f"there is no home of a user {rest.partition('/')[0]!r}; write {'~/' + rest!r} or the whole path"
        ) from None


def _is_blank(value: Any) -> bool:
    return isinstance(value, str) and not value.strip()


def _number(value: Any, annotation: type, name: str) -> Any:
    has_unit = name.endswith(("_bytes", "_seconds"))
    if isinstance(value, str) and has_unit:
        value = parse_size(value) if name.endswith("_bytes") else _duration(value, name)
        if annotation is int and value != int(value):
            raise ValueError("must be whole seconds")
    if isinstance(value, bool) or not isinstance(value, (int, float) if annotation is float or has_unit else int):
        remedy = "; leave out the quotes" if isinstance(value, str) and value.isdecimal() else ""
        raise ValueError(f"must be a {'whole ' if annotation is int else ''}number, not {_kind(value)}{remedy}")
    if isinstance(value, float) and not math.isfinite(value):
        raise ValueError("must be finite")
    if value < 0:
        raise ValueError("must not be negative")
    if annotation is int and value != int(value):
        raise ValueError("must be a whole number")
    if name.endswith("_max") and value < 1:
        raise ValueError("must be at least 1")
    high = next((high for end, high in _HIGHEST.items() if name.endswith(end)), INT_MAX)
    if value > high:
        raise ValueError(f"is too large: at most {high:,}")
    return annotation(value)


def _duration(text: str, name: str) -> float:
    has_capital_m = text.rstrip().endswith("M")
    return parse_duration(text, may_be_months=has_capital_m and name in _MAY_BE_MONTHS)


def _one_of(value: Any, known: Iterable[Any]) -> Any:
    names = list(known)
    if isinstance(value, str) and value not in names:
        value = next((name for name in names if isinstance(name, str) and name.lower() == tidy(value).lower()), value)
    if value not in names or isinstance(value, bool) != isinstance(names[0], bool):
        raise ValueError(f"must be one of {', '.join(map(repr, names))}")
    return value


def _of_type(value: Any, kind: Any, expected: str) -> Any:
    if not isinstance(value, kind):
        remedy = _REMEDIES.get((expected, type(value)), "")
        raise ValueError(f"must be {expected}, not {_kind(value)}{remedy}")
    return value


def _kind(value: Any) -> str:
    names = {bool: "true or false", int: "a whole number", float: "a number", str: "a text", list: "a list"}
    return names.get(type(value), "a table" if isinstance(value, Mapping) else f"a {type(value).__name__}")


def _from_text(text: str, annotation: Any) -> Any:
    """Return the value that `text` would be in TOML. A text that does not fit is returned as it is, for `convert` to
    refuse.
    """
    if get_origin(annotation) in (Union, types.UnionType):
        (annotation,) = [each for each in get_args(annotation) if each is not type(None)]
    if get_origin(annotation) in (list, tuple):
        inner = (get_args(annotation) or (str,))[0]
        return [_from_text(part.strip(), inner) for part in text.split(",") if part.strip()]
    if annotation is bool:
        return _BOOLEANS.get(tidy(text).lower(), text)
    if annotation in (int, float):
        try:
            return annotation(tidy(text))
        except ValueError:
            return text
    return text

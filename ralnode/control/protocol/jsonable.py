"""Converts frozen dataclasses to plain JSON values and back, so that the command line gets the same objects that the
node made.

It handles what commands carry: numbers, strings, bytes (in hexadecimal), booleans, None, lists, mappings with string
keys, string enums, and dataclasses of these. It is lenient because it reads answers. Requests are parsed strictly, by
`ralnode.core.config.parsing`.
"""

from __future__ import annotations

import dataclasses
import types
from collections.abc import Mapping
from enum import StrEnum
from functools import lru_cache
from math import isfinite
from typing import Any, Final, TypeVar, Union, get_args, get_origin, get_type_hints

from ralnode.api.errors import PeerError

T = TypeVar("T")
_PLAIN_TYPES: Final = frozenset((str, int, bool, type(None)))


def to_jsonable(value: Any) -> Any:
    """Convert a value to lists, dicts, strings, numbers, booleans and None. Infinity and NaN become None."""
    if type(value) in _PLAIN_TYPES:
        return value
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: to_jsonable(getattr(value, field.name)) for field in dataclasses.fields(value)}
    if isinstance(value, StrEnum):
        return value.value
    if isinstance(value, Mapping):
        return {str(key): to_jsonable(item) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [to_jsonable(item) for item in value]
    if isinstance(value, float):
        return value if isfinite(value) else None
    if isinstance(value, bytes):
        return value.hex()
    if value is None or isinstance(value, (str, int)):
        return value
    raise TypeError(f"{type(value).__name__} has no JSON form")


def from_jsonable(cls: type[T], data: Any) -> T:
    """Build the dataclass `cls` from JSON values. Unknown keys are ignored, since a newer node may send more. Raise
    PeerError for malformed data.
    """
    instance: T = _convert(data, cls, cls.__name__)
    return instance


@lru_cache(maxsize=256)
def _hints(cls: type) -> Mapping[str, Any]:
    return get_type_hints(cls)


@lru_cache(maxsize=1024)
def _shape(annotation: Any) -> tuple[bool, Any, tuple[Any, ...]]:
    """Return whether an annotation is a dataclass, and its origin and arguments."""
    is_dataclass = dataclasses.is_dataclass(annotation) and isinstance(annotation, type)
    return is_dataclass, get_origin(annotation), get_args(annotation)


def _convert(data: Any, annotation: Any, where: str) -> Any:
    if annotation is Any or type(data) is annotation:
        return data
    is_dataclass, origin, arguments = _shape(annotation)
    if is_dataclass:
        return _dataclass(data, annotation, where)
    if origin in (Union, types.UnionType):
        return None if data is None else _convert(data, next(a for a in arguments if a is not type(None)), where)
    if origin is tuple:
        return _tuple(_typed(data, list, where), arguments, where)
    if origin in (dict, Mapping):
        return {key: _convert(item, arguments[1], f"{where}.{key}") for key, item in _typed(data, dict, where).items()}
    try:
        if isinstance(annotation, type) and issubclass(annotation, StrEnum):
            return annotation(data)
        if annotation is bytes:
            return bytes.fromhex(_typed(data, str, where))
    except ValueError as error:
        raise PeerError(f"malformed answer: {where}: {error}") from error
    return _typed(data, (int, float) if annotation is float else annotation, where)


def _dataclass(data: Any, cls: type, where: str) -> Any:
    table, hints = _typed(data, dict, where), _hints(cls)
    values = {name: _convert(table[name], hint, f"{where}.{name}") for name, hint in hints.items() if name in table}
    try:
        return cls(**values)
    except TypeError as error:
        raise PeerError(f"malformed answer: {where}: {error}") from error


def _tuple(items: list[Any], arguments: tuple[Any, ...], where: str) -> tuple[Any, ...]:
    if len(arguments) == 2 and arguments[1] is Ellipsis:
        return tuple(_convert(item, arguments[0], where) for item in items)
    if len(arguments) != len(items):
        raise PeerError(f"malformed answer: {where} has {len(items)} items instead of {len(arguments)}")
    return tuple(_convert(item, kind, where) for item, kind in zip(items, arguments, strict=True))


def _typed(data: Any, kind: Any, where: str) -> Any:
    if not isinstance(data, kind):
        raise PeerError(f"malformed answer: {where} is {type(data).__name__}")
    return data

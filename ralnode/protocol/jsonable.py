"""Converts frozen dataclasses to plain JSON values and back, so that the command line gets the same objects that the
node made.

It handles what commands carry: numbers, strings, `HexBytes`, booleans, None, lists, mappings with string keys, string
enums, and dataclasses of these. msgspec checks the types. It is lenient because it reads answers. Requests are parsed
strictly, by `ralnode.core.config.parsing`.
"""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Mapping
from enum import StrEnum
from math import isfinite
from pathlib import Path
from typing import Any, Final

import msgspec

from ralnode.api.errors import LocalError, PeerError
from ralnode.util.hex_bytes import HexBytes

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


def from_jsonable[T](cls: type[T], data: Any) -> T:
    """Build the dataclass `cls` from JSON values. Unknown keys are ignored, since a newer node may send more. Raise
    PeerError for malformed data.
    """
    try:
        # With `builtin_types`, a field that is plain `bytes` by mistake is refused instead of being read as base64.
        return msgspec.convert(data, cls, builtin_types=(bytes,), dec_hook=_from_hex)
    except ValueError as error:
        raise PeerError(f"malformed answer: {cls.__name__}: {error}") from error


def read_record[T](cls: type[T], path: Path) -> T | None:
    """Read the dataclass `cls` from a JSON file, or return None if the file does not exist. Raise LocalError."""
    try:
        return from_jsonable(cls, json.loads(path.read_bytes()))
    except FileNotFoundError:
        return None
    except (OSError, ValueError, PeerError) as error:
        raise LocalError(f"cannot read {path}: {error}") from None


def _from_hex(kind: type, text: Any) -> bytes:
    if kind is not HexBytes:
        raise NotImplementedError
    return bytes.fromhex(text)

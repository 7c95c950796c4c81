"""How commands, their answers and errors travel: as JSON on the control socket, in frames, and between nodes. Pure."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final, cast

from ralnode.api import errors
from ralnode.api.errors import PeerError, RalnodeError, UsageError

VERSION: Final = 1
REQUEST_BYTES_MAX: Final = 64 * 1024
"""64 addresses and a long name are far below."""


def error_table(error: Exception) -> dict[str, Any]:
    """What is sent: `error` (the message), `exit_code`, `class`."""
    code = getattr(error, "exit_code", 1)
    public = next((each for each in type(error).__mro__ if each.__module__ == errors.__name__), type(error))
    return {"error": str(error) or type(error).__name__, "exit_code": code, "class": public.__name__}


def is_error(table: Any) -> bool:
    return isinstance(table, dict) and isinstance(table.get("error"), str) and "exit_code" in table


def decode_error(table: Any) -> RalnodeError:
    """The error of such a table, as the class it had there; a PeerError when it is none."""
    if not is_error(table):
        return PeerError(f"the answer makes no sense: {str(table)[:200]!r}")
    kind = getattr(errors, str(table.get("class")), None)
    if isinstance(kind, type) and issubclass(kind, RalnodeError):
        return kind(table["error"])
    error = RalnodeError(table["error"])
    if isinstance(table["exit_code"], int):
        error.exit_code = table["exit_code"]
    return error


def encode(name: str, params: Mapping[str, Any], *, old_keys: bool = False) -> bytes:
    return json.dumps({"v": VERSION, "command": name, "params": params, "old_keys": old_keys}).encode()


def decode(body: bytes) -> tuple[str, Mapping[str, Any], bool]:
    """(command, parameters, whether the keys of 5bd0c8b are wanted). Raises UsageError."""
    if len(body) > REQUEST_BYTES_MAX:
        raise UsageError(f"a command of {len(body)} bytes is too long")
    try:
        table = json.loads(body)
        name, params = table["command"], table["params"]
    except (ValueError, TypeError, KeyError, RecursionError) as error:
        raise UsageError(f"malformed command: {type(error).__name__}") from error
    if not isinstance(name, str) or not isinstance(params, dict):
        raise UsageError("malformed command")
    return name, params, table.get("old_keys") is True


def decode_answer(body: bytes) -> Mapping[str, Any]:
    """Raises the error that the other node told of, or PeerError when its answer makes no sense."""
    try:
        table = json.loads(body)
    except (ValueError, RecursionError) as error:
        raise PeerError("the other node's answer is not JSON") from error
    if isinstance(table, dict) and isinstance(table.get("answer"), dict):
        return cast("Mapping[str, Any]", table["answer"])
    raise decode_error(table)

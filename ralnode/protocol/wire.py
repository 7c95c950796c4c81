"""Encodes and decodes control commands, answers and errors as JSON, for the control socket and for requests between
nodes. It does no IO.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final, cast

from ralnode.api import errors
from ralnode.api.errors import PeerError, RalnodeError, UsageError

VERSION: Final = 1
REQUEST_BYTES_MAX: Final = 64 * 1024
"""The size limit of an encoded command. The largest, 64 addresses and a long name, is far smaller."""


def error_table(error: Exception) -> dict[str, Any]:
    """Return the JSON form of an error: its message as `error`, its `exit_code`, and its nearest public `class`."""
    code = getattr(error, "exit_code", 1)
    public = next((each for each in type(error).__mro__ if each.__module__ == errors.__name__), type(error))
    message = str(error) or type(error).__name__
    if isinstance(error, errors.NotFoundError) and error.present_path:  # only admins and peers get this form
        message += f". It went to {error.present_path!r}"
    return {"error": message, "exit_code": code, "class": public.__name__}


def is_error(table: Any) -> bool:
    return isinstance(table, dict) and isinstance(table.get("error"), str) and "exit_code" in table


def decode_error(table: Any) -> RalnodeError:
    """Rebuild the error that `error_table` described, with its class. Return a PeerError if `table` describes none."""
    if not is_error(table):
        return PeerError(f"the answer makes no sense: {str(table)[:200]!r}")
    kind = getattr(errors, str(table.get("class")), None)
    if isinstance(kind, type) and issubclass(kind, RalnodeError):
        return kind(table["error"])
    error = RalnodeError(table["error"])
    if isinstance(table["exit_code"], int):
        error.exit_code = table["exit_code"]
    return error


def encode(name: str, params: Mapping[str, Any]) -> bytes:
    return json.dumps({"v": VERSION, "command": name, "params": params}).encode()


def decode(body: bytes) -> tuple[str, Mapping[str, Any]]:
    """Return a request's command and its parameters. Raise UsageError if it is malformed."""
    if len(body) > REQUEST_BYTES_MAX:
        raise UsageError(f"a command of {len(body)} bytes is too long")
    try:
        table = json.loads(body)
        name, params = table["command"], table["params"]
    except (ValueError, TypeError, KeyError, RecursionError) as error:
        raise UsageError(f"malformed command: {type(error).__name__}") from error
    if not isinstance(name, str) or not isinstance(params, dict):
        raise UsageError("malformed command")
    return name, params


def decode_answer(body: bytes) -> Mapping[str, Any]:
    """Return a peer's answer. Raise the error that the peer reported, or PeerError if the answer is malformed."""
    try:
        table = json.loads(body)
    except (ValueError, RecursionError) as error:
        raise PeerError("the other node's answer is not JSON") from error
    if isinstance(table, dict) and isinstance(table.get("answer"), dict):
        return cast("Mapping[str, Any]", table["answer"])
    raise decode_error(table)

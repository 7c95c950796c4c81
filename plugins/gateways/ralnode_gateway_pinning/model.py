"""The data types of the pinning service, with the validation of requests and the JSON of responses.

A `PinRequest` is what a client sends (the specification's Pin object), and a `Pin` adds the service's state (PinStatus). The
module does no IO.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from enum import StrEnum
from typing import Any, Final

from ralnode.dag import cid as cids
from ralnode.util.wall_clock import format_instant

NAME_CHARS_MAX: Final = 255
ORIGINS_MAX: Final = 20
ORIGIN_CHARS_MAX: Final = 512
META_MAX: Final = 1000
META_BYTES_MAX: Final = 16 * 1024


class RefusedRequestError(Exception):
    """A refused request, with its HTTP `status` and the specification's `reason` code. The message is for people."""

    def __init__(self, status: int, reason: str, details: str) -> None:
        super().__init__(details)
        self.status = status
        self.reason = reason


class State(StrEnum):
    """The status of a pin, as the specification names it."""

    QUEUED = "queued"
    PINNING = "pinning"
    PINNED = "pinned"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class PinRequest:
    """A client's request to pin content. `root` is the parsed CID, and `origins` are multiaddrs that may have the
    content.
    """

    cid: str
    """The CID as the client wrote it, so that responses repeat the same text."""
    root: bytes
    name: str
    origins: tuple[str, ...]
    meta: Mapping[str, str]

    @property
    def path(self) -> str:
        """The content's path in the pool. All pins of the same content share it, whatever their names."""
        return f"pins/{cids.to_text(cids.to_key(self.root))}"


@dataclass(frozen=True, slots=True)
class Pin:
    """A stored pin. `details` explains its state to the user."""

    request_id: str
    spec: PinRequest
    state: State
    created_ms: int
    client: str
    """The IP address that sent the request."""
    details: str

    def answer(self, delegates: Sequence[str]) -> dict[str, Any]:
        """Return the pin as the specification's PinStatus object."""
        pin = {
            "cid": self.spec.cid,
            "name": self.spec.name,
            "origins": list(self.spec.origins),
            "meta": dict(self.spec.meta),
        }
        info = {"status_details": self.details} if self.details else {}
        return {
            "requestid": self.request_id, "status": self.state.value, "created": format_instant(self.created_ms), "pin": pin,
            "delegates": list(delegates), "info": info,
        }  # fmt: skip


def read_pin_request(body: bytes) -> PinRequest:
    """Parse and validate a request body. Raises RefusedRequestError with 400 if it is invalid."""
    try:
        found = json.loads(body)
    except ValueError, RecursionError:
        raise bad_request("the body is not JSON") from None
    if not isinstance(found, dict):
        raise bad_request("the body is not a JSON object")
    text = found.get("cid")
    if not isinstance(text, str):
        raise bad_request("`cid` is missing")
    return PinRequest(
        text, read_cid(text), _name(found.get("name")), _origins(found.get("origins")), read_meta(found.get("meta"))
    )


def read_cid(text: str) -> bytes:
    """Parse a CID. Raises RefusedRequestError with 400 if it is malformed, or its codec is neither raw nor dag-pb."""
    try:
        root = cids.parse(text)
    except ValueError as error:
        raise bad_request(f"`cid` {text[:80]!r}: {error}") from None
    if cids.codec_of(root) not in (cids.RAW, cids.DAG_PB):
        raise bad_request("only files and folders (UnixFS: raw or dag-pb) can be pinned here")
    return root


def read_meta(found: Any) -> Mapping[str, str]:
    """Validate a `meta` object. Raises RefusedRequestError with 400 if it is too large or has values that are not
    strings.
    """
    if found is None:
        return {}
    if not isinstance(found, dict) or not all(isinstance(value, str) for value in found.values()):
        raise bad_request("`meta` must be an object whose values are strings")
    if len(found) > META_MAX or len(json.dumps(found)) > META_BYTES_MAX:
        raise bad_request(f"`meta` may have {META_MAX} entries and {META_BYTES_MAX} bytes")
    return found


def _name(found: Any) -> str:
    if found is None:
        return ""
    if not isinstance(found, str) or len(found) > NAME_CHARS_MAX or not found.isprintable():
        raise bad_request(f"`name` must be printable text of at most {NAME_CHARS_MAX} characters")
    return found


def _origins(found: Any) -> tuple[str, ...]:
    if found is None:
        return ()
    is_list = isinstance(found, list) and all(isinstance(each, str) for each in found)
    if not is_list or len(found) > ORIGINS_MAX or any(len(each) > ORIGIN_CHARS_MAX for each in found):
        raise bad_request(f"`origins` must be a list of at most {ORIGINS_MAX} multiaddrs")
    return tuple(dict.fromkeys(found))


def read_timestamp(text: str, name: str) -> float:
    """Parse the parameter `name` into Unix milliseconds; whole milliseconds stay exact. Raises RefusedRequestError with
    400 if it is not a time.
    """
    try:
        found = datetime.fromisoformat(text.replace(" ", "+"))  # a plus that was not escaped in the query
    except ValueError:
        raise bad_request(f"`{name}` is no RFC 3339 time: {text[:40]!r}") from None
    since_epoch = (found if found.tzinfo else found.replace(tzinfo=UTC)) - datetime.fromtimestamp(0, UTC)
    return since_epoch / timedelta(milliseconds=1)


def bad_request(details: str) -> RefusedRequestError:
    return RefusedRequestError(400, "BAD_REQUEST", details)

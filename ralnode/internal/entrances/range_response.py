"""Chooses the status and the headers with which a server sends a file or one byte range of it."""

from collections.abc import Sequence
from typing import NamedTuple

from ralnode.api.httprange import Span


class RangeResponse(NamedTuple):
    """The bytes to send, with the status and the headers that describe them."""

    status: int
    span: Span
    headers: dict[str, str]


def range_response(wanted: Sequence[Span], size_bytes: int) -> RangeResponse:
    """Answer a request for one range with that range, and any other request with the whole file, as RFC 9110 allows."""
    if len(wanted) != 1:
        return RangeResponse(200, Span(0, size_bytes), {"content-length": str(size_bytes)})
    span = wanted[0]
    headers = {"content-length": str(span.stop - span.start), "content-range": span.text(size_bytes)}
    return RangeResponse(206, span, headers)

"""Parses HTTP range requests (RFC 9110 section 14) into byte spans, for servers that send files. It does no IO."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

_RANGES_MAX: Final = 16


class Span(NamedTuple):
    """The bytes from `start` to `stop - 1`."""

    start: int
    stop: int

    def text(self, size_bytes: int) -> str:
        """Return the `Content-Range` value for this span of a resource of `size_bytes`."""
        return f"bytes {self.start}-{self.stop - 1}/{size_bytes}"


class UnsatisfiableError(Exception):
    """The range contains no byte of the content, so the answer is 416."""

    def __init__(self, size_bytes: int) -> None:
        super().__init__(f"the range lies outside of the {size_bytes} bytes")
        self.size_bytes = size_bytes


def wanted_spans(headers: Mapping[str, str], size_bytes: int, etag: str) -> list[Span]:
    """Return the spans that a request asks for, or an empty list if the whole resource is to be sent.

    As the RFC allows, the header is ignored if it is malformed, has too many ranges, or its ranges add up to more than
    the whole. Raises UnsatisfiableError if every range lies outside the resource.
    """
    value = headers.get("range", "")
    condition = headers.get("if-range")
    if not value.startswith("bytes=") or (condition is not None and condition != etag):
        return []
    parts = value.removeprefix("bytes=").split(",")
    if len(parts) > _RANGES_MAX:
        return []
    try:
        spans = [_span(part.strip(), size_bytes) for part in parts]
    except ValueError:
        return []
    found = [span for span in spans if span.start < span.stop]
    if not found:
        raise UnsatisfiableError(size_bytes)
    return found if sum(span.stop - span.start for span in found) <= size_bytes else []


def _span(text: str, size_bytes: int) -> Span:
    """Parse one range and clip it to the resource. A range outside it gives an empty span. Raises ValueError."""
    first, separator, last = text.partition("-")
    if not separator or not (first or last):
        raise ValueError(text)
    if not first:
        return Span(max(0, size_bytes - _number(last)), size_bytes)
    start = _number(first)
    stop = _number(last) + 1 if last else size_bytes
    if last and stop <= start:
        raise ValueError(text)
    return Span(start, min(stop, size_bytes))


def _number(text: str) -> int:
    if not (text.isascii() and text.isdigit()) or len(text) > 20:
        raise ValueError(text)
    return int(text)

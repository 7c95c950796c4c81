"""The Path Gateway's responses for UnixFS files: whole or in byte ranges, streamed with bounded memory.

`path_gateway.py` calls `answer_file`. The media type comes from the file's name, or else from its first bytes.
"""

from __future__ import annotations

import asyncio
import json
import mimetypes
from collections.abc import Mapping, Sequence
from contextlib import aclosing
from typing import Final

from ralnode.api.httprange import Span, wanted_spans
from ralnode.dag.path import Resolved
from ralnode.internal.entrances.range_response import range_response
from ralnode_gateway_ipfs.answer import Answer, Body, begin
from ralnode_gateway_ipfs.blocks import BlockSource
from ralnode_gateway_ipfs.request import ContentRequest

_SNIFF_BYTES: Final = 512
_TYPES: Final = mimetypes.MimeTypes()
"""Python's built-in table of media types, without the system's additions, so that every machine gives the same
answer.
"""
_TYPES.add_type("audio/x-wav", ".wav")  # Python 3.14 says audio/vnd.wave, which browsers do not play
_MAGIC: Final[Sequence[tuple[int, bytes, str]]] = (
    (0, b"\x89PNG\r\n\x1a\n", "image/png"),
    (0, b"\xff\xd8\xff", "image/jpeg"),
    (0, b"GIF8", "image/gif"),
    (8, b"WEBP", "image/webp"),
    (0, b"%PDF-", "application/pdf"),
    (0, b"PK\x03\x04", "application/zip"),
    (0, b"\x1f\x8b", "application/gzip"),
    (4, b"ftyp", "video/mp4"),
    (0, b"\x1a\x45\xdf\xa3", "video/webm"),
    (0, b"OggS", "application/ogg"),
    (0, b"ID3", "audio/mpeg"),
    (0, b"fLaC", "audio/flac"),
    (0, b"\0asm", "application/wasm"),
)
"""The signatures of file formats: offset, bytes and media type."""
CHECKED_BYTES_MAX: Final = 256 * 1024
"""The largest file that is parsed to see whether it is JSON, since parsing takes twenty times its size in memory. Of a
larger file, only the beginning is checked.
"""
_BEGINNING_BYTES: Final = 64
JSON_NAME: Final = "file.json"
"""The name that stands in for a JSON file's own, so that it gets the JSON media type."""


async def answer_file(
    source: BlockSource, request: ContentRequest, found: Resolved, headers: Mapping[str, str], name: str
) -> Answer:
    """Answer with a file or the requested ranges of it. `name` decides the media type if its extension is known."""
    size = found.node.size_bytes
    headers = {**headers, "accept-ranges": "bytes", "content-type": await _content_type(source, found, name)}
    if request.is_head:
        await source.check_readable(found.cid)
        return Answer(200, {**headers, "content-length": str(size)})
    spans = wanted_spans(request.headers, size, headers["etag"])
    if len(spans) > 1:
        return await _multipart(source, found, headers, spans)
    status, span, range_headers = range_response(spans, size)
    return await begin({**headers, **range_headers}, source.read(found, span), status)


def answer_bytes(request: ContentRequest, headers: Mapping[str, str], data: bytes) -> Answer:
    """Answer with data that is in memory: the requested range, or all of it if there is no range or more than one."""
    spans = wanted_spans(request.headers, len(data), headers["etag"])
    status, span, range_headers = range_response(spans, len(data))
    return Answer(status, {**headers, **range_headers}, data[span.start : span.stop])


async def _multipart(source: BlockSource, found: Resolved, headers: Mapping[str, str], spans: list[Span]) -> Answer:
    size, kind = found.node.size_bytes, headers["content-type"]
    boundary = found.cid.hex()[-40:]
    heads = [
        f"\r\n--{boundary}\r\nContent-Type: {kind}\r\nContent-Range: {span.text(size)}\r\n\r\n".encode("ascii")
        for span in spans
    ]
    end = f"\r\n--{boundary}--\r\n".encode("ascii")

    async def parts() -> Body:
        for head, span in zip(heads, spans, strict=True):
            yield head
            async with aclosing(source.read(found, span)) as contents:
                async for content in contents:
                    yield content
        yield end

    length = sum(map(len, heads)) + len(end) + sum(span.stop - span.start for span in spans)
    about = {"content-type": f"multipart/byteranges; boundary={boundary}", "content-length": str(length)}
    return await begin({**headers, **about}, parts(), 206)


async def _content_type(source: BlockSource, found: Resolved, name: str) -> str:
    known, encoding = _TYPES.guess_type(f"x/{name}", strict=False)
    if known is not None and encoding is None:
        return f"{known}; charset=utf-8" if known.startswith("text/") else known
    span = Span(0, min(_SNIFF_BYTES, found.node.size_bytes))
    start = b"".join([piece async for piece in source.read(found, span)])
    return sniff(start, is_whole=found.node.size_bytes <= _SNIFF_BYTES)


def sniff(start: bytes, *, is_whole: bool) -> str:
    """Guess a media type from a file's first bytes. HTML is the only result that a browser runs, which is safe because
    the gateway has its own origin.
    """
    for offset, magic, kind in _MAGIC:
        if start.startswith(magic, offset):
            return kind
    if start.lstrip().lower().startswith((b"<!doctype html", b"<html")):
        return "text/html; charset=utf-8"
    text = start if is_whole else start[:-3]
    try:
        decoded = text.decode("utf-8")
    except UnicodeDecodeError:
        return "application/octet-stream"
    if is_whole and decoded.lstrip()[:1] in ("{", "[") and _is_json(start):  # no other text parses as JSON by chance
        return "application/json"
    printable = all(c.isprintable() or c in "\r\n\t\f" for c in decoded)
    return "text/plain; charset=utf-8" if printable else "application/octet-stream"


def _is_json(content: bytes) -> bool:
    try:
        json.loads(content.decode("utf-8"))
    except ValueError, RecursionError:
        return False
    return True


async def is_json(source: BlockSource, found: Resolved, name: bytes) -> bool:
    """Tell whether a file is JSON, by its name or else its content. Raises DagError or UnavailableError if it cannot be
    read.
    """
    if name.lower().endswith(b".json"):
        return True
    is_small = found.node.size_bytes <= CHECKED_BYTES_MAX
    span = Span(0, found.node.size_bytes if is_small else _BEGINNING_BYTES)
    content = b"".join([piece async for piece in source.read(found, span)])
    return await asyncio.to_thread(_is_json, content) if is_small else content.lstrip()[:1] in (b"{", b"[")

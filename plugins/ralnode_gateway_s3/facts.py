"""What S3 knows of a file in headers, and how the tree keeps it. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from ralnode.api import Facts, Item
from ralnode.api.httpconditions import http_date
from ralnode_gateway_s3.checksums import PREFIX as CHECKSUM
from ralnode_gateway_s3.checksums import with_type

META: Final = "x-amz-meta-"
_MTIME: Final = "mtime"
"""rclone and others put the time of change there, in seconds with a fraction."""
_KEPT: Final = ("cache-control", "content-disposition", "content-encoding", "content-language", "expires")
_MARK: Final = "="
"""Before the names of headers that are no `x-amz-meta-`: theirs cannot have this sign."""
PART_SIZES: Final = f"{_MARK}part sizes"
"""With its space it is no header's name, so no release sends it."""
_TOKEN: Final = re.compile(r"[a-z0-9!#$%&'*+.^_`|~-]+")


def facts_of(headers: Mapping[str, str], checksums: Mapping[str, str]) -> Facts:
    """Of a file that is written. `checksums`: headers for what was checked."""
    kept = {name: headers[name] for name in _KEPT if name in headers}
    codings = [part.strip() for part in kept.pop("content-encoding", "").split(",")]
    if coding := ",".join(part for part in codings if part not in ("", "aws-chunked")):
        kept["content-encoding"] = coding
    meta = {name.removeprefix(META): value for name, value in headers.items() if name.startswith(META)}
    meta |= {_MARK + name: value for name, value in (*kept.items(), *checksums.items())}
    clean = {name: value.encode("utf-8", "surrogateescape").decode("utf-8", "replace") for name, value in meta.items()}
    return Facts(_milliseconds(meta.get(_MTIME, "")), content_type=headers.get("content-type", ""), meta=clean)


def checksums_of(facts: Facts) -> dict[str, str]:
    """Return the stored checksums as headers."""
    return {name.removeprefix(_MARK): value for name, value in facts.meta.items() if name.startswith(_MARK + CHECKSUM)}


def with_content_facts(facts: Facts, checksums: Mapping[str, str], part_sizes: str) -> Facts:
    """Replace what describes the content itself."""
    meta = {name: value for name, value in facts.meta.items() if not name.startswith((_MARK + CHECKSUM, PART_SIZES))}
    meta |= {_MARK + name: value for name, value in checksums.items()}
    return replace(facts, meta=meta | ({PART_SIZES: part_sizes} if part_sizes else {}))


def headers_of(item: Item, *, with_checksums: bool = False) -> dict[str, str]:
    """Of a file that is read."""
    facts = item.facts
    found = {
        "etag": f'"{facts.etag}"',
        "last-modified": http_date(facts.mtime_ms // 1000),
        "content-type": facts.content_type or "binary/octet-stream",
        "content-length": str(item.size_bytes),
        "accept-ranges": "bytes",
        "x-content-type-options": "nosniff",
        "content-security-policy": "sandbox",  # a page in the pool must run no script at the host of the status page
        "x-amz-version-id": item.version,
        f"{META}{_MTIME}": f"{facts.mtime_ms / 1000:.3f}",
    }
    for name, value in facts.meta.items():
        header = name.removeprefix(_MARK) if name.startswith(_MARK) else META + name
        is_stale = name == _MTIME and _milliseconds(value) != facts.mtime_ms  # set since through another gateway
        if not is_stale and not header.startswith(CHECKSUM) and _TOKEN.fullmatch(header):
            found[header] = value
    if with_checksums:
        found |= with_type(checksums_of(facts))
    return {name: latin(value) for name, value in found.items()}


def latin(value: str) -> str:
    """For Starlette, which sends headers as Latin-1: what comes out are the bytes of UTF-8. Nothing in it ends the header."""
    if value.isascii() and value.isprintable():
        return value
    return "".join(c for c in value if c.isprintable()).encode("utf-8", "replace").decode("latin-1")


def _milliseconds(seconds: str) -> int:
    """0 where it is no time."""
    try:
        return max(0, int(float(seconds) * 1000)) if len(seconds) <= 32 and float(seconds) < 1e11 else 0
    except (ValueError, OverflowError):
        return 0

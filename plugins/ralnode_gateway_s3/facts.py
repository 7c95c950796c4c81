"""What S3 knows of a file in headers, and how the tree keeps it."""

from __future__ import annotations

import re
import time
from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from ralnode.api import Facts, Item
from ralnode.api.httpconditions import http_date
from ralnode_gateway_s3.checksums import PREFIX as CHECKSUM
from ralnode_gateway_s3.checksums import with_type
from ralnode_gateway_s3.errors import S3Error
from ralnode_gateway_s3.tags import tags_of

META: Final = "x-amz-meta-"
_MTIME: Final = "mtime"
"""rclone and others put the time of change there, in seconds with a fraction."""
_KEPT: Final = ("cache-control", "content-disposition", "content-encoding", "content-language", "expires")
_MARK: Final = "="
"""Before the names of headers that are no `x-amz-meta-`: theirs cannot have this sign."""
_PARTS: Final = f"{_MARK}part "
"""With their space these are no header's names, so no release sends them."""
PART_SIZES: Final = f"{_PARTS}sizes"
PART_CHECKSUMS: Final = f"{_PARTS}checksums"
_UNDATED: Final = f"{_MARK}no mtime"
"""The time of change that a file got because its writer named none."""
_TOKEN: Final = re.compile(r"[a-z0-9!#$%&'*+.^_`|~-]+")
_ROOM_BYTES: Final = 2000
"""What a file's date and ETag leave of the 2 KiB that every release accepts."""
_PAIR_BYTES: Final = 3


def facts_of(headers: Mapping[str, str], checksums: Mapping[str, str]) -> Facts:
    """Of a file that is written. `checksums`: headers for what was checked. Raises S3Error."""
    kept = {name: headers[name] for name in _KEPT if name in headers}
    codings = kept.pop("content-encoding", "").split(",")
    if coding := ",".join(part for part in codings if part.strip() not in ("", "aws-chunked")).strip():
        kept["content-encoding"] = coding
    meta = {name.removeprefix(META): value for name, value in headers.items() if name.startswith(META)}
    if not all(_TOKEN.fullmatch(META + name) for name in meta):  # a signed link can carry any name
        raise S3Error("InvalidArgument", "Names of metadata must be valid names of headers. Nothing was changed")
    meta |= {_MARK + name: value for name, value in (*kept.items(), *checksums.items())}
    clean = {name: value.encode("utf-8", "surrogateescape").decode("utf-8", "replace") for name, value in meta.items()}
    return Facts(_milliseconds(meta.get(_MTIME, "")), content_type=headers.get("content-type", ""), meta=clean)


def dated(facts: Facts) -> Facts:
    """Give the present time to a file whose writer named none, so that it is not read back as metadata."""
    if facts.mtime_ms:
        return facts
    now_ms = time.time_ns() // 1_000_000
    return replace(facts, mtime_ms=now_ms, meta={**facts.meta, _UNDATED: str(now_ms)})


def check_room(facts: Facts) -> None:
    """Refuse, before any content has come, what cannot fit. The tree counts the last few bytes. Raises S3Error."""
    meta = shorter(facts)[-1].meta
    text = facts.content_type + "".join(name + value for name, value in meta.items())
    size_bytes = len(text.encode("utf-8", "replace")) + _PAIR_BYTES * len(meta)
    if size_bytes > _ROOM_BYTES:
        raise S3Error(
            "MetadataTooLarge",
            f"Metadata, tags, content type and other stored headers or rules take {size_bytes:,} bytes; "
            f"together they must stay below {_ROOM_BYTES:,}. Nothing was changed",
        )


def shorter(facts: Facts) -> tuple[Facts, Facts]:
    """Return facts without the checksums of the parts, and without anything that the gateway has added."""
    return _without(facts, PART_CHECKSUMS), _without(facts, _MARK + CHECKSUM, _PARTS, _UNDATED)


def _without(facts: Facts, *beginnings: str) -> Facts:
    return replace(facts, meta={name: value for name, value in facts.meta.items() if not name.startswith(beginnings)})


def checksums_of(facts: Facts) -> dict[str, str]:
    """Return the stored checksums as headers."""
    return {name.removeprefix(_MARK): value for name, value in facts.meta.items() if name.startswith(_MARK + CHECKSUM)}


def parts_of(facts: Facts) -> dict[str, str]:
    """Return what is stored about a file's parts."""
    return {name: value for name, value in facts.meta.items() if name.startswith(_PARTS)}


def with_content_facts(facts: Facts, checksums: Mapping[str, str], parts: Mapping[str, str]) -> Facts:
    """Replace what describes the content itself."""
    marked = {_MARK + name: value for name, value in checksums.items()}
    return replace(facts, meta={**_without(facts, _MARK + CHECKSUM, _PARTS).meta, **marked, **parts})


def modified_ms(item: Item) -> int:
    """Return S3's `LastModified`: the time of upload, not the file's date."""
    return item.written_ms or item.facts.mtime_ms


def headers_of(item: Item, *, with_checksums: bool = False) -> dict[str, str]:
    """Of a file that is read."""
    facts = item.facts
    found = {
        "etag": f'"{facts.etag}"',
        "last-modified": http_date(modified_ms(item) // 1000),
        "content-type": facts.content_type or "binary/octet-stream",
        "content-length": str(item.size_bytes),
        "accept-ranges": "bytes",
        "x-content-type-options": "nosniff",
        "content-security-policy": "sandbox",  # a page in the pool must run no script at the host of the status page
        "x-amz-version-id": item.version,
    }
    if facts.meta.get(_UNDATED) != str(facts.mtime_ms):  # rclone reads the dates of files that came by other ways here
        found[META + _MTIME] = f"{facts.mtime_ms / 1000:.3f}"
    if tags := tags_of(facts):
        found["x-amz-tagging-count"] = str(len(tags))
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

"""What WebDAV clients see of a file or folder, and what they may change of that."""

from __future__ import annotations

import json
import mimetypes
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import Final
from xml.sax.saxutils import escape

from ralnode.api import Facts, Item, Room
from ralnode.api.httpconditions import http_date
from ralnode_gateway_webdav.documents import DAV, OWNCLOUD, Update, Wanted, as_text, element

OTHERS: Final = "dav properties"
"""Under this name programs' own properties are kept with a file, as JSON. With a space: no header of S3 can be called like this."""
WINDOWS: Final = "{urn:schemas-microsoft-com:}"
_DATES: Final = (f"{DAV}lastmodified", f"{DAV}getlastmodified", f"{WINDOWS}Win32LastModifiedTime")
"""Names under which clients set the time of change: rclone, others, Windows."""
_TYPES: Final = mimetypes.MimeTypes()
"""The built-in table only: the same answer on every machine."""
_TYPES.add_type("audio/x-wav", ".wav")  # Python 3.14 says audio/vnd.wave, which browsers do not play
_LOCKS: Final = "".join(
    f"<D:lockentry><D:lockscope><D:{scope}/></D:lockscope><D:locktype><D:write/></D:locktype></D:lockentry>"
    for scope in ("exclusive", "shared")
)


def content_type(item: Item) -> str:
    return item.facts.content_type or _TYPES.guess_type(f"x/{item.name}")[0] or "application/octet-stream"


def _checksum(item: Item) -> str | None:
    """An ETag without a dash is an MD5."""
    is_md5 = not item.is_folder and "-" not in item.facts.etag
    return f"<oc:checksum>MD5:{item.facts.etag}</oc:checksum>" if is_md5 else None


def _created(item: Item) -> str | None:
    """Windows wants one; only the time of change is known."""
    return datetime.fromtimestamp(item.facts.mtime_ms // 1000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


_KNOWN: Final[Mapping[str, Callable[[Item], str | None]]] = {
    f"{DAV}resourcetype": lambda item: "<D:collection/>" if item.is_folder else "",
    f"{DAV}displayname": lambda item: escape(item.name),
    f"{DAV}getlastmodified": lambda item: http_date(item.facts.mtime_ms // 1000) if item.facts.mtime_ms else None,
    f"{DAV}creationdate": lambda item: _created(item) if item.facts.mtime_ms else None,
    f"{DAV}getcontentlength": lambda item: None if item.is_folder else str(item.size_bytes),
    f"{DAV}getcontenttype": lambda item: None if item.is_folder else escape(content_type(item)),
    f"{DAV}getetag": lambda item: None if item.is_folder else escape(f'"{item.facts.etag}"'),
    f"{DAV}supportedlock": lambda _: _LOCKS,
    f"{OWNCLOUD}checksums": _checksum,
}
"""As XML; None: it has none."""
_LOCKDISCOVERY: Final = f"{DAV}lockdiscovery"
QUOTA: Final = (f"{DAV}quota-available-bytes", f"{DAV}quota-used-bytes")
"""Only for those who ask for them by name (RFC 4331)."""


def described(item: Item, wanted: Wanted, locks: str, room: Room | None) -> dict[int, list[str]]:
    """Elements by status. `locks`: as XML."""
    others = own_properties(item.facts)
    names: Iterable[str] = wanted.names
    if wanted.with_all or wanted.names_only:
        names = dict.fromkeys([*_KNOWN, _LOCKDISCOVERY, *others, *wanted.names])
    found: dict[int, list[str]] = {200: []}
    for name in names:
        if name in others:
            found[200].append(element(name) if wanted.names_only else others[name])
            continue
        if name == _LOCKDISCOVERY:
            value: str | None = locks
        elif name in QUOTA and room is not None and item.is_folder:
            value = str(room.free_bytes if name == QUOTA[0] else room.used_bytes)
        else:
            value = _KNOWN[name](item) if name in _KNOWN else None
        if value is not None:
            found[200].append(element(name, None if wanted.names_only else value))
        elif not (wanted.with_all or wanted.names_only):
            found.setdefault(404, []).append(element(name))
    return found if found[200] or len(found) == 1 else {404: found[404]}


def own_properties(facts: Facts) -> dict[str, str]:
    """Programs' own, as XML by their names."""
    try:
        return {str(name): str(value) for name, value in json.loads(facts.meta.get(OTHERS, "{}")).items()}
    except (ValueError, AttributeError, RecursionError):
        return {}  # another machine of the pool has written it


def updated(item: Item, updates: Iterable[Update]) -> tuple[Facts, dict[str, int]]:
    """What is then said about the file, and a status for each property: if one is not 200, nothing is to be changed.

    What Windows says besides the date is taken and forgotten. A folder has a date and nothing else."""
    facts, statuses = item.facts, dict[str, int]()
    others = own_properties(facts)
    for update in updates:
        name = update.element.tag
        statuses[name] = 200
        if name in _DATES and update.is_set:
            mtime_ms = read_time(update.element.text or "")
            facts = replace(facts, mtime_ms=mtime_ms or facts.mtime_ms)
            statuses[name] = 200 if mtime_ms else 409
        elif name.startswith(WINDOWS):
            continue
        elif name in _KNOWN or name in (_LOCKDISCOVERY, *QUOTA) or item.is_folder:
            statuses[name] = 403
        elif update.is_set:
            others[name] = as_text(update.element)
        else:
            others.pop(name, None)
    return with_own(facts, others), statuses


def with_own(facts: Facts, others: Mapping[str, str]) -> Facts:
    meta = {name: value for name, value in facts.meta.items() if name != OTHERS}
    if others:
        meta[OTHERS] = json.dumps(others, separators=(",", ":"))
    return replace(facts, meta=meta)


def read_time(text: str) -> int:
    """Seconds since 1970, or a date of HTTP, in milliseconds; 0 if it is neither."""
    try:
        return int(float(text) * 1000)
    except (ValueError, OverflowError):
        pass
    try:
        return int(parsedate_to_datetime(text).timestamp() * 1000)
    except (ValueError, OverflowError):
        return 0

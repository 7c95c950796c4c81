"""`sources.json` as the proof of concept wrote it: one JSON object a line, `{"Name", "Cid", "Size"}`. Pure; a line that is wrong does not
spoil the others."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from ralnode.api import UsageError
from ralnode.api.paths import check_path
from ralnode.dag import cid

LINES_MAX: Final = 100_000
LIST_BYTES_MAX: Final = 32 << 20
"""100,000 lines with long names."""


@dataclass(frozen=True, slots=True)
class Listed:
    """A line. `name` is a plain file name."""

    name: str
    cid: str
    size_bytes: int


@dataclass(frozen=True, slots=True)
class FileList:
    files: tuple[Listed, ...]
    """Each name once."""
    keys: Mapping[str, bytes] = field(default_factory=dict)
    """Name -> key of its root block."""
    problems: tuple[str, ...] = ()
    """`line 3: …`, for each line that could not be taken."""


def encode(listed: Iterable[Listed]) -> str:
    """Compact and without a newline at the end, as there."""
    tables = ({"Name": each.name, "Cid": each.cid, "Size": each.size_bytes} for each in listed)
    return "\n".join(json.dumps(table, ensure_ascii=False, separators=(",", ":")) for table in tables)


def decode(data: bytes) -> FileList:
    """Raises UsageError for one that is too long, and for what is no list at all."""
    if len(data) > LIST_BYTES_MAX:
        raise UsageError(f"the list has more than {LIST_BYTES_MAX:,} bytes")
    lines = data.split(b"\n")
    if len(lines) > LINES_MAX + 1:
        raise UsageError(f"the list has more than {LINES_MAX:,} lines")
    found, problems = dict[str, Listed](), list[str]()
    for number, line in enumerate(lines, 1):
        if not line.strip():
            continue
        try:
            listed = _listed(_parsed(line))
            if found.setdefault(listed.name, listed) != listed:
                raise ValueError(
                    f"Name {listed.name!r} stands in the list twice, with different content; the first one counts"
                )
        except (ValueError, RecursionError) as error:
            problems.append(f"line {number}: {error}")
    if problems and not found:
        raise UsageError(f'it has no line such as {{"Name":"film.mp4","Cid":"bafybei…","Size":123}}; {problems[0]}')
    keys = {name: cid.to_key(cid.parse(listed.cid)) for name, listed in found.items()}
    return FileList(tuple(found.values()), keys, tuple(problems))


def _parsed(line: bytes) -> Any:
    try:
        return json.loads(line)
    except ValueError:
        raise ValueError("must be a JSON object") from None


def _listed(table: Any) -> Listed:
    """Raises ValueError."""
    if not isinstance(table, dict) or set(table) != {"Name", "Cid", "Size"}:
        raise ValueError('must be an object with exactly "Name", "Cid" and "Size"')
    name, text, size = table["Name"], table["Cid"], table["Size"]
    if not isinstance(name, str) or not isinstance(text, str) or type(size) is not int or not 0 <= size < 1 << 63:
        raise ValueError("Name and Cid must be texts, Size a number of bytes")
    if name in ("", ".", "..") or "/" in name or "\0" in name:
        raise ValueError(f"Name {name[:80]!r} is not a plain file name")
    check_path(name)
    cid.parse(text)
    return Listed(name, text, size)

"""Versions of files as rows, and the rules for them. Pure.

A row is written once, by one node, under a number of its own; afterwards it can only *end* (replaced, deleted, moved away). Every
node says up to which number of each writer it has taken in everything. So a row that one side lacks although it has seen its
number was let go there on purpose, and one whose number it has not seen is news: no common ancestor is needed, and no tombstone.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import IntEnum
from typing import Any, Final, NamedTuple, TypeAlias

from ralnode.api import NO_FACTS, Facts, NodeId, Root, with_remark
from ralnode.api.limits import COPIES_MAX, PRIORITY_MAX
from ralnode.api.paths import PATH_BYTES_MAX as PATH_BYTES_MAX
from ralnode.api.paths import check_path as check_path
from ralnode.engine.encoding import dagcbor, fields
from ralnode.namespace.model.encodings import NEVER as NEVER
from ralnode.namespace.model.encodings import EncodedState

Writer: TypeAlias = bytes
"""A node, and four bytes that are new whenever it may have forgotten which numbers it has used."""
WRITER_BYTES: Final = 36

HOUR_MS: Final = 3_600_000
DAY_MS: Final = 24 * HOUR_MS
KEEP_MS: Final = 30 * DAY_MS
STALE_MS: Final = 7 * DAY_MS
"""What others have deleted longer ago than this, and is still here, goes into the trash from today."""
AHEAD_MS_MAX: Final = KEEP_MS - STALE_MS
"""So far the clock of the trash may be ahead of the date: 636bb0d moves it to make room."""

FACTS_BYTES_MAX: Final = 2048
ORIGIN_BYTES_MAX: Final = 8192


class Kind(IntEnum):
    FILE = 1
    LINK = 2
    FOLDER = 3
    """A folder that may be empty; see folders.py."""
    DAG = 4
    """A folder that came by its CID."""


KINDS: Final = {int(kind): kind for kind in Kind}


class Dot(NamedTuple):
    writer: Writer
    number: int


@dataclass(frozen=True, slots=True)
class Content:
    """What a version is made of; for links and folders that somebody made there are no blocks."""

    kind: Kind
    root: Root = b""
    size_bytes: int = 0
    dag_bytes: int = 0
    """Of all its blocks, repeats counted: what IPFS folders say of it."""
    leaf_count: int = 0
    leaf_bytes: int = 0
    interior_count: int = 0
    interior_bytes: int = 0


def clamp_time(unix_ms: int) -> int:
    """The nearest time in the years 1 to 9999: programs are told dates, and there are no others."""
    return min(max(unix_ms, -62_135_596_800_000), 253_402_300_799_000)


def encode_facts(facts: Facts, *, is_folder: bool = False) -> bytes:
    """Encode facts for a row, leaving out the usual mode (644 or 755). Raises ValueError if they are too large."""
    mtime_ms, meta = clamp_time(facts.mtime_ms), [[name, value] for name, value in sorted(facts.meta.items())]
    values = [mtime_ms, facts.is_executable, facts.target, facts.content_type, facts.etag, meta]
    if facts.mode is not None and facts.mode & 0o777 != (0o755 if is_folder or facts.is_executable else 0o644):
        values.append(facts.mode & 0o777)
    elif not any(values[1:]):
        return dagcbor.encode([mtime_ms]) if mtime_ms else b""
    data = dagcbor.encode(values)
    if len(data) > FACTS_BYTES_MAX:
        raise ValueError(f"what is said about the file has more than {FACTS_BYTES_MAX} bytes")
    _facts_of(values)  # what is written here must be good everywhere
    return data


def decode_facts(data: bytes) -> Facts:
    """Raises ValueError."""
    return _facts_of(fields.array(dagcbor.decode(data), "the facts", 1)) if data else NO_FACTS


def _facts_of(values: list[Any]) -> Facts:
    mtime_ms = clamp_time(fields.integer(values[0], "the time of change", NEVER, -NEVER))
    if len(values) == 1:
        return Facts(mtime_ms)
    _, is_executable, target, content_type, etag, meta = fields.array(values, "the facts", 6)[:6]
    return Facts(
        mtime_ms,
        fields.boolean(is_executable, "the execute bit"),
        _plain(target, "the target"),
        fields.text(content_type, "the content type", FACTS_BYTES_MAX),
        fields.text(etag, "the ETag", FACTS_BYTES_MAX),
        {
            _plain(name, "a name"): _plain(value, "a value")
            for name, value in (fields.array(pair, "a pair", 2) for pair in fields.array(meta, "the pairs"))
        },
        # 636bb0d accepts anything here, and all releases must accept the same rows.
        values[6] & 0o777 if len(values) > 6 and type(values[6]) is int else None,
    )


def _plain(value: Any, what: str) -> str:
    if type(value) is not str:
        raise ValueError(f"{what} is no text")
    return value


@dataclass(frozen=True, slots=True)
class Row(EncodedState):
    """One version of one file."""

    id: Dot
    path: str
    content: Content
    facts: bytes
    born: int
    """Milliseconds, and later than everything that the writer had seen."""
    ended: int = NEVER
    until: int = NEVER
    """Until when it is kept after its end, by the clock of the trash; written by whoever ends it."""
    is_conflict_copy: bool = False
    """It stood beside another file of this name when that was deleted: it never takes the plain name again. On a
    blank row: it went to make room, so its blocks become cache instead of being deleted."""

    @property
    def sameness(self) -> tuple[int, bytes, bytes]:
        """Equal where two versions of a path count as one."""
        return self.content.kind, self.content.root, self.facts if self.content.kind is Kind.LINK else b""


def join(one: Row, other: Row) -> Row:
    """The earlier end counts: with the later one the result would hang on whether merging or expiring came first."""
    return Row(
        one.id,
        one.path,
        min(one.content, other.content, key=lambda content: content.root),
        one.facts,
        min(one.born, other.born),
        min(one.ended, other.ended),
        min(one.until, other.until),
        one.is_conflict_copy or other.is_conflict_copy,
    )


def check_options(copies: Any, priority: Any, origin: Any) -> tuple[int, int, str]:
    """Of an entry, whoever writes them. Raises ValueError."""
    return (
        fields.integer(copies, "the number of copies", COPIES_MAX, 1),
        fields.integer(priority, "the priority", PRIORITY_MAX, -PRIORITY_MAX),
        fields.text(origin, "the origin", ORIGIN_BYTES_MAX),
    )


# --- paths ------------------------------------------------------------------------------------------------------------


def split(path: str) -> tuple[str, str]:
    """(the folder that it is in, its name there)."""
    folder, _, name = path.rpartition("/")
    return folder, name


def joined(folder: str, name: str) -> str:
    return f"{folder}/{name}" if folder else name


def entry_of(path: str) -> str:
    """The name at the top of the pool that it belongs to."""
    return path.partition("/")[0]


def is_within(path: str, folder: str) -> bool:
    """Tell whether a path is this folder or lies below it. "" is the whole pool."""
    return not folder or path == folder or path.startswith(folder + "/")


def folders_above(path: str) -> list[str]:
    return [path[:cut] for cut, char in enumerate(path) if char == "/"]


# --- what people see --------------------------------------------------------------------------------------------------


def shown(
    rows: Iterable[Row], *, is_folder: bool, machine_of: Callable[[Writer], str], is_taken: Callable[[str], bool]
) -> dict[str, list[Row]]:
    """The rows of one path that are there at one time, by the names under which people see them; several where nodes wrote the same.

    Of different contents the newest has the name, a folder before all; the others stand beside it. `is_folder`: something is below
    this path."""
    groups: dict[tuple[object, bool], list[Row]] = {}
    for row in sorted(rows, key=lambda row: (row.born, row.id), reverse=True):
        groups.setdefault((row.sameness, row.is_conflict_copy), []).append(row)
    found: dict[str, list[Row]] = {}
    others: list[list[Row]] = []
    is_folder |= any(each[0].content.kind is Kind.FOLDER for each in groups.values())
    for each in groups.values():
        name = split(each[0].path)[1]
        is_made_folder = each[0].content.kind is Kind.FOLDER
        if each[0].is_conflict_copy or name in found or (is_folder and not is_made_folder):
            others.append(each)
        else:
            found[name] = each
    for each in sorted(others, key=lambda each: [row.id for row in each]):
        count = 1
        while (name := _conflict_copy_name(each[0], machine_of(each[0].id.writer), count)) in found or is_taken(name):
            count += 1
        found[name] = each
    return found


def _conflict_copy_name(row: Row, machine: str, count: int) -> str:
    """`plan (from attic, 2026-12-17 20.15).odt`, by universal time, since all machines must say the same."""
    when = datetime.fromtimestamp(min(row.born, 1 << 47) / 1000, UTC).strftime("%Y-%m-%d %H.%M")
    return with_remark(split(row.path)[1], f"from {machine}, {when}{f' {count}' if count > 1 else ''}")


# --- what the others are told -----------------------------------------------------------------------------------------


class Runs:
    """Numbers that a node still has of one writer, as (first, count) of those that follow each other."""

    @staticmethod
    def pack(numbers: Iterable[int]) -> list[int]:
        """`numbers` ascending."""
        found: list[int] = []
        following = -1
        for number in numbers:
            if number == following:
                found[-1] += 1
            else:
                found += [number, 1]
            following = number + 1
        return found

    @staticmethod
    def unpack(packed: Sequence[int]) -> list[tuple[int, int]]:
        """As (first, last)."""
        return [(first, first + count - 1) for first, count in zip(packed[::2], packed[1::2], strict=True)]


def node_of(writer: Writer) -> NodeId:
    return writer[:32]

"""The rows of the namespace, and the pure rules for merging and naming them. The rest of the package builds on these
types.

The namespace is a CRDT. Each file version is a `Row`, identified by a `Dot`: its writer and a counter. A row's path and
facts never change; the row can only end (be replaced, deleted or moved away), lose its content and expire. `join`
merges two copies of a row.

Each node keeps a version vector: for every writer, the number up to which it has seen all changes. If a node lacks a
row whose dot its vector covers, it dropped that row on purpose. If the vector does not cover the dot, the row is new to
it. Merging therefore needs neither a common ancestor nor permanent tombstones.

The flags that are encoded in a row's timestamps are explained in encodings.py.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import IntEnum
from functools import lru_cache
from typing import Any, Final, NamedTuple, TypeAlias

from ralnode.api import NO_FACTS, Facts, NodeId, Root, with_remark
from ralnode.api.limits import COPIES_MAX, PRIORITY_MAX
from ralnode.api.paths import PATH_BYTES_MAX as PATH_BYTES_MAX
from ralnode.api.paths import check_path as check_path
from ralnode.encoding import dagcbor, fields
from ralnode.namespace.model.encodings import NEVER as NEVER
from ralnode.namespace.model.encodings import EncodedState
from ralnode.vectors.version_vector import WRITER_BYTES as WRITER_BYTES

Writer: TypeAlias = bytes
"""A node's id followed by four bytes, which are new whenever the node may have forgotten which numbers it has used."""

HOUR_MS: Final = 3_600_000
DAY_MS: Final = 24 * HOUR_MS
KEEP_MS: Final = 30 * DAY_MS
"""The default time for which an ended row stays in the trash."""
STALE_MS: Final = 7 * DAY_MS
"""The age at which trash counts as old. Old trash may be evicted to make room. If a node hears of a deletion this late,
it gives its own copy of the file a new stay in the trash.
"""
AHEAD_MS_MAX: Final = KEEP_MS - STALE_MS
"""The most by which the trash date may be ahead of the real date. A stored table may have such a date."""

FACTS_BYTES_MAX: Final = 2048
LARGE: Final = "large facts"
"""The metadata name that raises the limit of a row's facts to `LARGE_FACTS_BYTES_MAX`. A mount adds the name
only while the feature `LARGE_FACTS` is active. It then stays with the extended attributes.
"""
LARGE_FACTS_BYTES_MAX: Final = 18 * 1024
ORIGIN_BYTES_MAX: Final = 8192
AMENDMENT: Final = "amendment of"
"""The name of the pair that amendments.py adds to facts. It describes one row, so `decode_facts` leaves it out."""
AUTHOR: Final = "written by"
"""The name of the pair that authors.py adds to facts. `decode_facts` leaves it out too."""


class Kind(IntEnum):
    """The type of thing that a row stores. SQL statements use these numbers literally."""

    FILE = 1
    LINK = 2
    """A symbolic link. Its target is in the row's facts."""
    FOLDER = 3
    """A folder's own row, which lets the folder be empty; see folders.py. Most hidden rows also have this kind."""
    DAG = 4
    """A folder that was imported by its CID. It is a single row, and its files have no rows of their own."""


KINDS: Final = {int(kind): kind for kind in Kind}


class Dot(NamedTuple):
    """The identity of a row or a change: its writer, and the number that this writer gave it."""

    writer: Writer
    number: int


@dataclass(frozen=True, slots=True)
class Content:
    """The root and the sizes of a version's DAG. Symbolic links and `Kind.FOLDER` rows have no blocks, and so no
    root.
    """

    kind: Kind
    root: Root = b""
    size_bytes: int = 0
    dag_bytes: int = 0
    """The size of all blocks, counting repeated blocks each time. IPFS folders record this size in their links."""
    leaf_count: int = 0
    leaf_bytes: int = 0
    interior_count: int = 0
    interior_bytes: int = 0


_TIME_ONLY_BYTES: Final = 10
"""The size of facts that have only a time of modification. They decode faster than a cache could find them."""
_TIME_ONLY_HEAD: Final = b"\x81\x1b"
"""The start of such facts: a CBOR list of one 64-bit integer. The general encoder and decoder are slow to set up."""


def clamp_time(unix_ms: int) -> int:
    """Return the nearest time within the years 1 to 9999, which is the range that clients can be given as a date."""
    return min(max(unix_ms, -62_135_596_800_000), 253_402_300_799_000)


def facts_limit_bytes(facts: Facts) -> int:
    """Return the size that these facts may have when they are encoded."""
    return LARGE_FACTS_BYTES_MAX if LARGE in facts.meta else FACTS_BYTES_MAX


def encode_facts(facts: Facts, *, is_folder: bool = False) -> bytes:
    """Encode facts for a row, leaving out the usual mode (644 or 755). Raises ValueError if they are too large."""
    mtime_ms, meta = clamp_time(facts.mtime_ms), [[name, value] for name, value in sorted(facts.meta.items())]
    values = [mtime_ms, facts.is_executable, facts.target, facts.content_type, facts.etag, meta]
    if facts.mode is not None and facts.mode & 0o777 != (0o755 if is_folder or facts.is_executable else 0o644):
        values.append(facts.mode & 0o777)
    elif not any(values[1:]):
        return encode_mtime_facts(mtime_ms)
    data = dagcbor.encode(values)
    if len(data) > (limit_bytes := facts_limit_bytes(facts)):
        raise ValueError(f"what is said about the file has more than {limit_bytes} bytes")
    _facts_of(values)  # fail here if peers would reject these facts
    return data


def encode_mtime_facts(mtime_ms: int) -> bytes:
    """Encode facts that consist only of a modification time, as those of most files do."""
    if (mtime_ms := clamp_time(mtime_ms)) >= 1 << 32:
        return _TIME_ONLY_HEAD + mtime_ms.to_bytes(8)
    return dagcbor.encode([mtime_ms]) if mtime_ms else b""


def decode_facts(data: bytes) -> Facts:
    """Decode the facts that are stored in a row. Raises ValueError if they are malformed."""
    if not data:
        return NO_FACTS
    if len(data) == _TIME_ONLY_BYTES and data.startswith(_TIME_ONLY_HEAD):
        mtime_ms = int.from_bytes(data.removeprefix(_TIME_ONLY_HEAD))
        return _facts_of([mtime_ms])
    if not _TIME_ONLY_BYTES < len(data) <= FACTS_BYTES_MAX:
        return _decode_facts(data)
    known = _decode_recent_facts(data)
    meta = dict(known.meta)  # plugins get these facts, and might change theirs
    return Facts(known.mtime_ms, known.is_executable, known.target, known.content_type, known.etag, meta, known.mode)


def _decode_facts(data: bytes) -> Facts:
    return _facts_of(fields.array(dagcbor.decode(data), "the facts", 1))


_decode_recent_facts: Final = lru_cache(maxsize=64)(_decode_facts)
"""`_decode_facts` with a cache, because one change decodes the same few facts many times."""


def decode_etag(data: bytes) -> str:
    """Return the ETag in the facts of a stored row, or "". Unlike `decode_facts`, this does not check the other fields."""
    if not data or data.startswith(_TIME_ONLY_HEAD):
        return ""
    values = dagcbor.decode(data)
    return str(values[4]) if len(values) > 4 else ""


def decode_mtime(data: bytes) -> int:
    """Return the time of modification in a row's facts. For the usual dates this is much faster than `decode_facts`."""
    if data[1:2] == b"\x1b" and 0x80 < data[0] < 0x98:  # a short CBOR array that begins with a number of eight bytes
        return clamp_time(int.from_bytes(data[2:10]))
    return decode_facts(data).mtime_ms


def _facts_of(values: list[Any]) -> Facts:
    mtime_ms = clamp_time(fields.integer(values[0], "the time of change", NEVER, -NEVER))
    if len(values) == 1:
        return Facts(mtime_ms)
    _, is_executable, target, content_type, etag, meta, mode = fields.padded(values, "the facts", 6, [None])
    return Facts(
        mtime_ms,
        fields.boolean(is_executable, "the execute bit"),
        _plain(target, "the target"),
        fields.text(content_type, "the content type", FACTS_BYTES_MAX),
        fields.text(etag, "the ETag", FACTS_BYTES_MAX),
        {
            _plain(name, "a name"): _plain(value, "a value")
            for name, value in (fields.array(pair, "a pair", 2) for pair in fields.array(meta, "the pairs"))
            if name not in (AMENDMENT, AUTHOR) or type(value) is not str  # a value that is no text is refused
        },
        mode & 0o777 if type(mode) is int else None,  # a stored row may have any value here
    )


def _plain(value: Any, what: str) -> str:
    if type(value) is not str:
        raise ValueError(f"{what} is no text")
    return value


@dataclass(frozen=True, slots=True)
class Row(EncodedState):
    """One version of one path."""

    id: Dot
    path: str
    content: Content
    facts: bytes
    born: int
    """The creation time in Unix milliseconds. It is later than every change that the writer had seen."""
    ended: int = NEVER
    """The time at which the version was replaced, moved or deleted, or NEVER while the row is live."""
    until: int = NEVER
    """The trash date at which the ended row expires, set by the node that ends it. It also encodes flags; see
    encodings.py.
    """
    is_conflict_copy: bool = False
    """The `beside` column. It is set on a conflict copy when the file that had the plain name is deleted, so that the
    copy never takes that name. On a blank row it means `was_evicted` instead.
    """

    @property
    def twin_key(self) -> tuple[int, bytes, bytes, bool]:
        """Return a key that is equal for twins: concurrent versions of a path that are shown as one file."""
        link_facts = self.facts if self.content.kind is Kind.LINK else b""
        return self.content.kind, self.content.root, link_facts, self.is_conflict_copy

    def has_content(self, content: Content, facts: bytes) -> bool:
        """Tell whether this row has this content, or this symbolic link's target. Dates and permissions do not count."""
        if (self.content.kind, self.content.root) != (content.kind, content.root):
            return False
        return content.kind is not Kind.LINK or decode_facts(self.facts).target == decode_facts(facts).target


def join(one: Row, other: Row) -> Row:
    """Merge two copies of one row. The result does not depend on their order.

    The earlier end wins; with the later one, the result would depend on whether a node merged or expired first. Blank
    content wins over full content, so an erased file stays erased.
    """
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
    """Validate and return the options of a top-level name, from a user or a peer. Raises ValueError."""
    return (
        fields.integer(copies, "the number of copies", COPIES_MAX, 1),
        fields.integer(priority, "the priority", PRIORITY_MAX, -PRIORITY_MAX),
        fields.text(origin, "the origin", ORIGIN_BYTES_MAX),
    )


# --- paths ------------------------------------------------------------------------------------------------------------


def split(path: str) -> tuple[str, str]:
    """Split a path into its parent folder and its last name."""
    folder, _, name = path.rpartition("/")
    return folder, name


def entry_of(path: str) -> str:
    """Return the first component of a path. The code calls such a top-level name an entry."""
    return path.partition("/")[0]


def folders_above(path: str) -> list[str]:
    """Return the paths of all ancestors of a path, from the top down."""
    return [path[:cut] for cut, char in enumerate(path) if char == "/"]


# --- display names ----------------------------------------------------------------------------------------------------


def shown(
    rows: Iterable[Row], *, is_folder: bool, machine_of: Callable[[Writer], str], is_taken: Callable[[str], bool]
) -> dict[str, list[Row]]:
    """Assign display names to the rows that are live at one path at the same time, and return the rows by name.

    Rows with equal content share a name. A folder gets the plain name, or else the newest content does; the others
    become conflict copies. `is_folder` says that other rows exist below the path, and `is_taken` tells whether a name
    is in use in the same folder.
    """
    groups: dict[object, list[Row]] = {}
    for row in sorted(rows, key=lambda row: (row.born, row.id), reverse=True):
        groups.setdefault(row.twin_key, []).append(row)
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
    return conflict_copy_path(split(row.path)[1], machine, row.born, count)


def conflict_copy_path(path: str, machine: str, time_ms: int, count: int = 1) -> str:
    """Return a path such as `plan (from attic, 2026-12-17 20.15).odt`. The time is UTC, so that all nodes agree."""
    when = datetime.fromtimestamp(min(time_ms, 1 << 47) / 1000, UTC).strftime("%Y-%m-%d %H.%M")
    return with_remark(path, f"from {machine}, {when}{f' {count}' if count > 1 else ''}")


# --- run-length encoding of row numbers -------------------------------------------------------------------------------


class Runs:
    """The run-length encoding of a writer's row numbers: a flat list of (first, count) pairs."""

    @staticmethod
    def pack(numbers: Iterable[int]) -> list[int]:
        """Encode numbers, which must be in ascending order."""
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
        """Decode a packed list into inclusive (first, last) ranges."""
        return [(first, first + count - 1) for first, count in zip(packed[::2], packed[1::2], strict=True)]


def node_of(writer: Writer) -> NodeId:
    """Return the id of the node to which a writer belongs."""
    return writer[:32]

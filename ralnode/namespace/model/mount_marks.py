"""The mark by which a row that a mount has written names its save.

A *save* is everything that a program writes to a file between opening and closing it. Its last version is *closed*, and
the earlier ones are *open*. The package `retention` thins out marked rows by other rules than unmarked ones.

A mount for SMB also marks each version *unfinished* that it stores before the client has closed the file, since the
client may have gone on at another machine. Such a version yields to concurrent changes: sync/unfinished_versions.py
sees to that in a merge, and the mount's node/versions.py in a commit.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Final, NamedTuple

from ralnode.namespace.model.rows import Row, decode_facts

MARK: Final = "mount version"
"""The name of the mark in `Facts.meta`. Its space keeps S3 clients from setting it."""
UNFINISHED: Final = f"{MARK} unfinished"
"""The name of the further mark of an unfinished version. By its prefix, it survives the same writes as `MARK`."""


class Mark(NamedTuple):
    """The origin of a version that a mount has written."""

    save_ms: int
    """The time of the first version of its save, which identifies that save."""
    draft: int
    """The mount's number for the commit. A repeated commit recognises its own row by it."""

    def as_meta(self) -> dict[str, str]:
        return {MARK: f"{self.save_ms:x} {self.draft:x}"}


def mark_of(row: Row | None) -> Mark | None:
    """Return the mark of a row, or None if it has none or a malformed one."""
    if row is None or MARK.encode() not in row.facts:
        return None
    return _decode_mark(row.facts)


@lru_cache(maxsize=128)  # Each save looks again at the few dozen versions that its file keeps.
def _decode_mark(facts: bytes) -> Mark | None:
    try:
        save_ms, draft = decode_facts(facts).meta[MARK].split()
        return Mark(int(save_ms, 16), int(draft, 16))
    except KeyError, ValueError:
        return None


def is_unfinished(row: Row | None) -> bool:
    """Tell whether a row was stored while an SMB client had not closed its file."""
    return row is not None and UNFINISHED.encode() in row.facts and UNFINISHED in decode_facts(row.facts).meta


def is_same_save(one: Row, other: Row) -> bool:
    """Tell whether two rows are versions of one save."""
    first, second = mark_of(one), mark_of(other)
    return first is not None and second is not None and first.save_ms == second.save_ms

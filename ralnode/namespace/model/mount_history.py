"""Bounds the history of a file that is written through a mount, where programs write far more versions than people save.

A *save* is everything that a program writes to a file between opening and closing it. Its last version is *closed*, and
the earlier ones are *open*. Each row of a mount names its save in a mark, and only marked rows fall under these rules:

1. A closed version gets its full time in the trash if it is the path's first with content, the first replaced on its
   day, the last before a deletion, or was current for an hour. So does a version whose date is doubtful.
2. Every other replaced version becomes intermediate (rule 3 in retention.py). Of the closed ones, the latest ten and
   each hour's first keep their content. The rest lose it as soon as they are not held.
3. Nothing is thinned out under a `keep` that a user has set.

This module only reads. The mount plugin and files/write/trash.py act on its answers.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby, pairwise, takewhile
from typing import Final, NamedTuple

from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.rows import DAY_MS, HOUR_MS, NEVER, Row, decode_facts, split
from ralnode.namespace.model.table import Table

MARK: Final = "mount version"
"""The name of the mark in `Facts.meta`. Its space keeps S3 clients from setting it."""
_LATEST_COUNT: Final = 10
_HELD_COUNT_MAX: Final = 10
"""The most versions of one file that stay held while it is unknown which of them have their replicas."""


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
    try:
        save_ms, draft = decode_facts(row.facts).meta[MARK].split()
        return Mark(int(save_ms, 16), int(draft, 16))
    except (KeyError, ValueError):
        return None


def is_same_save(one: Row, other: Row) -> bool:
    """Tell whether two rows are versions of one save."""
    first, second = mark_of(one), mark_of(other)
    return first is not None and second is not None and first.save_ms == second.save_ms


def has_user_keep(policies: Policies, path: str) -> bool:
    """Tell whether a user has set a `keep` that applies to this path."""
    return "keep_seconds" in policies.at(path).set_at


def kept_versions(table: Table, path: str, ended_since_ms: int = 0) -> list[Row]:
    """Return the rows of a path that still have content and did not end before a time, oldest first."""
    parent, name = split(path)
    where = "r.parent = :parent AND r.name = :name AND +r.root != x'' AND +r.ended >= :since ORDER BY r.born, r.ended"
    return list(table.rows(where, parent=parent, name=name, since=ended_since_ms))


def is_kept_for_full_time(table: Table, row: Row, now_ms: int) -> bool:
    """Tell whether rule 1 protects a closed version that has just been replaced. An unmarked row is protected too."""
    mark, ages = mark_of(row), table.ages(now_ms)
    # An earlier release may have set the trash date in the future. A stay of one day would then be over at once.
    if mark is None or ages.has_doubtful_rows or row.born < ages.steady_since_ms or table.value("expired") > now_ms:
        return True
    today_ms = max(row.ended // DAY_MS * DAY_MS, ages.steady_since_ms)
    earlier = [each for each in reversed(kept_versions(table, row.path, today_ms)) if each.ended <= row.born]
    protected = next((each for each in earlier if not each.is_intermediate), None)
    if protected is None or not protected.was_rewritten:
        return True  # this is the first version that is replaced today, or the first since the path was deleted
    if row.content.size_bytes and not protected.content.size_bytes:
        return True
    with_same_content = takewhile(lambda each: each.is_intermediate and each.content == row.content, earlier)
    current_since_ms = min(mark.save_ms, row.born, *(each.born for each in with_same_content))
    uncertainty_ms = ages.skew_ms(HOUR_MS) + now_ms - ages.now_ms
    return row.ended - current_since_ms + uncertainty_ms >= HOUR_MS


def superfluous(table: Table, policies: Policies, path: str, now_ms: int) -> list[Row]:
    """Return the versions of a path that lose their content by rule 2."""
    if has_user_keep(policies, path):
        return []
    versions = kept_versions(table, path, now_ms - DAY_MS)
    intermediate = [row for row in versions if row.is_intermediate and mark_of(row)]
    open_ids = {row.id for row in _open_among(versions)} if intermediate else set()
    closed = [row for row in intermediate if row.id not in open_ids]
    # Rows that differ only in their attributes count once, so that `touch` cannot push other versions out.
    distinct = [next(equal) for _, equal in groupby(closed, key=lambda row: row.content.root)]
    with_content = (row for row in distinct if row.content.size_bytes)
    hourly = [next(rows) for _, rows in groupby(with_content, key=lambda row: row.born // HOUR_MS)]
    staying = {row.id for row in (*distinct[-_LATEST_COUNT:], *hourly)}
    return [row for row in intermediate if row.id not in staying and not row.is_held]


def kept_only_by_hold(table: Table, policies: Policies, path: str) -> list[Row]:
    """Return the held versions of a path that will lose their content once they are released: the open ones, or under
    a `keep` of 0 all that are marked.
    """
    versions = kept_versions(table, path)
    if not policies.at(path).keep_seconds:
        return [row for row in versions if row.is_held and mark_of(row)]
    return [row for row in _open_among(versions) if row.is_held and row.is_intermediate]


def needless_holds(held: Sequence[Row], uncopied_since_ms: int = NEVER) -> list[Row]:
    """Return the held versions of one file that may be released although no later version has its replicas.

    A hold protects the last version that has its replicas. That is the oldest of the `held` rows, or one that
    followed it before the peers could be asked again. No version from after `uncopied_since_ms` can have its replicas.
    """
    later = sorted(held, key=lambda row: row.born)[1:]
    return [
        row
        for older_count, row in enumerate(later, 1)
        if (older_count >= _HELD_COUNT_MAX or row.born > uncopied_since_ms) and mark_of(row)
    ]


def _open_among(versions: Sequence[Row]) -> list[Row]:
    return [row for row, later in pairwise(versions) if is_same_save(row, later)]

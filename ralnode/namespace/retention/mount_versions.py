"""Decides which versions of one path stay when a mount replaces them (rule 4 of this package)."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby, pairwise, takewhile
from typing import Final

from ralnode.namespace.model.encodings import ENDED_PLAINLY
from ralnode.namespace.model.mount_marks import is_same_save, mark_of
from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.rows import DAY_MS, HOUR_MS, Row, split
from ralnode.namespace.model.table import Table
from ralnode.namespace.retention.saves import has_foreign_date, is_repeated_by
from ralnode.namespace.retention.thinning import has_user_keep

_LATEST_COUNT: Final = 10


def versions_with_content(table: Table, path: str, ended_since_ms: int = 0) -> list[Row]:
    """Return the rows of a path that still have content and did not end before a time, oldest first."""
    parent, name = split(path)
    where = "r.parent = :parent AND r.name = :name AND +r.root != x'' AND +r.ended >= :since ORDER BY r.born, r.ended"
    return list(table.rows(where, parent=parent, name=name, since=ended_since_ms))


def is_kept_for_full_time(table: Table, row: Row, now_ms: int) -> bool:
    """Tell whether rule 4 protects a closed version that has just been replaced. A row without a mark is protected too."""
    mark, ages = mark_of(row), table.ages(now_ms)
    if mark is None or ages.has_doubtful_rows or row.born < ages.steady_since_ms:
        return True
    today_ms = max(row.ended // DAY_MS * DAY_MS, ages.steady_since_ms)
    earlier = _predecessors(table, row, today_ms)
    last_lasting = next((each for each in earlier if not each.is_intermediate), None)
    if last_lasting is None or not last_lasting.was_rewritten:
        return True  # this is the first version that is replaced today, or the first since the path was deleted
    if row.content.size_bytes and not last_lasting.content.size_bytes:
        return True  # this is the first version with content
    previous = next((each for each in earlier if each.content != row.content), last_lasting)
    if has_foreign_date(row, previous.born) and not is_repeated_by(row, table.shown_at(row.path)):
        return True
    with_same_content = takewhile(lambda each: each.is_intermediate and each.content == row.content, earlier)
    current_since_ms = min(mark.save_ms, row.born, *(each.born for each in with_same_content))
    # Where clocks differ, the version may have been current for longer than its dates say.
    uncertainty_ms = ages.skew_ms(HOUR_MS) + now_ms - ages.now_ms
    return row.ended - current_since_ms + uncertainty_ms >= HOUR_MS


def _predecessors(table: Table, row: Row, ended_since_ms: int) -> list[Row]:
    """Return the rows that a path had before this one, and that did not end before a time, newest first.

    A row without content is included only if it records that the path was deleted or renamed.
    """
    parent, name = split(row.path)
    where = (
        "r.parent = :parent AND r.name = :name AND +r.ended BETWEEN :since AND :born "
        f"AND (+r.root != x'' OR {ENDED_PLAINLY}) ORDER BY r.born DESC, r.ended DESC"
    )
    return list(table.rows(where, parent=parent, name=name, since=ended_since_ms, born=row.born))


def find_superfluous(table: Table, policies: Policies, path: str, now_ms: int) -> list[Row]:
    """Return the versions of a path that lose their content by rule 4."""
    if has_user_keep(policies, path):
        return []
    versions = versions_with_content(table, path, now_ms - DAY_MS)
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
    versions = versions_with_content(table, path)
    if not policies.at(path).keep_seconds:
        return [row for row in versions if row.is_held and mark_of(row)]
    return [row for row in _open_among(versions) if row.is_held and row.is_intermediate]


def _open_among(versions: Sequence[Row]) -> list[Row]:
    return [row for row, later in pairwise(versions) if is_same_save(row, later)]

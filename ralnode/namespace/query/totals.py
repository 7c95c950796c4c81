"""Counts files for the summaries that removals, moves, restores and purges report. It counts in SQL, since
there may be millions.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final

from ralnode.api import Root
from ralnode.namespace.model.encodings import HIDDEN_ROW, NEVER, SNAPSHOT_ROW
from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.rows import Kind, folders_above, split
from ralnode.namespace.model.table import SUBTREE, Table
from ralnode.namespace.model.value_lists import value_list
from ralnode.namespace.renames.followed_rows import PRESENT_PATH, rows_to_erase, stored_path_at

_IS_USERS: Final = f"(NOT {HIDDEN_ROW} OR {SNAPSHOT_ROW})"
"""The SQL condition for the rows of what users have stored, also in snapshots."""
_HAS_NO_BYTES: Final = f"(r.kind = {Kind.LINK:d} OR (r.kind = {Kind.FILE:d} AND r.size = 0))"
"""The SQL condition for symbolic links and empty files, which are safe as soon as another machine knows their rows."""


def has_any_file(table: Table) -> bool:
    """Tell whether the pool has a file or a symbolic link, also in a snapshot, or any content in its trash."""
    is_kept = f"(r.ended = {NEVER} OR r.size > 0)"
    query = f"SELECT 1 FROM rows r WHERE r.kind != {Kind.FOLDER:d} AND {is_kept} AND {_IS_USERS} LIMIT 1"
    return table.db.execute(query).fetchone() is not None


def shown_totals(table: Table, path: str, *, needs_content: bool = False) -> tuple[int, int]:
    """Return the number and total size of the shown rows at and below a path, without folder rows. `needs_content` also
    leaves out symbolic links.
    """
    condition = "r.root != x''" if needs_content else f"r.kind != {Kind.FOLDER:d}"
    parent, name = split(path)
    sizes = f"SELECT r.size FROM rows r WHERE r.shown IS NOT NULL AND {condition} AND"
    count, size_bytes = table.db.execute(
        f"SELECT count(*), total(size) FROM ({sizes} r.parent = :parent AND r.shown = :name UNION ALL {sizes} {SUBTREE})",
        {"parent": parent, "name": name, "path": path},
    ).fetchone()
    return count, int(size_bytes)


def version_totals(table: Table, path: str) -> tuple[int, int]:
    """Return how many paths an erase of a path would reach, and the total size of their distinct contents."""
    where, values = rows_to_erase(table, path)
    name = PRESENT_PATH if "earlier_names" in values else "r.parent || '/' || r.name"
    versions = f"SELECT {name} AS path, root, size FROM rows r WHERE (+r.root != x'' OR r.kind = 2) AND"
    count, size_bytes = table.db.execute(
        f"WITH v AS ({versions} {where} UNION ALL {versions} r.parent = :parent AND r.shown = :name) "
        "SELECT (SELECT count(DISTINCT path) FROM v), "
        "(SELECT total(size) FROM (SELECT max(size) AS size FROM v GROUP BY +root))",
        values,
    ).fetchone()
    return count, int(size_bytes)


def later_count(table: Table, path: str, time_ms: int) -> int:
    """Return the number of files below a folder whose paths had no file at `time_ms`."""
    earlier_parent = ":stored || substr(r.parent, length(:path) + 1)"
    then = f"SELECT 1 FROM rows t WHERE t.parent = {earlier_parent} AND t.name = r.name AND t.born <= :time AND t.ended > :time"
    where = f"r.shown IS NOT NULL AND r.kind != 3 AND r.born > :time AND {SUBTREE} AND NOT EXISTS ({then})"
    values = {"path": path, "stored": stored_path_at(table, path, time_ms), "time": time_ms}
    return table.number(f"SELECT count(*) FROM rows r WHERE {where}", values)


def counts_by_nearest(table: Table, paths: Iterable[str], *, needs_content: bool = False) -> dict[str, int]:
    """Count the files at and below these paths, attributing each file only to the nearest of them. `needs_content`
    leaves out symbolic links.
    """
    totals = {path: shown_totals(table, path, needs_content=needs_content)[0] for path in paths}
    counts = dict(totals)
    for path, count in totals.items():
        if nearest := next((each for each in reversed(folders_above(path)) if each in totals), ""):
            counts[nearest] -= count
    return counts


def keep_times(table: Table, path: str) -> tuple[int, ...]:
    """Return the distinct `keep` settings, in seconds, of the files at and below a path. Without files, return the
    path's own.
    """
    policies = Policies(table)
    shown = table.shown_at(path)
    settings_path = shown.path if shown else path  # a conflict copy has the settings of its original path
    overrides = {each for each, settings in policies.within(path).items() if "keep_seconds" in settings}
    overrides.discard(path)
    if not overrides:
        return (policies.at(settings_path).keep_seconds,)
    file_counts = counts_by_nearest(table, {path, *overrides})
    keep_seconds = {policies.at(each).keep_seconds for each in overrides if file_counts[each]}
    if file_counts[path] or not keep_seconds:
        keep_seconds.add(policies.at(settings_path).keep_seconds)
    return tuple(sorted(keep_seconds))


def count_by_content(table: Table, roots: Sequence[Root]) -> Counter[str]:
    """Count the rows with these contents: `file` and `folder` count live files and imported folders, and `old`
    the trash and the snapshots.
    """
    is_old = f"r.shown IS NULL OR {SNAPSHOT_ROW}"
    category = f"CASE WHEN {is_old} THEN 'old' WHEN r.kind = {Kind.DAG:d} THEN 'folder' ELSE 'file' END"
    marks, values = value_list(roots)
    rows = table.db.execute(
        f"SELECT {category}, count(*) FROM rows AS r INDEXED BY by_root "
        f"WHERE r.root != x'' AND r.root IN {marks} "
        f"AND {_IS_USERS} AND NOT {_HAS_NO_BYTES} GROUP BY 1",
        values,
    )
    return Counter(dict(rows.fetchall()))


def count_files_without_bytes(table: Table) -> int:
    """Count the live symbolic links and empty files."""
    query = f"SELECT count(*) FROM rows AS r WHERE r.shown IS NOT NULL AND {_HAS_NO_BYTES} AND NOT {HIDDEN_ROW}"
    count: int = table.db.execute(query).fetchone()[0]
    return count

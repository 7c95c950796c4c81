"""Counts the files at and below a path for the answers of removals and moves, in SQL: there may be millions."""

from __future__ import annotations

from collections.abc import Iterable

from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.rows import folders_above, split
from ralnode.namespace.model.table import BELOW, SUBTREE, Table


def shown_totals(table: Table, path: str, condition: str = "r.kind != 3") -> tuple[int, int]:
    """Return the number and the bytes of the files that people see at and below a path."""
    parent, name = split(path)
    sizes = f"SELECT r.size FROM rows r WHERE r.shown IS NOT NULL AND {condition} AND"
    count, size_bytes = table.db.execute(
        f"SELECT count(*), total(size) FROM ({sizes} r.parent = :parent AND r.shown = :name UNION ALL {sizes} {SUBTREE})",
        {"parent": parent, "name": name, "path": path},
    ).fetchone()
    return count, int(size_bytes)


def version_totals(table: Table, path: str) -> tuple[int, int]:
    """Return how many paths at and below one have versions, and the bytes of their different contents."""
    parent, name = split(path)
    at = f"(r.parent = :parent AND r.name = :name) OR (r.parent = :parent AND r.shown = :name) OR {BELOW}"
    count, size_bytes = table.db.execute(
        f"WITH v AS (SELECT parent, name, root, size FROM rows r WHERE (+r.root != x'' OR r.kind = 2) AND ({at})) "
        "SELECT (SELECT count(*) FROM (SELECT DISTINCT parent, name FROM v)), "
        "(SELECT total(size) FROM (SELECT max(size) AS size FROM v GROUP BY +root))",
        {"parent": parent, "name": name, "path": path},
    ).fetchone()
    return count, int(size_bytes)


def later_count(table: Table, path: str, time_ms: int) -> int:
    """Return the number of files below a folder whose paths had none at a time."""
    then = "SELECT 1 FROM rows t WHERE t.parent = r.parent AND t.name = r.name AND t.born <= :time AND t.ended > :time"
    where = f"r.shown IS NOT NULL AND r.kind != 3 AND r.born > :time AND {SUBTREE} AND NOT EXISTS ({then})"
    return int(
        table.db.execute(f"SELECT count(*) FROM rows r WHERE {where}", {"path": path, "time": time_ms}).fetchone()[0]
    )


def counts_by_nearest(table: Table, paths: Iterable[str], condition: str = "r.kind != 3") -> dict[str, int]:
    """Return for each of these paths the number of files at and below it that are below no nearer one."""
    totals = {path: shown_totals(table, path, condition)[0] for path in paths}
    counts = dict(totals)
    for path, count in totals.items():
        if nearest := next((each for each in reversed(folders_above(path)) if each in totals), ""):
            counts[nearest] -= count
    return counts


def keep_times(table: Table, path: str) -> tuple[int, ...]:
    """Return the different values of `keep` of the files at and below a path; without files, that of the path."""
    policies, top = Policies(table), table.shown_at(path)
    own = top.path if top else path  # files that stand beside each other share their settings
    below = {each for each, settings in policies.within(path).items() if "keep_seconds" in settings} - {path}
    counts = counts_by_nearest(table, {path, *below}) if below else {}
    paths = [own if each == path else each for each, count in counts.items() if count] or [own]
    return tuple(sorted({policies.at(each).keep_seconds for each in paths}))

"""Repairs the rows that this machine wrote while its clock was wrong. `NamespaceStore` calls it once the time is
confirmed.

Rows from the future get earlier dates, since no peer would accept them. Rows from the past keep their dates,
but the files that were deleted then get a new stay in the trash.
"""

from __future__ import annotations

from collections.abc import Set

from ralnode.api import NodeId
from ralnode.engine.cluster.trusted_time import Gap
from ralnode.namespace.model.encodings import CLEAR_REWRITTEN, HIDDEN, REWRITTEN, SUCCESSOR_LASTS
from ralnode.namespace.model.rows import NEVER, node_of
from ralnode.namespace.model.table import Table
from ralnode.namespace.model.trash import ENDED, HAS_PRESENT_CONTENT
from ralnode.namespace.write.batch import WriteBatch

_ENDED_BY = (
    "EXISTS (SELECT 1 FROM changes c WHERE c.row_writer = r.writer AND c.row_number = r.number AND c.writer IN ({}))"
)
"""Selects the `rows r` that one of the writers in the placeholder has changed."""


def future_rows(table: Table, limit_ms: int, nodes: Set[NodeId]) -> tuple[str, int]:
    """Return an SQL condition that selects the `rows r` which these nodes dated after the limit, and the limit that it uses.

    The limit is raised to the latest date that another node has written, since whatever followed it must stay later.
    """
    own = _writers_of(table, nodes)
    born = f"iif(r.writer IN ({own}), 0, r.born)"
    ended = (
        f"iif(r.writer IN ({own}) OR r.ended = {NEVER} OR r.ended <= {limit_ms} OR {_ENDED_BY.format(own)}, 0, r.ended)"
    )
    (foreign_ms,) = table.db.execute(f"SELECT max(max({born}, {ended})) FROM rows r").fetchone()
    limit_ms = max(limit_ms, foreign_ms or 0)
    return f"(r.born > {limit_ms} OR (r.ended > {limit_ms} AND r.ended < {NEVER}))", limit_ms


def redate(batch: WriteBatch, now_ms: int, limit_ms: int, nodes: Set[NodeId]) -> None:
    """Move the dates of `future_rows` to the present. They keep their order, and the length of their stay in the trash."""
    table, db = batch.table, batch.table.db
    where, limit_ms = future_rows(table, limit_ms, nodes)
    _exempt_from_thinning(batch, where)
    dates = "SELECT r.born AS date FROM rows r WHERE {0} UNION SELECT r.ended FROM rows r WHERE {0}"
    (earlier_ms,) = db.execute(f"SELECT max(date) FROM ({dates.format(1)}) WHERE date <= {limit_ms}").fetchone()
    db.execute("CREATE TEMP TABLE IF NOT EXISTS redated(old INTEGER PRIMARY KEY, new INTEGER)")
    db.execute(
        "INSERT INTO redated SELECT date, min(date, ? + row_number() OVER (ORDER BY date)) "
        f"FROM ({dates.format(where)}) WHERE date > {limit_ms} AND date < {NEVER}",
        (max(now_ms - 1, earlier_ms or 0),),
    )
    born, ended = (f"coalesce((SELECT new FROM redated WHERE old = {each}), {each})" for each in ("born", "ended"))
    batch.rows.update_where(where, {}, f"born = {born}, ended = {ended}, until = until - (ended - {ended})")
    db.execute("DELETE FROM redated")
    (latest_ms,) = db.execute(f"SELECT max(max(born, iif(ended < {NEVER}, ended, 0))) FROM rows").fetchone()
    batch.rows.clock = max(now_ms, latest_ms or 0)
    table.set_value("clock", batch.rows.clock)
    table.heard_moves.forget_all(table)


def _exempt_from_thinning(batch: WriteBatch, where: str) -> None:
    """Clear the rewritten flag of these rows. Otherwise versions of many days would be thinned out like those of one
    day (rule 3 of the package `retention`).

    A row whose successor leaves the trash before it keeps the flag, without which it would then seem deleted.
    """
    successor = "SELECT 1 FROM rows s WHERE s.parent = r.parent AND s.name = r.name AND s.born = r.ended"
    marked = f"{where} AND {REWRITTEN} AND EXISTS ({successor} AND {SUCCESSOR_LASTS})"
    batch.rows.update_where(marked, {}, CLEAR_REWRITTEN)


def count_affected(table: Table, now_ms: int, limit_ms: int, nodes: Set[NodeId]) -> tuple[int, int]:
    """Count the versions of files that would be dated again, and that would expire, if `now_ms` were confirmed."""
    future = future_rows(table, limit_ms, nodes)[0] if table.value("clock") > limit_ms else "0"
    expiring = f"{ENDED} AND r.until <= {now_ms} AND NOT {HAS_PRESENT_CONTENT}"
    count = "SELECT count(*) FROM rows r WHERE"
    return table.number(f"{count} {future} AND r.root != x''"), table.number(f"{count} {expiring}")


def renew_trash(batch: WriteBatch, node: NodeId, misdated: Gap) -> None:
    """Give the files that a node removed within `misdated` a new, full stay in the trash, beginning now."""
    by_node = _ENDED_BY.format(_writers_of(batch.table, {node}))
    where = f"{ENDED} AND r.ended BETWEEN :start AND :end AND {by_node} AND NOT {HAS_PRESENT_CONTENT}"
    found = batch.table.rows(where, start=misdated.start_ms, end=misdated.end_ms)
    batch.endings.keep_in_trash([row for row in found if not row.path.startswith(HIDDEN)], batch.clock)


def _writers_of(table: Table, nodes: Set[NodeId]) -> str:
    """Return the ids of these nodes' writers, as a comma-separated list for SQL."""
    known = table.db.execute("SELECT id, writer FROM writers").fetchall()
    return ", ".join(str(number) for number, writer in known if node_of(writer) in nodes)

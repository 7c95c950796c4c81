"""Keeps the history usable under a file system, which writes far more versions than a person saves.

A mount calls a version *transient* if it wrote that version itself, and either it has replaced it since without a new open,
or it differs from its successor only in name or attributes. A transient version loses its content at once. A held one
loses it at the file's next change after the hold, or else after a day. Its row stays for a day, so that every node hears of that.

The version from before a file was opened is never transient, and nothing is thinned under a `keep` that a user has set.
So thinning never removes what a file held before a program opened it.
"""

from __future__ import annotations

import base64
from collections.abc import Sequence
from typing import Final

from ralnode.files.tree.item_rows import version_of
from ralnode.namespace.model.encodings import INTERMEDIATE_HELD, INTERMEDIATE_MS, INTERMEDIATE_UNHELD, REWRITTEN
from ralnode.namespace.model.rows import DAY_MS, NEVER, Dot, Row, split
from ralnode.namespace.write.batch import WriteBatch

BRIEF_MS: Final = 60_000
"""A file or a folder's row that lasted less than this is kept for only a day, as befits lock files and journals."""


def still_transient(current: Row | None, transient: Sequence[str]) -> tuple[str, ...]:
    """Return the versions that a change of the row `current` may thin out. There are none if someone else wrote that
    row, since the mount's last version is then the one from before that writer's change.
    """
    return tuple(transient) if current is not None and version_of(current.id) in transient else ()


def has_kept_earlier_version(batch: WriteBatch, path: str) -> bool:
    """Tell whether a rewritten version of a path stays for its full time. The row with which such a file ends must stay
    too, because nothing else records that the file was deleted or renamed.
    """
    parent, name = split(path)
    where = f"r.parent = :parent AND r.name = :name AND +r.root != x'' AND {REWRITTEN} LIMIT 1"
    return bool(list(batch.table.rows(where, parent=parent, name=name)))


def thin(batch: WriteBatch, path: str, transient: Sequence[str]) -> tuple[str, ...]:
    """Thin out the transient versions of a path that have ended.

    Return the oldest that must wait for its hold. It stands for all later ones, of which a busy file has hundreds.
    """
    named = [row for row in _rows(batch, path, transient) if row.ended != NEVER]
    if not named or _has_user_keep(batch, path):
        return ()
    kept = [row for row in named if row.content.root]
    batch.rows.shorten(kept, INTERMEDIATE_MS)
    batch.release([row for row in kept if not row.content.size_bytes])
    oldest, (parent, name) = min(named, key=lambda row: row.born), split(path)
    values = {"parent": parent, "name": name, "born": oldest.born, "writer": batch.rows.key(oldest)[0]}
    since = "r.parent = :parent AND r.name = :name AND +r.root != x'' AND r.born >= :born AND +r.writer = :writer"
    batch.evict(list(batch.table.rows(f"{since} AND {INTERMEDIATE_UNHELD}", **values)))
    held = f"{since} AND {INTERMEDIATE_HELD} ORDER BY r.born LIMIT 1"
    return tuple(version_of(row.id) for row in batch.table.rows(held, **values))


def keep_briefly(batch: WriteBatch, row: Row) -> None:
    """Keep a row that has just ended for only a day, if it lasted less than `BRIEF_MS`."""
    ended = batch.table.by_id(row.id)
    if ended is not None and ended.ended - ended.born < BRIEF_MS and not _has_user_keep(batch, row.path):
        batch.rows.shorten([ended], DAY_MS)


def _has_user_keep(batch: WriteBatch, path: str) -> bool:
    return "keep_seconds" in batch.policies.at(path).set_at


def _rows(batch: WriteBatch, path: str, versions: Sequence[str]) -> list[Row]:
    """Return the rows of a path that have these version ids. Unknown and malformed ids are left out."""
    known_writers, rows = batch.table.version_vector() if versions else {}, []
    for version in versions:
        writer, _, number = version.rpartition("-")
        try:
            dot = Dot(base64.urlsafe_b64decode(writer), int(number))
        except ValueError:
            continue
        row = batch.table.by_id(dot) if 0 < dot.number <= known_writers.get(dot.writer, 0) else None
        if row is not None and row.path == path:
            rows.append(row)
    return rows

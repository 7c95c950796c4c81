"""Finds out whether a change has touched a path with the `sync` setting, under which a write returns only once it has
all its replicas.

files/tree/access.py calls this module within the change's batch. It only reads, and is unrelated to the exchange of
deltas in sync/.
"""

from __future__ import annotations

from contextlib import closing
from typing import Final

from ralnode.namespace.model.policy import Policies
from ralnode.namespace.write.batch import WriteBatch
from ralnode.util.folders import joined

_BORN_OR_ENDED: Final = (
    "SELECT parent, name FROM rows WHERE entry = :entry AND born = :clock UNION ALL "
    "SELECT parent, name FROM rows WHERE entry = :entry AND ended = :clock"
)


def synced_path(batch: WriteBatch) -> str | None:
    """Return one path with the `sync` setting at which this change has written or ended a row, or None."""
    db, policies = batch.table.db, Policies(batch.table)
    for entry in batch.touched.entries:
        found = db.execute("SELECT name FROM entries WHERE id = ?", (entry,)).fetchone()
        if found and any(settings.get("sync") for settings in policies.in_entry(found[0]).values()):
            with closing(db.execute(_BORN_OR_ENDED, {"entry": entry, "clock": batch.clock})) as rows:
                for parent, name in rows:
                    if policies.at(path := joined(parent, name)).sync:
                        return path
    return None

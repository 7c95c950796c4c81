"""Computes the key `source_count`, which scripts for earlier releases expect in the JSON of `ralnode backup` and
`ralnode restore`.
"""

from __future__ import annotations

import typer

from ralnode.cli.context import global_options
from ralnode.engine.blockmap.content_set import HIDDEN
from ralnode.namespace.model.rows import NEVER, Kind, entry_of
from ralnode.namespace.sync.delta import read_delta
from ralnode.util.wall_clock import wall_ms
from ralnode_backup.archive import Contents


def backup_keys(ctx: typer.Context, contents: Contents) -> dict[str, int]:
    """Return `source_count`, the number of top-level names in a backup, if `--json` is given. A backup of format 1
    states that number itself.
    """
    if not global_options(ctx).json:
        return {}
    if not contents.names:
        return {"source_count": contents.about.file_count}
    delta = read_delta(contents.names, max(contents.about.made_unix_ms, wall_ms()))
    rows = [row for row, _ in delta.rows() if row.ended == NEVER]
    # the files of format 1 that have no row yet
    unmigrated_count = contents.about.file_count - sum(row.content.kind is not Kind.FOLDER for row in rows)
    names = {entry_of(row.path) for row in rows}
    return {"source_count": unmigrated_count + sum(not name.startswith(HIDDEN) for name in names)}

"""Remembers for a day the renames that rights follow (access/moves.py), so that a running write can follow them too.

Each note is a hidden row that is written as already ended. It replicates with the rename, and expires with the trash.
"""

from __future__ import annotations

import hashlib

from ralnode.api import Facts
from ralnode.namespace.model.encodings import RENAMES
from ralnode.namespace.model.rows import (
    NEVER,
    PATH_BYTES_MAX,
    Content,
    Kind,
    decode_facts,
    encode_facts,
    folders_above,
    joined,
)
from ralnode.namespace.model.table import Table, within
from ralnode.namespace.write.batch import WriteBatch


def note_rename(batch: WriteBatch, old: str, new: str) -> None:
    path, facts = _note_path(old), encode_facts(Facts(meta={"new": new}))
    batch.rows.insert_ended(path, Content(Kind.FOLDER), facts, batch.clock, batch.clock, batch.kept_until(path))


def current_path(table: Table, path: str, since_ms: int = 0, begun_ms: int = NEVER) -> str:
    """Return a path after the renames of it and of the folders above it that were noted after `since_ms`.

    A write that began at `begun_ms` follows every later rename, even if the old name is in use again.
    """
    while len(path) <= PATH_BYTES_MAX and (renames := _renames_after(table, path, since_ms, begun_ms)):
        since_ms, old, new = min(renames)
        path = new + path[len(old) :]
    return path


def _renames_after(table: Table, path: str, since_ms: int, begun_ms: int) -> list[tuple[int, str, str]]:
    """List the time, old path and new path of each later rename that concerns a path.

    A name that has been used again may stand for another folder with other readers, so its rename is left out.
    """
    found = []
    for old in (*folders_above(path), path):
        where, values = within(old)
        for note in table.ever_at(_note_path(old)):
            if note.born <= since_ms:
                continue
            later = f"{where} AND +r.born > :born LIMIT 1"
            is_used_again = note.born <= begun_ms and list(table.rows(later, born=note.born, **values))
            if not is_used_again and (new := decode_facts(note.facts).meta.get("new")):
                found.append((note.born, old, new))
    return found


def _note_path(old: str) -> str:
    return joined(RENAMES, hashlib.sha256(old.encode()).hexdigest()[:32])

"""The Undo of a deletion, which the page offers in the report of that deletion.

A session remembers only its latest deletion. Each path is restored as it was a millisecond before it went, because a
plain restore would also bring back whatever else was deleted there within a minute.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from ralnode.api import NotFoundError, PoolTree, RefusedError
from ralnode.api.tree_answers import RemovedAnswer
from ralnode.util.phrases import listed
from ralnode_ui_web.bulk_changes import Outcome, apply_each
from ralnode_ui_web.sessions import Deletion
from ralnode_ui_web.text_format import version
from ralnode_ui_web.visitors import Visitor

_WAYS_OUT: Final = "Rename it, and undo again"


def offer_undo(who: Visitor, removals: Iterable[RemovedAnswer]) -> str:
    """Remember a deletion in the visitor's session. Return its id, or "" if it cannot be undone as a whole."""
    removed_ms = {}
    for each in removals:
        if each.is_for_good or not all(each.keep_seconds) or not each.removed_unix_ms:
            return ""
        removed_ms[each.path] = each.removed_unix_ms
    if who.session is None or not removed_ms:
        return ""
    who.session.deletion = Deletion(secrets.token_urlsafe(9), removed_ms)
    return who.session.deletion.id


async def undo_deletion(tree: PoolTree, who: Visitor, deletion_id: str) -> Outcome:
    """Restore the session's latest deletion. Raises RefusedError if that is another one, or if a name is in use again."""
    session = who.session
    deletion = session.deletion if session else None
    if session is None or deletion is None or deletion.id != deletion_id:
        raise RefusedError("this can no longer be undone here. Look in “Deleted files”. Nothing was changed")
    if taken := [path for path in deletion.removed_ms if await _exists(tree, path)]:
        raise RefusedError(f"Undo would replace the new {listed(taken)}. {_WAYS_OUT}. Nothing was changed")
    notes: list[str] = []

    async def restore(path: str) -> None:
        if await _exists(tree, path):  # it has arrived while the others were restored
            raise RefusedError(f"Undo would replace the new {path}. {_WAYS_OUT}")
        # Nothing is at the path, so no two moments can mix. The notes name any file that has left the trash since.
        answer = await tree.restore(version(path, deletion.removed_ms[path] - 1), partial=True)
        session.deletion = None
        notes.extend(answer.notes)

    outcome = await apply_each(list(deletion.removed_ms), restore, who.note_progress, "brought back")
    return outcome.with_remark(". ".join(notes)) if notes else outcome


async def _exists(tree: PoolTree, path: str) -> bool:
    with suppress(NotFoundError):
        await tree.stat(path)
        return True
    return False

"""Remembers which files the mounts of a node have synced lately, since their deletions must not be deferred.

SQLite commits by deleting the journal that it has just synced. If a power cut brought that journal back, SQLite would
undo the commit. A file may be renamed or written between the two steps, so a sync stands for the content that the file
had, and for every version that is written afterwards.
"""

from __future__ import annotations

import time
from collections import deque
from itertools import takewhile
from typing import Final, NamedTuple

from ralnode.internal.extension import NodeAccess
from ralnode_command_mount import messages

RECENT_SECONDS: Final = 10.0
_SYNCS_MAX: Final = 1024
"""The most syncs that are remembered. While all of them are recent, every file counts as synced."""


class _Sync(NamedTuple):
    answered_at: float
    root: bytes | None
    since_ms: int
    """The earliest time that a later version can have."""


class RecentSyncs:
    """The latest syncs through all mounts and shares of one node."""

    def __init__(self, node: NodeAccess) -> None:
        self._node = node
        self._syncs = deque[_Sync](maxlen=_SYNCS_MAX)
        """The newest comes first."""

    async def flush(self, request: messages.Flush) -> None:
        """Answer a `Flush`, and remember its file."""
        since_ms = self._node.engine.content_set.latest_ms + 1
        await self._node.namespace.flush()
        if request.root is None:
            self.note_unknown()
        elif request.root:
            self._syncs.appendleft(_Sync(time.monotonic(), request.root, since_ms))

    def note_unknown(self) -> None:
        """Record that any file may have been synced just now."""
        self._syncs.appendleft(_Sync(time.monotonic(), None, 0))

    async def may_concern(self, request: messages.Remove) -> bool:
        """Tell whether the file that is to be deleted may have been synced within `RECENT_SECONDS`."""
        oldest_at = time.monotonic() - RECENT_SECONDS
        recent = list(takewhile(lambda each: each.answered_at > oldest_at, self._syncs))
        if not recent:
            return False
        if len(recent) == _SYNCS_MAX or any(each.root in (None, request.root) for each in recent):
            return True
        # The mount may not know the present version yet.
        row = await self._node.namespace.read(lambda txn: txn.table.shown_at(request.path))
        return row is not None and any(each.root == row.content.root or each.since_ms <= row.born for each in recent)

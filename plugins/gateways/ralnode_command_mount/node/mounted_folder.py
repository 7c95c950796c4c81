"""Tells a mounted folder that has gone from one that does not exist yet. Only the latter may look empty.

A program that mirrors an empty folder deletes its own copies. The history forgets a folder sooner or later, so the node
also keeps an empty marker file for each folder that has existed while it was mounted.
"""

from __future__ import annotations

import asyncio
import errno
import hashlib
from contextlib import suppress
from typing import Final

from ralnode.api.files import atomic_write
from ralnode.internal.extension import NodeAccess
from ralnode.namespace.query import by_path
from ralnode.namespace.query.queries import ReadTransaction

_MARKERS: Final = "mounted"
"""The folder of the markers in the data folder. A marker's name is the SHA-256 of a path in the pool."""


class MountedFolder:
    """The folder of the pool that one mount shows."""

    def __init__(self, node: NodeAccess, path: str, *, is_read_only: bool) -> None:
        self.path = path
        self._namespace = node.namespace
        self._is_read_only = is_read_only
        self._marker = node.data.path / _MARKERS / hashlib.sha256(path.encode()).hexdigest()
        self._has_existed = not path

    async def observe(self) -> None:
        """Remember the folder if the pool or its history has it. Once it is remembered, this costs nothing."""
        if not self._has_existed and await self._namespace.read(self._has_rows):
            self._has_existed = True
            await asyncio.to_thread(self._mark)

    async def check_is_new(self) -> None:
        """Raise OSError unless the missing folder has never existed, and this mount can create it."""
        if self._is_read_only or self._has_existed or await asyncio.to_thread(self._marker.exists):
            raise OSError(
                errno.EIO,  # the mount prints the reason for this errno
                f"the pool has no folder {self.path!r}; it may have been renamed or deleted. "
                "Bring it back, or store a file in it",
            )

    def _has_rows(self, txn: ReadTransaction) -> bool:
        return by_path.has_history(txn.table, self.path)

    def _mark(self) -> None:
        with suppress(OSError):  # a full disk must not keep the pool from being read; the next connection tries again
            if not self._marker.exists():
                self._marker.parent.mkdir(mode=0o700, exist_ok=True)
                atomic_write(self._marker, b"")

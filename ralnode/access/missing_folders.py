"""Finds the users' rights whose folder does not exist, for `ralnode user list` and for a remark in the status.

Giving a right makes or requires its folder, so a missing one was deleted, moved away or not yet restored. Keys are left
out, since the folder of a key may begin with its first file.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from ralnode.api import RalnodeError
from ralnode.api.access import User
from ralnode.engine.pool_view import PoolView
from ralnode.namespace.model.folders import imported_folder_above
from ralnode.namespace.model.users import users_in
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.service.database import NamespaceDb
from ralnode.util.ticks import next_tick

_POLL_SECONDS: Final = 5.0
_REMARKS: Final = (
    "A user has a right on a folder that does not exist.",
    "`ralnode user list` and the page's list of users show it.",
    "If the folder was moved, give the right on its new name.",
    "Otherwise bring it back, or run `ralnode user set NAME --revoke FOLDER`.",
)
"""They name no user and no folder, since the status also goes into notifications and to the system's service manager."""


class MissingFolders:
    """Knows whether any right points at nothing. It looks at most once in a period, and only after a change."""

    def __init__(self, engine: PoolView, database: NamespaceDb) -> None:
        self._engine = engine
        self._database = database
        self._read_at_count: int | None = None
        """The namespace's count of changes at the last look."""
        self.remarks: tuple[str, ...] = ()

    async def run(self) -> None:
        while True:
            await next_tick(_POLL_SECONDS)
            with suppress(RalnodeError):  # the status reports a table that cannot be read
                await self.refresh()

    async def refresh(self) -> None:
        change_count = self._database.change_count
        if not self._engine.content_set.users:
            self.remarks = ()
        elif change_count != self._read_at_count:
            self.remarks = _REMARKS if await self._database.read(_is_any_missing) else ()
            self._read_at_count = change_count


def missing_folders(txn: ReadTransaction, user: User) -> tuple[str, ...]:
    """List the folders of a user's grant that do not exist."""
    return tuple(each for each in (*user.grant.read, *user.grant.write) if each and not _may_be_folder(txn, each))


def _is_any_missing(txn: ReadTransaction) -> bool:
    return any(missing_folders(txn, user) for user in users_in(txn.table).values())


def _may_be_folder(txn: ReadTransaction, path: str) -> bool:
    """Tell whether a path is a folder, or lies in an imported one, whose content the table does not list."""
    if (entry := txn.stat(path)) is not None:
        return entry.is_folder
    return imported_folder_above(txn.table, path) is not None

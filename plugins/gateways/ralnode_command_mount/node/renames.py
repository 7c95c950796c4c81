"""Lets the changes of a mount for SMB follow a folder that an administrator has renamed together with its rights.

They would otherwise bring the old folder back, where their authors have no access any more. A deletion does not
follow, and so fails.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from ralnode.namespace.model.rows import NEVER, split
from ralnode.namespace.model.table import Table
from ralnode.namespace.renames.heard_moves import follow
from ralnode.util.folders import joined
from ralnode_command_mount import messages


class RenameFollower:
    """The renames since one connection began. An earlier one must not count: a new share may have the old name."""

    def __init__(self, table: Table) -> None:
        self._connected_ms: int = table.value("clock")
        self._beginnings: dict[int, tuple[str, int]] = {}
        """The path and the time of each draft's first request."""

    def follow(self, table: Table, request: Any) -> Any:
        """Return a request with the present names of the folders in its paths."""
        begun_ms = NEVER
        if hasattr(request, "draft"):
            first_path, first_ms = self._beginnings.setdefault(request.draft, (request.path, table.value("clock")))
            begun_ms = first_ms if first_path == request.path else NEVER
        request = replace(request, path=self._current(table, request.path, begun_ms))
        if isinstance(request, messages.Rename) and (new := self._current(table, request.new_path)) != request.new_path:
            return replace(request, new_path=new, may_replace=False)  # the program could not see what is there
        return request

    def forget(self, draft: int) -> None:
        """Note that a draft has ended."""
        self._beginnings.pop(draft, None)

    def _current(self, table: Table, path: str, begun_ms: int = NEVER) -> str:
        folder, name = split(path)
        is_stale = begun_ms != NEVER or not table.exists(folder)
        return joined(follow(table, folder, self._connected_ms), name) if is_stale else path

"""The node as a user or the visitor of a link may use it. `guard.py` hands it to the routes in place of the real one.

It has only those methods of `NodeApi` that can be limited to a grant's folders. A route that calls any other method
fails, so a forgotten check cannot reveal anything.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import asdict
from typing import Any, Final

from ralnode.api import Content, Listed, NodeApi, Reading, UsageError
from ralnode.api.access import Grant, Right
from ralnode_ui_web.confined_tree import ConfinedTree
from ralnode_ui_web.replies import ForbiddenError

_ON_BEHALF_OF_USER: Final = frozenset({"token", "link_add", "link_list", "link_remove"})
"""The commands that take the name of the user who asks, and check that user's rights themselves."""


class ConfinedNode:
    """A part of `NodeApi`, limited to a grant. `link_ticket` proves that the visitor has given a link's password.

    `is_revoked` tells whether the grant has been taken away since, which stops a long series of changes.
    """

    def __init__(
        self, node: NodeApi, grant: Grant, user_name: str, link_ticket: str, is_revoked: Callable[[], bool]
    ) -> None:
        self._node = node
        self._grant = grant
        self._is_revoked = is_revoked
        self._user_name = user_name
        self._link_ticket = link_ticket

    @property
    def tree(self) -> ConfinedTree:
        return ConfinedTree(self._node.tree, self._grant, self._is_revoked)

    def note(self, level: str, text: str) -> None:
        self._node.note(level, text)

    async def open(self, reference: str) -> Reading:
        if self.tree.is_waypoint(reference) or await self.tree.is_missing(reference):
            return _Waypoint(self, reference, self._grant.visible_children(reference))
        return await self._node.open(await self.tree.check_reference(reference))

    async def open_link(self, secret: str, path: str = "") -> Reading:
        return await self._node.access.open_link(secret, path, self._link_ticket)

    async def add(self, content: Content, pieces: AsyncIterator[bytes], **conditions: Any) -> Mapping[str, Any]:
        return await self._node.add(await self._check_upload(content), pieces, **conditions)

    async def resume_offset(self, content: Content) -> int:
        return await self._node.resume_offset(await self._check_upload(content))

    async def _check_upload(self, content: Content) -> Content:
        if content.copies is not None:
            raise ForbiddenError("only an admin can set the number of copies. Nothing was stored")
        path = await self.tree.check_writable(f"{content.folder}/{content.name}")
        return content._replace(folder=path.rpartition("/")[0])

    async def command(self, name: str, params: Mapping[str, Any], node: str | None = None) -> Mapping[str, Any]:
        """Run a command for the user's own keys or links, or one that moves or deletes their files or previews that."""
        if name == "mv" and not params["erase_history"] and node is None:  # the tree's rename moves no key or share
            options = {"into_folder": params["into_folder"], "replaces": params.get("replaces", False)}
            return asdict(await self.tree.rename(params["old"], params["new"], **options))
        if name == "preview_mv" and self._user_name and node is None:
            return await self._preview_moves(params)
        if name == "renamed_path" and node is None:
            found = await self._node.command(name, params)
            if all(self._grant.may_read(path) for path in (found["path"], found["base"]) if path):
                return found
            return {"path": params["path"], "base": params.get("base", ""), "mark": found["mark"], "has_gone": False}
        if name == "watched_originals" and node is None:
            paths = [await self.tree.check_writable(path) for path in params["paths"]]
            found = await self._node.command(name, {**params, "paths": paths})
            return {"originals": [{**each, "folder": ""} for each in found["originals"]]}  # users see no local paths
        if name in _ON_BEHALF_OF_USER and self._user_name and self._grant.has(Right.SHARE) and node is None:
            checked = {"path": await self.tree.check_readable(params["path"])} if name == "link_add" else {}
            return await self._node.command(name, {**params, **checked, "user": self._user_name})
        is_removal = name == "rm" or (name == "preview" and params.get("action") == "remove")
        if is_removal and params.keys() <= {"action", "path"} and node is None:
            return await self._node.command(name, {**params, "path": await self.tree.check_writable(params["path"])})
        raise ForbiddenError("only an admin can do that. Nothing was changed")

    async def _preview_moves(self, params: Mapping[str, Any]) -> Mapping[str, Any]:
        typed = zip(params["old"], params["new"], strict=True)
        moves = [await self.tree.check_move(old, new, into_folder=params["into_folder"]) for old, new in typed]
        checked = {"old": [old for old, _ in moves], "new": [new for _, new in moves]}
        return await self._node.command(
            "preview_mv", {**params, **checked, "into_folder": False, "user": self._user_name}
        )


class _Waypoint:
    """The `Reading` of a folder above the granted ones, so that a user can download all their folders at once."""

    kind, cid, size_bytes, target, mtime_ms, is_executable = "directory", b"", 0, "", 0, False

    def __init__(self, node: ConfinedNode, path: str, children: tuple[str, ...]) -> None:
        self.name = path.rpartition("/")[2]
        self._node = node
        self._children = children

    def read(self, offset: int = 0, length: int | None = None) -> AsyncIterator[bytes]:
        raise UsageError(f"{self.name!r} is a folder, it has no bytes to read")

    async def entries(self) -> AsyncIterator[Listed]:
        for path in self._children:
            yield Listed(path.rpartition("/")[2], b"", 0, is_folder=True, found=path)

    async def child(self, listed: Listed) -> Reading:
        return await self._node.open(listed.found)

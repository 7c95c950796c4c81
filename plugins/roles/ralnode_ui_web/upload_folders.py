"""Finds the folder in which an upload lands, since folders may be moved or deleted while the page sends its files.

The files of one drop or choice are sent with the paths that they had when it began, and with these parameters:

    base        a folder at or above `folder` that the upload never creates again: the one that the page shows, or the
                deepest one that the script has stored a file in
    shown_ms    the node's time when the page was shown. Only `base` follows the moves since then, so that a new folder
                does not follow an earlier one of its name
    begun_ms    the time of the first answer, which also has the `base` of that moment. It replaces `shown_ms`, and the
                whole path follows the moves since then

A browser gets times instead of the node's marks, which would tell when other users last changed something.
The node follows further in the commit. A key never follows, since its program names each path.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from starlette.requests import Request

from ralnode.api import ChangedError, NotFoundError
from ralnode.util.folders import is_within, moved_path
from ralnode_ui_web.replies import ForbiddenError, node_of

_GONE: Final = "the folder {} was moved, renamed or deleted. Nothing was stored"


@dataclass(frozen=True, slots=True)
class UploadFolder:
    """An upload's `folder` and `base` as of the node's `mark`, which is None if the upload follows no move."""

    path: str
    base: str
    mark: int | None = None
    has_gone: bool = False


async def locate(request: Request, folder: str, base: str, shown_ms: int | None, begun_ms: int | None) -> UploadFolder:
    """Follow an upload's folder up to now. A member is not led to a folder that they may not read."""
    who, node = request.state.who, node_of(request)
    if base and who.only_adds:
        raise ForbiddenError("a key that only adds cannot use base. Nothing was stored")
    if who.by_token or who.only_adds:
        return UploadFolder(folder, base)
    if begun_ms is not None:
        return UploadFolder(
            **await node.command("renamed_path", {"path": folder, "base": base, "since_unix_ms": begun_ms})
        )
    found = await node.command("renamed_path", {"path": base, "since_unix_ms": shown_ms})
    if is_within(folder, base):
        folder = moved_path(folder, base, found["path"])
    return UploadFolder(folder, found["path"], found["mark"])


async def needed_folder(request: Request, folder: UploadFolder) -> str | None:
    """Return the stored path of `base`, if the upload depends on it. Raises RefusedError if a folder has gone."""
    base, grant, tree = folder.base, request.state.who.grant, node_of(request).tree
    if base and not grant.may_read(base):
        raise ForbiddenError(f"you no longer have access to the folder {base}. Nothing was stored")
    if folder.has_gone:
        raise ChangedError(_GONE.format(folder.path))
    if not base:
        return None
    with suppress(NotFoundError):
        return (await tree.stat(await tree.resolve(base))).path
    if base in grant.write:  # a user's own folder is shown as empty after an admin has deleted it
        return None
    raise ChangedError(_GONE.format(base))

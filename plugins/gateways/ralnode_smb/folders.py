"""Asks the node about a folder as its mount will, so that a mistake is reported before a unit has to fail."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from pathlib import Path

from ralnode.api import NotFoundError, OccupiedError, UnavailableError, UsageError
from ralnode.api.paths import check_path
from ralnode.api.tree_answers import PolicyAnswer, PolicyPreview
from ralnode.cliapi.node import NodeClient
from ralnode.text.policy_text import SETTINGS
from ralnode_command_mount import messages
from ralnode_command_mount.client.connection import NodeConnection, NodeRefusal


def check_folder(typed: str) -> str:
    """Return the pool's path for a folder that a user has typed, where `/` is the whole pool. Raise UsageError."""
    if typed == "/":
        return ""
    try:
        return check_path(typed.strip("/"))
    except ValueError as error:
        raise UsageError(f"{typed[:200]!r} cannot be a folder of the pool: {error}. Nothing was changed") from None


def plan_backup_folder(client: NodeClient, folder: str, quota_bytes: int, *, exists: bool) -> Callable[[], object]:
    """Return the call that makes a folder for Time Machine. Raise OccupiedError if it has files or trash to lose.

    The folder of an earlier such share is accepted, so that backups can go on through another machine.
    """
    params = {"path": folder, "settings": {SETTINGS["quota"]: quota_bytes, SETTINGS["keep"]: 0}, "create": True}
    is_used_otherwise = exists and not _is_backup_folder(client, folder)
    if is_used_otherwise or client.ask(PolicyPreview, "preview_set", params).version_count:
        raise OccupiedError(
            f"Time Machine needs a new folder, because it keeps no trash or earlier versions, and {folder or '/'!r} "
            f"{'exists' if is_used_otherwise else 'has trash'}. Nothing was changed"
        )
    return partial(client.command, "set", params)


def _is_backup_folder(client: NodeClient, folder: str) -> bool:
    if not folder:
        return False
    answer = client.ask(PolicyAnswer, "set", {"path": folder, "settings": {}})
    return answer.policy.keep_seconds == 0 and any(quota.folder == folder for quota in answer.quotas)


def look_up(client: NodeClient, folder: str) -> tuple[str, bool]:
    """Return the stored spelling of a folder, and whether it exists. Raise RalnodeError if it cannot be mounted."""
    try:
        client.post(messages.SOCKET_ROUTE, {}, {})
    except NotFoundError as error:
        raise UnavailableError(f"the node cannot serve a mount, so nothing was changed: {error}") from None
    socket = Path(f"{client.socket_path()}{messages.SOCKET_SUFFIX}")

    async def ask() -> tuple[str, bool]:
        node = NodeConnection(lambda: socket, messages.Hello(folder, is_read_only=True))
        link = await node.connect()
        try:
            return node.folder, not folder or (await node.ask(messages.Stat(""))).value is not None
        finally:
            link.transport.abort()

    try:
        return asyncio.run(ask())
    except NodeRefusal as error:
        raise UsageError(f"{error.strerror}. Nothing was changed") from None
    except OSError as error:
        raise UnavailableError(f"cannot reach the node's socket for mounts: {error}. Nothing was changed") from None

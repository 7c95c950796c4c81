"""Asks the node about a folder as its mount will, so that a mistake is reported before a unit has to fail."""

from __future__ import annotations

import asyncio
from pathlib import Path

from ralnode.api import NotFoundError, UnavailableError, UsageError
from ralnode.api.paths import check_path
from ralnode.cliapi.node import NodeClient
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


def look_up(client: NodeClient, folder: str) -> tuple[str, bool]:
    """Return the stored spelling of a folder, and whether it exists. Raise RalnodeError if it cannot be mounted."""
    try:
        version = client.post(messages.SOCKET_ROUTE, {}, {})["version"]
    except NotFoundError:
        version = None
    if version != messages.VERSION:
        raise UnavailableError("the node is of another release. Nothing was changed. Upgrade or restart it first")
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

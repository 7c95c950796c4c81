"""The mount plugin's part of a running node. It listens for mounts beside the control socket, with the same rights.

The socket is made when the first mount asks for it, so a node without mounts neither listens nor loads their code.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING

from starlette.requests import Request
from starlette.responses import JSONResponse
from starlette.routing import Route

from ralnode.internal.extension import NodeAccess, NodeExtension
from ralnode_command_mount.messages import SOCKET_ROUTE, SOCKET_SUFFIX, VERSION

if TYPE_CHECKING:
    from ralnode_command_mount.node.server import MountServer


class MountExtension(NodeExtension):
    """The extension that every node loads through the entry point group `ralnode.extensions`."""

    def __init__(self, node: NodeAccess) -> None:
        super().__init__(node)
        self._server: MountServer | None = None
        self._lock = asyncio.Lock()

    def routes(self) -> Iterable[Route]:
        return [Route(SOCKET_ROUTE, self._listen, methods=["POST"])]

    async def _listen(self, request: Request) -> JSONResponse:
        from ralnode_command_mount.node.server import MountServer  # noqa: PLC0415 - most nodes never need it

        async with self._lock:
            if self._server is None:
                server = MountServer(self.node, Path(request.scope["server"][0] + SOCKET_SUFFIX))
                await server.listen()
                self._server = server
        return JSONResponse({"version": VERSION})

    async def close(self) -> None:
        if self._server is not None:
            await self._server.close()
            self._server = None

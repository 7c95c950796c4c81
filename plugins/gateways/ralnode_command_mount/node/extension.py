"""The mount plugin's part of a running node. It listens for mounts beside the control socket, with the same rights.

The socket is made when the first mount asks for it, so a node without mounts neither listens nor loads their code.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final, override

from starlette.requests import Request
from starlette.responses import JSONResponse
from starlette.routing import Route

from ralnode.api import NodeCommand, Root, UnavailableError
from ralnode.api.problems import Problem
from ralnode.engine.cluster.features import LARGE_FACTS
from ralnode.internal.extension import NodeAccess, NodeExtension
from ralnode.internal.jobs import Job
from ralnode.util.folders import is_within
from ralnode_command_mount.control_messages import SOCKET_ROUTE, UnstoredAnswer
from ralnode_command_mount.node import restore_guard
from ralnode_command_mount.node.mount_processes import MountProcesses
from ralnode_command_mount.node.restore_guard import InUseAnswer, InUseParams
from ralnode_command_mount.node.unit_monitor import UnitMonitor
from ralnode_command_mount.node.unstored import UnstoredFiles
from ralnode_command_mount.node.write_marks import SMB_PULL, WriteMarks

if TYPE_CHECKING:
    from ralnode_command_mount.node.server import MountServer

_POLL_SECONDS: Final = 0.2


@dataclass(frozen=True, slots=True)
class UnstoredParams:
    """The parameters of the control command `unstored`."""

    dismiss: bool = False
    """Whether to take the listed files out of the status."""


async def unstored(node: NodeAccess, params: UnstoredParams) -> UnstoredAnswer:
    """List the files whose changes a mount of this node has accepted but not stored."""
    (files,) = (each.unstored for each in node.extensions if isinstance(each, MountExtension))
    answer = UnstoredAnswer(node.engine.me.name, tuple(files.listed()), params.dismiss)
    if params.dismiss:
        await files.dismiss()
    return answer


async def files_in_use(node: NodeAccess, params: InUseParams) -> InUseAnswer:
    """List the files at or below a path that stay open for writing in a mount of this node."""
    (extension,) = (each for each in node.extensions if isinstance(each, MountExtension))
    return InUseAnswer(tuple(await extension.find_in_use(params.path)))


async def allow_large_attributes(node: NodeAccess, _params: object) -> dict[str, object]:
    """Give every file more room for extended attributes and SMB streams."""
    await node.admin.require_feature(LARGE_FACTS, "more room for SMB streams")
    return {}


class MountExtension(NodeExtension):
    """The extension that every node loads through the entry point group `ralnode.extensions`."""

    commands = (
        NodeCommand("unstored", unstored, UnstoredParams, from_peer=True),
        NodeCommand("large_attributes", allow_large_attributes),
        NodeCommand(restore_guard.COMMAND, files_in_use, InUseParams, from_peer=True),
        SMB_PULL,
    )

    def __init__(self, node: NodeAccess) -> None:
        super().__init__(node)
        self.unstored = UnstoredFiles(node)
        self._processes = MountProcesses(node.storage)
        self._server: MountServer | None = None
        self._lock = asyncio.Lock()
        self.units = UnitMonitor()
        self._marks = WriteMarks(node, lambda: self._server.mount_numbers() if self._server else ())

    @override
    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.units.run(self.node))
            tasks.create_task(self._marks.run())

    @override
    async def start(self, sources: Sequence[Path], *, no_sources: bool) -> None:
        await self.unstored.load()
        await self._processes.load()

    @override
    def problems(self) -> Iterable[Problem]:
        return [*self.unstored.problems(), *self.units.problems]

    @override
    def jobs(self) -> Iterable[Job] | None:
        return self.units.jobs

    def serves_smb_users(self) -> bool:
        """Tell whether the mount of `ralnode smb enable` is connected, and does not hang."""
        return self._server is not None and self._server.serves_smb_users()

    @override
    async def open_contents(self) -> Iterable[Root]:
        if self._server is not None:
            return await self._server.open_files.wait_for_reports()
        if self._processes.running():
            raise UnavailableError("a mount has not connected since the node's start")
        return ()

    async def find_in_use(self, path: str) -> list[str]:
        """Return the files at or below a path that a mount has open for writing. Wait briefly for them to be closed,
        and for mounts that are connecting again.
        """
        deadline = time.monotonic() + restore_guard.REPORT_SECONDS
        while True:
            is_known = self._server.open_files.has_every_report() if self._server else not self._processes.running()
            found: set[str] = set()
            for connection in list(self._server.connections) if self._server else ():
                found.update(each for each in await connection.paths_in_use() if is_within(each, path))
            if (is_known and not found) or time.monotonic() >= deadline:
                return sorted(found)
            await asyncio.sleep(_POLL_SECONDS)

    @override
    async def check_restore(self, path: str) -> None:
        await restore_guard.refuse_if_in_use(self.node, path)

    @override
    def routes(self) -> Iterable[Route]:
        return [Route(SOCKET_ROUTE, self._listen, methods=["POST"])]

    async def _listen(self, request: Request) -> JSONResponse:
        from ralnode_command_mount.messages import SOCKET_SUFFIX, VERSION
        from ralnode_command_mount.node.server import MountServer

        async with self._lock:
            if self._server is None:
                path = Path(request.scope["server"][0] + SOCKET_SUFFIX)
                server = MountServer(self.node, path, self.unstored, self._processes, self._marks)
                await server.listen()
                self._server = server
        return JSONResponse({"version": VERSION})

    @override
    async def close(self) -> None:
        if self._server is not None:
            await self._server.close()
            self._server = None

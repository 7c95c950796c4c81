"""Refuses a restore while a program has any of its files open for writing, in a mount of any machine.

That program would go on writing beside the restored files. A database's log would then return next to an older database.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import Final, cast

from ralnode.api import NodeId, RalnodeError
from ralnode.api.past import FilesInUseError
from ralnode.control.access import ControlAccess
from ralnode.control.commands import registry
from ralnode.dag.cid import peer_id
from ralnode.internal.extension import NodeAccess
from ralnode.protocol.jsonable import from_jsonable
from ralnode.util.phrases import listed

COMMAND: Final = "files_in_use"
REPORT_SECONDS: Final = 5.0
"""The time for which a node waits for its mounts to report that the files are closed. They report every three seconds."""
_ANSWER_SECONDS: Final = REPORT_SECONDS + 3.0


@dataclass(frozen=True, slots=True)
class InUseParams:
    """The parameters of the control command `files_in_use`."""

    path: str


@dataclass(frozen=True, slots=True)
class InUseAnswer:
    """The files at or below the requested path that are open for writing in the mounts of one node."""

    paths: tuple[str, ...]


async def refuse_if_in_use(node: NodeAccess, path: str) -> None:
    """Raise FilesInUseError if an online machine has a file at or below a path open for writing."""
    machines = [node.engine.me.id, *node.engine.live_others()]
    answers = await asyncio.gather(*(_ask(node, machine, path) for machine in machines))
    names = {info.id: info.name for info in node.engine.nodes()}
    for machine, paths in zip(machines, answers, strict=True):
        if paths:
            raise FilesInUseError(
                f"a program on {names.get(machine, 'another machine')} has {listed(paths)} open for writing, and "
                "could spoil the restored files. Nothing was changed. Stop that program, or close its files over SMB"
            )


async def _ask(node: NodeAccess, machine: NodeId, path: str) -> tuple[str, ...]:
    """Return no paths for a machine that does not answer, since a restore must work while one is down."""
    try:
        async with asyncio.timeout(_ANSWER_SECONDS):
            answer = await registry.dispatch(cast("ControlAccess", node), COMMAND, {"path": path}, peer_id(machine))
        return from_jsonable(InUseAnswer, answer).paths
    except RalnodeError, OSError:
        return ()

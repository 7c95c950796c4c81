"""The folder `.snapshots` at the top of a mount, which has one read-only folder for each earlier state.

Their names have the form that Samba's shadow_copy2 expects, in UTC. Only some times are listed, but any time may be named.
`.snapshots` itself is not listed, so that `find`, `rsync` and backups stay out of it.
"""

from __future__ import annotations

import stat
from datetime import UTC, datetime
from typing import Final

from ralnode.util.wall_clock import wall_ms
from ralnode_command_mount import messages
from ralnode_command_mount.client.connection import NodeConnection
from ralnode_command_mount.messages import Attributes, MountEntry

NAME: Final = ".snapshots"
LIST_ENTRY: Final = MountEntry(NAME, Attributes(stat.S_IFDIR | 0o555, 0))
_FORMAT: Final = "@GMT-%Y.%m.%d-%H.%M.%S"


def time_of(name: str) -> int | None:
    """Return the time in a snapshot's name, in milliseconds. Return None for another name, or a time that has not passed."""
    try:
        time_ms = int(datetime.strptime(name, _FORMAT).replace(tzinfo=UTC).timestamp()) * 1000
    except ValueError:
        return None
    return time_ms if 0 < time_ms <= wall_ms() and entry_at(time_ms).name == name else None


def entry_at(time_ms: int) -> MountEntry:
    """Return the entry of the snapshot of a time."""
    name = datetime.fromtimestamp(time_ms // 1000, UTC).strftime(_FORMAT)
    return MountEntry(name, Attributes(stat.S_IFDIR | 0o555, time_ms * 1_000_000), ctime_ns=time_ms * 1_000_000)


async def list_entries(node: NodeConnection) -> list[MountEntry]:
    """Return the entries of the snapshots that are listed."""
    times = (await node.ask(messages.SnapshotTimes())).value
    return [entry_at(time_ms) for time_ms in times if 0 < time_ms <= wall_ms()]

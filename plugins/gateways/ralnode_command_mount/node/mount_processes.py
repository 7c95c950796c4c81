"""Remembers the processes of a node's mounts, because a frozen mount does not reconnect after a restart of the node.

The list is a state document of the store. It is bounded by dropping the ended processes at each start and connection.
It is saved with the boot id, because after a reboot the same PIDs belong to other processes.
A mount outside the node's PID namespace cannot be remembered.
"""

from __future__ import annotations

import json
import os
import socket
import struct
from contextlib import suppress
from pathlib import Path
from typing import Final

from ralnode.api import RalnodeError, Storage
from ralnode.core.config import host

_STATE_KEY: Final = b"processes of mounts"
_BOOT_KEY: Final = _STATE_KEY + b"/boot"
_UCRED: Final = struct.Struct("iII")
"""The layout of SO_PEERCRED: process, user and group ID; see unix(7)."""
_START_TIME_FIELD: Final = 19
"""The position of the start time after the command's name in /proc/PID/stat."""


def peer_pid(connection: socket.socket) -> int:
    """Return the ID of the process that has connected, or 0 if it is unknown."""
    try:
        credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED.size)
    except OSError:
        return 0
    return int(_UCRED.unpack(credentials)[0])


class MountProcesses:
    """The processes that have connected as mounts, in this run of the node or an earlier one."""

    def __init__(self, storage: Storage) -> None:
        self._storage = storage
        self._identities: dict[int, str] = {}
        self._saved: dict[int, str] = {}
        self._boot_id = host.boot_id().encode()
        self._saved_boot_id = b""

    async def load(self) -> None:
        """Read the list that the previous run has saved, and drop it if the machine is known to have rebooted since."""
        documents = await self._storage.load_state(_STATE_KEY)
        with suppress(KeyError, ValueError, TypeError):
            self._saved = {int(pid): str(identity) for pid, identity in json.loads(documents[_STATE_KEY])}
        self._saved_boot_id = documents.get(_BOOT_KEY, b"")
        has_rebooted = bool(self._saved_boot_id and self._boot_id) and self._saved_boot_id != self._boot_id
        if not has_rebooted:
            self._identities.update(self._saved)
        await self._save()

    async def remember(self, pid: int) -> None:
        identity = _identity_of(pid) if pid else ""
        if identity:
            self._identities[pid] = identity
            await self._save()

    def running(self) -> set[int]:
        """Return the IDs of the processes that are not known to have ended."""
        found = set()
        for pid, earlier in self._identities.items():
            present = _identity_of(pid)
            if present and (present.startswith(earlier) or earlier.startswith(present)):
                found.add(pid)
        return found

    async def _save(self) -> None:
        identities = {pid: self._identities[pid] for pid in self.running()}
        self._identities = dict(identities)
        lacks_boot_id = bool(identities) and self._saved_boot_id != self._boot_id
        if identities == self._saved and not lacks_boot_id:
            return
        with suppress(RalnodeError):  # a node with a full or failed disk must still serve its mounts
            listed = json.dumps(list(identities.items())).encode()
            await self._storage.save_state({_STATE_KEY: listed, _BOOT_KEY: self._boot_id})
            self._saved = identities
            self._saved_boot_id = self._boot_id


def _identity_of(pid: int) -> str:
    """Return a text that tells a process from a later one with its ID, or an empty text if it has ended.

    The text has the session, and then the start time unless the service's sandbox hides that.
    """
    try:
        identity = f"{os.getsid(pid)};"
    except ProcessLookupError:
        return ""
    except PermissionError:
        identity = "hidden;"
    with suppress(OSError, IndexError):
        fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
        identity += f"{int(fields[_START_TIME_FIELD])};"
    return identity

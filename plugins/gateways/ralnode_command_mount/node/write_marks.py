"""Records which files a mount for SMB is writing, so that a crash or a takeover cannot spoil one unnoticed.

A mount keeps accepted bytes in memory for a while. If it vanishes, some SMB clients reopen their files and write on as
if those bytes had been stored. So the mount *marks* a stored file before it changes it (client/write_guard.py), and
removes the mark once the file is closed and stored. The mount that gets the clients refuses a file with a leftover mark.

Each mark is a pool setting, so it outlasts the machine. Its node deletes it ten minutes after its mount has vanished.
A mount that lives on keeps the mark of a file for as long if the client's session ends without closing it.
"""

from __future__ import annotations

import asyncio
import errno
import hashlib
import re
import time
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, NamedTuple, cast

from ralnode.access.smb_passwords import KEYS_OWNER
from ralnode.api import NodeCommand, NodeId, RalnodeError, UnavailableError
from ralnode.control.access import ControlAccess
from ralnode.control.commands import registry
from ralnode.control.commands.lookup import find_node
from ralnode.dag.cid import peer_id
from ralnode.internal.extension import NodeAccess
from ralnode.internal.pool_drive import ADDRESS_OWNER, REFUSAL_SECONDS
from ralnode.namespace.model.rows import folders_above
from ralnode.util.ticks import next_tick

OWNER: Final = "smb-writes"
_EXPIRY_POLL_SECONDS: Final = 15.0
_DELIVERY_SECONDS: Final = 10.0
"""The longest wait for another SMB server to fetch a mark. By then, a server that has died counts as offline."""
_RESPITE_SECONDS: Final = 60.0
"""The time for which a server that has missed that limit is not waited for. It must not stop the writes here."""
_KEY: Final = re.compile(r"(?P<node>[0-9a-f]{64})\.(?P<mount>[0-9a-f]{1,16})\.(?P<path>[0-9a-f]{32})")
_FOLDERS_MAX: Final = 100
"""The most folders above a file that its mark names. More would not fit a pool setting."""
_FOR_USERS: Final = "users"
_FOR_ACCOUNT: Final = "account"


class Writer(NamedTuple):
    """A mount for SMB on this node."""

    mount: int
    """The random number that its process has chosen."""
    serves_users: bool
    """Whether it serves the shares of `smb enable`, whose clients can move to another machine."""


class _Mark(NamedTuple):
    key: str
    node: NodeId
    writer: Writer
    path_digest: str
    folder_digests: Collection[str]
    """The short digests of the folders above the file."""


@dataclass(frozen=True, slots=True)
class PullParams:
    """The parameters of the control command `smb_pull`."""

    node: str
    """The peer id of the node that has made a mark."""


class WriteMarks:
    """One node's use of the pool's marks. `connected_mounts` returns the numbers of the mounts that are connected to it."""

    def __init__(self, node: NodeAccess, connected_mounts: Callable[[], Collection[int]]) -> None:
        self._node = node
        self._connected_mounts = connected_mounts
        self._missed_since: dict[str, float] = {}
        """The monotonic time at which the mount of a mark was first missed, by the mark's key."""
        self._expired: set[str] = set()
        self._stalled_at: dict[NodeId, float] = {}
        """The monotonic time at which each SMB server last failed to fetch a mark in time."""

    async def add(self, writer: Writer, path: str, *, is_emptied: bool) -> None:
        """Mark a file, and wait for the other SMB servers to learn of it. Emptying a file ends its other marks."""
        others = [mark.key for mark in await self._marks_of(path)] if is_emptied else []
        kind = _FOR_USERS if writer.serves_users else _FOR_ACCOUNT
        value = " ".join([kind, *map(_short_digest, folders_above(path)[:_FOLDERS_MAX])])
        await self._node.api.change_pool_settings(OWNER, {**dict.fromkeys(others), self._key(writer, path): value})
        if writer.serves_users:
            servers = await self._node.api.pool_settings(KEYS_OWNER)
            peers = [peer for peer in self._node.engine.live_others() if peer.hex() in servers]
            await asyncio.gather(*map(self._deliver, peers))

    async def remove(self, writer: Writer, path: str) -> None:
        await self._node.api.change_pool_settings(OWNER, {self._key(writer, path): None})

    async def note_replaced(self, writer: Writer, path: str) -> None:
        """End the other mounts' marks of a path at which this mount has put a new file."""
        others = [mark.key for mark in await self._marks_of(path) if mark.key != self._key(writer, path)]
        if others:
            await self._node.api.change_pool_settings(OWNER, dict.fromkeys(others))

    async def is_interrupted(self, writer: Writer, path: str) -> bool:
        """Tell whether a client of this mount may have written bytes to a file through another mount, which are not stored."""
        return await self._has_interruption(writer, await self._marks_of(path))

    async def check_rename(self, writer: Writer, path: str) -> None:
        """Raise EBUSY for an interrupted file or a folder above one. Under a new name, the file would have no mark."""
        digest, short_digest = _digest(path), _short_digest(path)
        marks = [
            mark
            for mark in await self._all_marks()
            if mark.path_digest == digest or short_digest in mark.folder_digests
        ]
        if await self._has_interruption(writer, marks):
            raise OSError(errno.EBUSY, "another mount for SMB has accepted writes here that are not stored")

    async def _has_interruption(self, writer: Writer, marks: Iterable[_Mark]) -> bool:
        """Tell whether any of these marks stands for bytes that this mount's clients may have lost."""
        for mark in marks:
            if mark.key in self._expired:
                continue
            if mark.node == self._node.identity.id:
                if self._has_vanished(mark):
                    return True
            elif writer.serves_users and mark.writer.serves_users:
                has_address = "name" in await self._node.api.pool_settings(ADDRESS_OWNER)
                if has_address or self._has_vanished(mark):  # the address can also leave a machine that is online
                    return True
        return False

    async def run(self) -> None:
        """Let the marks of vanished mounts expire, until cancelled."""
        unmarked_at_count = None
        while True:
            await next_tick(_EXPIRY_POLL_SECONDS)
            change_count = self._node.namespace_db.change_count
            if change_count == unmarked_at_count:
                continue
            with suppress(RalnodeError):  # the next round tries again
                await self.expire(time.monotonic())
                unmarked_at_count = None if await self._all_marks() else change_count

    async def expire(self, now_seconds: float) -> None:
        """End the marks whose mounts have been missing for `REFUSAL_SECONDS`.

        The marks of a member that is offline stay in the pool, because its own clients may come back with it.
        """
        missed = [mark for mark in await self._all_marks() if self._has_vanished(mark)]
        self._missed_since = {mark.key: self._missed_since.get(mark.key, now_seconds) for mark in missed}
        self._expired = {key for key, since in self._missed_since.items() if now_seconds - since >= REFUSAL_SECONDS}
        other_members = {info.id for info in self._node.engine.nodes()} - {self._node.identity.id}
        ended = [mark.key for mark in missed if mark.key in self._expired and mark.node not in other_members]
        if ended:
            await self._node.api.change_pool_settings(OWNER, dict.fromkeys(ended))

    def _has_vanished(self, mark: _Mark) -> bool:
        if mark.node == self._node.identity.id:
            return mark.writer.mount not in self._connected_mounts()
        return mark.node not in self._node.engine.live()

    async def _deliver(self, peer: NodeId) -> None:
        """Have a peer fetch this node's changes. If that fails, it gets them with the usual exchange."""
        if time.monotonic() - self._stalled_at.get(peer, float("-inf")) < _RESPITE_SECONDS:
            return
        params = {"node": peer_id(self._node.identity.id)}
        try:
            async with asyncio.timeout(_DELIVERY_SECONDS):
                await registry.dispatch(cast("ControlAccess", self._node), SMB_PULL.name, params, peer_id(peer))
        except TimeoutError:
            self._stalled_at[peer] = time.monotonic()
        except RalnodeError, OSError:
            pass  # it has just gone offline

    async def _all_marks(self) -> list[_Mark]:
        marks = []
        for key, value in (await self._node.api.pool_settings(OWNER)).items():
            if found := _KEY.fullmatch(key):
                kind, *folder_digests = value.split(" ")
                writer = Writer(int(found["mount"], 16), serves_users=kind == _FOR_USERS)
                marks.append(_Mark(key, bytes.fromhex(found["node"]), writer, found["path"], folder_digests))
        return marks

    async def _marks_of(self, path: str) -> list[_Mark]:
        digest = _digest(path)
        return [mark for mark in await self._all_marks() if mark.path_digest == digest]

    def _key(self, writer: Writer, path: str) -> str:
        return f"{self._node.identity.id.hex()}.{writer.mount:x}.{_digest(path)}"


def _digest(path: str) -> str:
    return hashlib.sha256(path.encode()).hexdigest()[:32]


def _short_digest(folder: str) -> str:
    return _digest(folder)[:16]


async def pull_changes(node: NodeAccess, params: PullParams) -> dict[str, object]:
    """Fetch the changes of a peer at once, because a write over SMB waits there until this node has its mark."""
    peer = find_node(node.engine.nodes(), params.node)
    try:
        async with asyncio.timeout(_DELIVERY_SECONDS):
            await node.catch_up.pull_while_live(peer.id)
    except TimeoutError:
        raise UnavailableError(f"cannot fetch the changes of {peer.name}") from None
    return {}


SMB_PULL: Final = NodeCommand("smb_pull", pull_changes, PullParams, from_peer=True)

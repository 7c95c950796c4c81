"""The two handlers for link(2), of which `--hard-links` selects one. The pool cannot keep two names of one file together,
so a mount either refuses a link, or makes a copy that shares its blocks.
"""

from __future__ import annotations

import asyncio
import errno
import logging
from dataclasses import dataclass
from typing import Final

from ralnode_command_mount import messages
from ralnode_command_mount.client.inodes import Inode, refusal
from ralnode_command_mount.client.names import NameHandlers
from ralnode_command_mount.client.shared_numbers import SharingInodes
from ralnode_command_mount.fuse.abi import Request
from ralnode_command_mount.messages import Written

_RELEASE_PAUSES_SECONDS: Final = (0.001, 0.004, 0.015, 0.03, 0.05, 0.1, 0.3)
"""The pauses for which a link waits for its source's writers. The kernel may report a `close` after a later link."""
log = logging.getLogger("ralnode.mount")


@dataclass(slots=True)
class RefusingLinkHandler:
    """Refuses every link."""

    owes_advice: bool
    """Whether the next refusal logs the option."""

    def link(self, _request: Request, _source_id: int, _name: bytes) -> None:
        if self.owes_advice:
            self.owes_advice = False
            log.warning(
                "a hard link was refused. If a program needs links, mount with --hard-links copy. "
                "Each link is then a copy, so an edit reaches only one name"
            )
        raise OSError(errno.EPERM, "this mount refuses hard links")


@dataclass(frozen=True, slots=True)
class CopyingLinkHandler:
    """Makes a copy for each link. The kernel has checked permissions, and locks the source and the new name's folder."""

    names: NameHandlers
    inodes: SharingInodes

    async def link(self, request: Request, source_id: int, name: bytes) -> bytes:
        """Copy a stored file. After ESTALE, the kernel looks the source up and tries again, unseen by the program."""
        source = self.inodes[source_id]
        parent, named = await self.names.new_entry(request, name, source.entry.attributes)
        await _wait_for_release(source)
        async with source.editable().lock:
            _check_source(source)
            entry = source.entry
            async with self.inodes.paths.shared(source, (parent, named.name)):
                link = messages.Link(source.path(), parent.path(named.name), entry.root, entry.attributes)
                answer = await self.names.node.ask(link)
            written = Written.from_wire(answer.value)
            copy = self.names.add_new(parent, entry._replace(name=named.name, ctime_ns=written.entry.ctime_ns))
            copy.edits = None  # its content is not fresh, so a quick deletion must not take it for a journal
            self.inodes.share_number(source, copy)
        return self.names.presentation.entry_out(copy)


async def _wait_for_release(source: Inode) -> None:
    for seconds in _RELEASE_PAUSES_SECONDS:
        if not source.editable().writer_count:
            return
        await asyncio.sleep(seconds)


def _check_source(source: Inode) -> None:
    """Raise OSError unless a copy would have all that programs have written to a file, or can still write to it."""
    edits = source.editable()
    edits.check()
    if source.is_in_snapshots:
        raise OSError(errno.EXDEV, "a file in a snapshot cannot be linked")
    if edits.writer_count:
        raise OSError(errno.EPERM, "a file that is open for writing cannot be linked")
    if edits.content is not None:
        raise OSError(errno.EPERM, "a file with unstored changes cannot be linked")
    if not source.is_current:
        raise refusal(errno.ESTALE)

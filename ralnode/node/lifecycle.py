"""Runs a node once: checks its configuration, opens it, waits for a reason to stop, and closes it.

node/assembly.py does the opening and registers the closing steps. This module decides when both happen, and reports
each phase to systemd.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Mapping
from contextlib import AsyncExitStack
from typing import TYPE_CHECKING

from ralnode.core.plugins.construction import check_certificate, check_options
from ralnode.core.plugins.roles import MISSING_ROLE_EFFECT
from ralnode.core.plugins.selection import check_tables, choose
from ralnode.core.process.sd_notify import Notifier
from ralnode.node.assembly import OnOpen, open_node

if TYPE_CHECKING:
    from ralnode.node.node import Node


class Lifecycle:
    """The start and stop of one node. Stop requests are valid on the event loop at any time, also during the start."""

    def __init__(self, environ: Mapping[str, str], log: logging.Logger) -> None:
        self.stopping = asyncio.Event()
        """The event that the first stop request or failure sets."""
        self.reopens = False
        """Whether the node stops only so that the process can open a new `Node` at once."""
        self.can_reopen = False
        """Whether the program that runs this node acts on `reopens`."""
        self.notifier = Notifier(environ)
        self._log = log
        self._failure: BaseException | None = None

    async def run(self, node: Node, on_open: OnOpen | None) -> None:
        """Run the node until it has stopped cleanly. Raise RalnodeError if it cannot start or an essential part fails."""
        for refused in node.plugins.refused:
            self._log.warning("plugin %s (%s) was refused: %s", refused.name, refused.origin, refused.reason)
        if not node.plugins.plugins and not node.plugins.missing:
            self._warn_of_no_plugins()
            return
        node.chosen = choose(node.plugins, node.config)
        check_options(node.plugins, node.config)
        check_certificate(node.config)
        for warning in (*node.config.warnings, *check_tables(node.plugins, node.config, may_lack_planner=True)):
            self._log.warning("%s", warning)
        async with AsyncExitStack() as stack:
            await self._open_unless_stopped(open_node(node, stack, on_open))
            if not self.stopping.is_set():
                self.notifier.ready()
            await self.stopping.wait()
            if not self.reopens:
                self.notifier.stopping()
        if self._failure is not None:
            raise self._failure

    def request_stop(self) -> None:
        """Request a clean shutdown. Repeated calls do no harm, and a pending reopening is cancelled."""
        self.reopens = False
        self.stopping.set()

    def request_reopening(self) -> None:
        """Stop the node and have the process open a new one, unless the node is already stopping."""
        self.reopens |= not self.stopping.is_set()
        self.stopping.set()

    def fail(self, error: BaseException) -> None:
        """Stop the node because of `error`. `run` raises only the first error, since later ones are its consequences."""
        if self._failure is None:
            self._failure = error
            self._log.debug("where it failed", exc_info=error)
        self.stopping.set()

    async def _open_unless_stopped(self, opening: Awaitable[None]) -> None:
        """Await `opening`, but cancel it if a stop is requested meanwhile. The caller closes the parts that are open."""
        task, stopped = asyncio.ensure_future(opening), asyncio.ensure_future(self.stopping.wait())
        extending = asyncio.ensure_future(self.notifier.extend_start_timeout())
        try:
            await asyncio.wait([task, stopped], return_when=asyncio.FIRST_COMPLETED)
        finally:
            stopped.cancel()
            extending.cancel()
            if not task.done():
                task.cancel()
                await asyncio.wait([task])
        if not task.cancelled():
            task.result()

    def _warn_of_no_plugins(self) -> None:
        self.notifier.ready()
        self._log.warning("no plugins were loaded, so this node cannot work:")
        for role, effect in MISSING_ROLE_EFFECT.items():
            self._log.warning("without a %s %s", role, effect)
        self._log.warning("stopping; nothing was changed. See `ralnode plugins` for what was refused and why")
        self.notifier.stopping()

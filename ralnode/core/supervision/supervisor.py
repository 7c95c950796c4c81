"""Provides the building blocks for starting, running and stopping one service of a node.

A failure of an essential service ends the node (`run_essential`). An optional service is restarted with growing delays
(`SupervisedService`). At shutdown, a step that hangs or fails is logged and skipped (`bounded`).
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Protocol

from ralnode.api import LocalError, RalnodeError
from ralnode.core.limits import RESTART_DELAYS_SECONDS, STEADY_SECONDS
from ralnode.core.supervision.deferred_restart import DeferredRestartError


class Service(Protocol):
    """The methods that supervision needs of a started service."""

    async def wait(self) -> None:
        """Wait until the service fails, and raise its error. This never returns normally."""
        ...

    async def stop(self) -> None: ...


@dataclass(slots=True)
class ServiceState:
    """The state of one optional service, for the status and /metrics."""

    name: str
    is_running: bool = True
    restart_count: int = 0
    reason: str = ""
    """The reason for the current or the most recent outage."""


async def guarded_start(name: str, start: Awaitable[None]) -> None:
    """Await a service's start. Turn any exception that is not a RalnodeError into a LocalError that names the
    service.
    """
    try:
        await start
    except RalnodeError:
        raise
    except Exception as error:
        raise LocalError(f"cannot start {name}: {type(error).__name__}: {error}. Nothing was changed") from error


async def run_essential(name: str, work: Awaitable[None]) -> None:
    """Await a task that must never end. Pass on its RalnodeError, or raise a LocalError that names it if it ends
    otherwise.
    """
    try:
        await work
    except RalnodeError:
        raise
    except Exception as error:
        raise LocalError(f"{name} failed: {type(error).__name__}: {error}") from error
    raise LocalError(f"{name} stopped by itself")


@dataclass(eq=False)
class SupervisedService:
    """The supervisor of one optional service. It calls `start` whenever `state` says that the service is not
    running.
    """

    service: Service
    start: Callable[[], Awaitable[None]]
    state: ServiceState
    log: logging.Logger
    delays_seconds: Sequence[float] = RESTART_DELAYS_SECONDS
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep

    def __post_init__(self) -> None:
        self._failures = 0

    async def run(self) -> None:
        """Restart the service after every failure, until cancelled. Cancellation ends the supervision, but not the
        service.
        """
        loop, reported = asyncio.get_running_loop(), ""
        while True:
            began = loop.time()
            try:
                if not self.state.is_running:
                    await self.start()
                    self.state.is_running = True
                await self.service.wait()
                self.state.reason = "it stopped by itself"
            except DeferredRestartError as error:
                self.state.reason = reported = str(error)
                self.log.warning("%s is down: %s", self.state.name, reported)
                await self._take_down()
                await error.wait_until_due()
                continue
            except Exception as error:  # a plugin may raise anything; the node does not depend on it
                self.state.reason = str(error) or type(error).__name__
                self.log.debug("service %s failed", self.state.name, exc_info=True)
            if loop.time() - began > STEADY_SECONDS:
                self._failures, reported = 0, ""
            if self.state.reason != reported:  # once, not every few seconds
                reported = self.state.reason
                self.log.warning("%s is down: %s; it is started again and again", self.state.name, reported.rstrip("."))
            await self._back_off()

    async def _back_off(self) -> None:
        """Take the service down, and wait for the next restart delay."""
        delay = self.delays_seconds[min(self._failures, len(self.delays_seconds) - 1)]
        self._failures += 1
        await self._take_down()
        await self.sleep(delay)

    async def _take_down(self) -> None:
        """Mark the service as down, and stop what is left of it."""
        self.state.is_running = False
        self.state.restart_count += 1
        with suppress(Exception):
            await self.service.stop()


async def bounded(name: str, step: Callable[[], Awaitable[object]], seconds: float, log: logging.Logger) -> None:
    """Run one closing step for at most `seconds`. Log a timeout or a failure instead of raising it."""
    task = asyncio.ensure_future(step())
    try:
        await asyncio.wait([task], timeout=seconds)
    finally:
        if not task.done():
            log.error("%s did not stop within %.1f s; continuing without it", name, seconds)
            task.cancel()
    if task.done() and not task.cancelled() and (error := task.exception()) is not None:
        log.error("%s failed while stopping: %s: %s", name, type(error).__name__, error)

"""Runs services: an essential one that fails ends the node, an optional one is started again with growing delays; and stops them
within a stated time: one that hangs or fails is named and passed over."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Protocol

from ralnode.api import LocalError, RalnodeError
from ralnode.core.limits import RESTART_DELAYS_SECONDS, STEADY_SECONDS


class Service(Protocol):
    async def wait(self) -> None:
        """Never returns; raises when the service fails."""
        ...

    async def stop(self) -> None: ...


@dataclass(slots=True)
class ServiceState:
    """For the status and /metrics."""

    name: str
    is_running: bool = True
    restart_count: int = 0
    reason: str = ""
    """Why it is down, or was last."""


async def guarded_start(name: str, start: Awaitable[None]) -> None:
    """Raises a RalnodeError that names the service, whatever the plugin raised."""
    try:
        await start
    except RalnodeError:
        raise
    except Exception as error:
        raise LocalError(f"cannot start {name}: {type(error).__name__}: {error}. Nothing was changed") from error


async def run_essential(name: str, work: Awaitable[None]) -> None:
    """Raises a RalnodeError that names the service, also when it ends without one: it has no business ending."""
    try:
        await work
    except RalnodeError:
        raise
    except Exception as error:
        raise LocalError(f"{name} failed: {type(error).__name__}: {error}") from error
    raise LocalError(f"{name} stopped by itself")


class SupervisedService:
    """One optional service, already started or not. `start` is called for every restart."""

    def __init__(
        self,
        service: Service,
        start: Callable[[], Awaitable[None]],
        state: ServiceState,
        log: logging.Logger,
        delays_seconds: Sequence[float] = RESTART_DELAYS_SECONDS,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        self._service = service
        self._start = start
        self._state = state
        self._log = log
        self._delays_seconds = delays_seconds
        self._sleep = sleep
        self._failures = 0

    async def run(self) -> None:
        """Never returns, whatever the service does. Cancellation stops nothing but this watching."""
        loop, reported = asyncio.get_running_loop(), ""
        while True:
            began = loop.time()
            try:
                if not self._state.is_running:
                    await self._start()
                    self._state.is_running = True
                await self._service.wait()
                self._state.reason = "it stopped by itself"
            except Exception as error:  # a plugin may raise anything; the node does not depend on it
                self._state.reason = str(error) or type(error).__name__
                self._log.debug("service %s failed", self._state.name, exc_info=True)
            if loop.time() - began > STEADY_SECONDS:
                self._failures, reported = 0, ""
            if self._state.reason != reported:  # once, not every few seconds
                reported = self._state.reason
                self._log.warning(
                    "%s is down: %s; it is started again and again", self._state.name, reported.rstrip(".")
                )
            await self._back_off()

    async def _back_off(self) -> None:
        delay = self._delays_seconds[min(self._failures, len(self._delays_seconds) - 1)]
        self._failures += 1
        self._state.is_running = False
        self._state.restart_count += 1
        with suppress(Exception):
            await self._service.stop()
        await self._sleep(delay)


async def bounded(name: str, step: Callable[[], Awaitable[object]], seconds: float, log: logging.Logger) -> None:
    """Runs one closing step. Never raises but for our own cancellation."""
    task = asyncio.ensure_future(step())
    try:
        await asyncio.wait([task], timeout=seconds)
    finally:
        if not task.done():
            log.error("%s did not stop within %.1f s; continuing without it", name, seconds)
            task.cancel()
    if task.done() and not task.cancelled() and (error := task.exception()) is not None:
        log.error("%s failed while stopping: %s: %s", name, type(error).__name__, error)

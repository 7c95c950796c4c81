"""Wraps a plugin of the role `service`, so that nothing it raises can end the node.

`BackgroundService` turns each failure into a RalnodeError, after which services.py restarts the service. Other callers
of plugin code use `plugin_errors` for the same purpose.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from ralnode.api import PluginError, RalnodeError, Service


class BackgroundService:
    """A plugin's background service. It is built anew for every start, so that a restart inherits no broken state."""

    def __init__(self, build: Callable[[], Service]) -> None:
        self.current: Service | None = None
        self.tried = asyncio.Event()
        """The event that is set once the first start has succeeded or failed."""
        self._build = build

    async def start(self) -> None:
        try:
            with plugin_errors():
                self.current = self._build()
                await self.current.start()
        finally:
            self.tried.set()

    async def wait(self) -> None:
        assert self.current is not None
        with plugin_errors():
            await self.current.wait()

    async def stop(self) -> None:
        service, self.current = self.current, None
        if service is not None:
            with plugin_errors():
                await service.stop()

    def warning(self) -> str:
        """Return the service's own warning for the status, if any. Raise RalnodeError if the plugin fails to
        give it.
        """
        with plugin_errors():
            return str(self.current.warning() or "") if self.current else ""


@contextmanager
def plugin_errors(prefix: str = "") -> Iterator[None]:
    """Turn any exception from plugin code into a RalnodeError, including `sys.exit` and the cancellation of another
    task.

    A cancellation of the current task passes through. `prefix` begins the error's message.
    """
    try:
        yield
    except RalnodeError:
        raise
    except asyncio.CancelledError as error:
        task = asyncio.current_task()
        if task is None or task.cancelling():
            raise
        raise PluginError(f"{prefix}a task that it waited for was cancelled") from error
    except (Exception, SystemExit) as error:
        raise PluginError(f"{prefix}{type(error).__name__}: {error}") from error

"""Starts, supervises and stops the optional services of a node: discovery, gateways, pages and background services.

node/assembly.py starts them once the engine runs. A service that fails later is restarted by supervisor.py, and the
node keeps running.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

from ralnode.api import Discovery, Gateway, Hint, Metric, RalnodeError, Service, Ui, UnavailableError
from ralnode.api.problems import Problem
from ralnode.api.roles.service import MetricService, ProblemService
from ralnode.core.limits import SERVICES_START_SECONDS, SERVICES_STOP_SECONDS
from ralnode.core.loop.tasks import Tasks
from ralnode.core.plugins.construction import Named
from ralnode.core.supervision.background import BackgroundService, plugin_errors
from ralnode.core.supervision.supervisor import ServiceState, SupervisedService, bounded, guarded_start


@dataclass(eq=False)
class OptionalServices:
    """The optional services of one node. `states` has one entry for each, for the status and /metrics."""

    discoveries: Sequence[Named[Discovery]]
    gateways: Sequence[Named[Gateway]]
    pages: Sequence[Named[Ui]]
    background: Sequence[Named[BackgroundService]]
    tasks: Tasks
    log: logging.Logger

    def __post_init__(self) -> None:
        self.states: list[ServiceState] = []
        self._listeners = [*self.gateways, *self.pages]

    async def start(self, report: Callable[[Hint], None], transport_port: int) -> None:
        """Start all services, and wait briefly for the first start of each background service. Discovery passes its
        hints to `report`.

        If a gateway or page cannot start, for example because its port is taken, raise RalnodeError, since the owner
        must know. A failure of discovery is only retried, because a machine without multicast must still start.
        """
        for found in self.discoveries:
            self._supervise(found, partial(found.service.start, report, transport_port), started=False)
        for each in self._listeners:
            await guarded_start(f"the {each.name}", each.service.start())
            self._supervise(each, each.service.start, started=True)
        for worker in self.background:
            self._supervise(worker, worker.service.start, started=False)
        with suppress(TimeoutError):
            async with asyncio.timeout(SERVICES_START_SECONDS):
                for worker in self.background:
                    await worker.service.tried.wait()

    def running(self, provider: str) -> Service:
        """Return the background service of that provider. Raise UnavailableError while it is off or down."""
        name = f"service {provider}"
        found = next((each.service for each in self.background if each.name == name), None)
        if found is None:
            raise UnavailableError(f'the {name} is off: add "{provider}" to [use] service and restart the node')
        if self._outage(name) or found.current is None:
            raise UnavailableError(self._outage(name) or f"the {name} is not running")
        return found.current

    def warning(self) -> str:
        """Describe every gateway and page that is down, and every background service that is down or has a warning.

        Discovery is left out, because it only gives hints and may be impossible on this machine.
        """
        lines = [self._outage(each.name) for each in self._listeners]
        for each in self.background:
            try:
                lines.append(self._outage(each.name) or each.service.warning())
            except RalnodeError as error:
                lines.append(f"the {each.name} cannot report its state: {error}")
        return "; ".join(filter(None, lines))

    def problems(self) -> Iterator[Problem]:
        """Yield the problems of the running services that report any."""
        return self._collect(ProblemService, "problems", Problem)

    def metrics(self) -> Iterator[Metric]:
        """Yield the samples of the running services that have any."""
        return self._collect(MetricService, "metrics", Metric)

    def _collect(self, protocol: type, method: str, kind: type) -> Iterator[Any]:
        """Yield the results of an optional method of each running background service.

        Skip failures and items that are not of type `kind`, since an older plugin may use the method's name for
        something else.
        """
        for each in self.background:
            if isinstance(service := each.service.current, protocol) and not self._outage(each.name):
                try:
                    with plugin_errors():
                        found = [item for item in getattr(service, method)() if isinstance(item, kind)]
                except RalnodeError as error:
                    self.log.debug("the %s cannot report its %s: %s", each.name, method, error)
                else:
                    yield from found

    def _outage(self, name: str) -> str:
        """Describe why the named service is down, or return an empty string if it is not."""
        down = (each for each in self.states if each.name == name and not each.is_running)
        return next((f"the {name} is down: {each.reason or 'it is still starting'}" for each in down), "")

    async def stop(self) -> None:
        """Stop all services. Supervision ends first, or it would restart the services as they stop."""
        await bounded("the supervision", self.tasks.close, SERVICES_STOP_SECONDS / 2, self.log)
        services: list[Named[Any]] = [*self.discoveries, *self._listeners, *self.background]
        await asyncio.gather(
            *(bounded(f"the {e.name}", e.service.stop, SERVICES_STOP_SECONDS / 2, self.log) for e in services)
        )

    def _supervise(self, found: Named[Any], start: Callable[[], Awaitable[None]], *, started: bool) -> None:
        state = ServiceState(found.name, is_running=started)
        self.states.append(state)
        self.tasks.spawn(found.name, SupervisedService(found.service, start, state, self.log).run())

"""The service role: background work that the node supervises and does not depend on."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol, runtime_checkable

from ralnode.api.problems import Problem
from ralnode.api.roles.surface import Metric


class Service(Protocol):
    """If building, `start` or `wait` fails, the status says so; the node calls `stop`, waits, and builds a new one."""

    async def start(self) -> None:
        """Begin the work. The node is open; the service's node commands are refused until this returns."""
        ...

    async def wait(self) -> None:
        """Wait while the service works, and raise when it fails. Cancelled before `stop`."""
        ...

    async def stop(self) -> None:
        """End all tasks of the service. Also called after a `start` that failed."""
        ...

    def warning(self) -> str:
        """Return a line for `ralnode status`, or "" while all is well. Called often; does no IO."""
        ...


@runtime_checkable
class ProblemService(Protocol):
    """An optional addition to `Service`, for faults that keep the pool from being called healthy."""

    def problems(self) -> Iterable[Problem]:
        """Return the current problems, which travel in the node's record. The node asks every second, so do no IO."""
        ...


@runtime_checkable
class MetricService(Protocol):
    """An optional addition to `Service`, for samples of its own in /metrics."""

    def metrics(self) -> Iterable[Metric]:
        """Return the current samples, without IO."""
        ...

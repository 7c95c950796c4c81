"""Lets a bundled service that has failed choose the moment of its restart. supervisor.py obeys it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from ralnode.api.errors import LocalError


class DeferredRestartError(LocalError):
    """A service is down, and must not be started again before `wait_until_due` returns. The message says when that is."""

    def __init__(self, message: str, wait_until_due: Callable[[], Awaitable[None]]) -> None:
        super().__init__(message)
        self.wait_until_due = wait_until_due

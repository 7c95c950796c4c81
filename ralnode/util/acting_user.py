"""Remembers the signed-in user of a request, so that its changes of files can name that user.

The user belongs to the request's own task. Unlike a context variable, it passes to no task or callback that the request
starts, since these may go on to work for others.
"""

from __future__ import annotations

import asyncio
from typing import Any, Final
from weakref import WeakKeyDictionary

_USERS: Final = WeakKeyDictionary[asyncio.Task[Any], str]()


def act_as(user_name: str) -> None:
    """Attribute the current task's further changes to a user, or with "" to nobody."""
    if task := asyncio.current_task():
        _USERS[task] = user_name


def acting_user() -> str:
    """Return the name of the user for whom the current task works, or ""."""
    task = asyncio.current_task()
    return _USERS.get(task, "") if task else ""

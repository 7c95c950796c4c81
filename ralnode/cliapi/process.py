"""Lets command plugins start ralnode and the host's programs, also from the frozen executable."""

from __future__ import annotations

import os
import secrets

from ralnode.cli.ownership import owned_by_caller
from ralnode.cli.system import environment, program, run
from ralnode.core.process.sd_notify import Notifier
from ralnode.identity.join_code import JoinCode

__all__ = ["environment", "new_join_code", "notify_ready", "owned_by_caller", "program", "run"]


def new_join_code() -> str:
    """Make the join code of a new pool, to start its nodes with."""
    return JoinCode(secrets.token_bytes(32)).encode()


def notify_ready() -> None:
    """Tell systemd, if it started this process, that the start is complete."""
    Notifier(os.environ).ready()

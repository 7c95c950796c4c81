"""Implements `ralnode stop`, which asks a node to shut down and can wait until its process has ended."""

from __future__ import annotations

import os
import select
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Final

import typer

from ralnode.api import LocalError, PeerError, UnavailableError
from ralnode.cli.client import NodeClient
from ralnode.cli.confirmation import Yes, confirm_risk
from ralnode.cli.context import global_options, node_client
from ralnode.cli.output import show_json
from ralnode.cli.text import clean
from ralnode.protocol.answers import StopAnswer
from ralnode.util.quantities import format_duration

GONE_SECONDS_MAX: Final = 12.0
"""The longest wait for the process to end: the 8 s that a shutdown may take, and a margin for a busy machine."""
_POLL_SECONDS: Final = 0.05


def command(
    ctx: typer.Context,
    away: Annotated[
        float | None,
        typer.Option(
            "--away", metavar="MINUTES", help="It will be back within this time: do not replace its copies until then."
        ),
    ] = None,
    wait: Annotated[
        bool,
        typer.Option("--wait/--no-wait", help="Wait until it has stopped; with --node, until it no longer answers."),
    ] = True,
    yes: Yes = False,
) -> None:
    """Other machines replace its copies after ten minutes, if they can. They start after one minute if a file has only
    one copy left. If files would be unreadable, it asks first; without a terminal it only warns.

    \b
    Examples:
      ralnode stop
      ralnode stop --away 30           for a reboot or a new disk
      ralnode stop --node attic
    """
    client = node_client(ctx)
    confirm_risk(client, "preview", {"action": "stop"}, "stop", yes=yes or not (sys.stdin and sys.stdin.isatty()))
    answer = client.ask(StopAnswer, "stop", {} if away is None else {"away_minutes": away})
    is_here = not global_options(ctx).node
    if wait and is_here:
        wait_until_gone(answer.pid)
    elif wait:
        _wait_until_silent(client)
    if global_options(ctx).json:
        show_json(answer)
        return
    promise = f"; the pool expects it back within {format_duration(answer.away_seconds)}" if answer.away_seconds else ""
    typer.echo(f"{clean(answer.node)} {'stopped' if wait and is_here else 'is stopping'}{promise}")


def _wait_until_silent(client: NodeClient) -> None:
    """Wait until another machine's node no longer answers.

    The last release does not say that it is stopping, so the next command would count its copies until then.
    A node that still answers at the deadline may have been started again, so that is no error.
    """
    deadline = time.monotonic() + GONE_SECONDS_MAX
    with suppress(UnavailableError, PeerError):  # a node that ends during a question breaks it off
        while time.monotonic() < deadline:
            client.command("nodes")
            time.sleep(_POLL_SECONDS)


def wait_until_gone(pid: int) -> None:
    """Wait for a node's process to end. Raise LocalError if that takes longer than a shutdown may."""
    if not wait_for_end(pid, GONE_SECONDS_MAX):
        raise LocalError(
            f"the node is still running after {GONE_SECONDS_MAX:.0f} s (process {pid}); see its log, or kill it"
        )


def wait_for_end(pid: int, seconds_max: float) -> bool:
    """Wait up to `seconds_max` for a process to end, and tell whether it has. A process that does not exist counts as
    ended.
    """
    try:
        descriptor = os.pidfd_open(pid)
    except ProcessLookupError:
        return True
    except AttributeError, OSError:  # not Linux, a kernel before 5.3, or a Python built for one
        return _poll(pid, seconds_max)
    try:
        return bool(select.select([descriptor], [], [], seconds_max)[0])
    finally:
        os.close(descriptor)


def _poll(pid: int, seconds_max: float) -> bool:
    deadline = time.monotonic() + seconds_max
    while time.monotonic() < deadline:
        try:
            os.kill(pid, 0)
        except ProcessLookupError:
            return True
        except PermissionError:
            pass  # the process exists, and belongs to another user
        if _is_zombie(pid):
            return True
        time.sleep(_POLL_SECONDS)
    return False


def _is_zombie(pid: int) -> bool:
    """Tell whether all threads of the process have ended, and only its parent has yet to collect it."""
    try:
        status = Path(f"/proc/{pid}/status").read_bytes()
    except OSError:
        return False
    return b"\nState:\tZ" in status and b"\nThreads:\t1\n" in status

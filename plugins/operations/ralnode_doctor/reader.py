"""The doctor's check of the reader, through which a system service reads watched folders. The running reader is asked
to confine itself and to open a folder, so the check also works on a machine that watches nothing yet.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from ralnode.api.checks import Finding
from ralnode.internal.system import reader_protocol as protocol
from ralnode.internal.system import units
from ralnode.internal.system.layout import Layout
from ralnode_doctor.finding import Target, bad, ok, warning

_TOPIC: Final = "reader"
_ANSWER_SECONDS: Final = 30.0
"""The timeout for the reader's answer. The first connection starts the reader, which takes a while on a busy machine."""


def check(target: Target) -> Iterator[Finding]:
    """Try the reader, if the configuration belongs to a service that is running."""
    layout, config = Layout(), target.config.path
    if not layout.is_running_system or config is None or config.parent != layout.config_dir:
        return
    if units.show(layout.unit_of(config), "ActiveState") == "active":
        yield try_reader(layout.reader_socket)


def try_reader(address: Path, answer_seconds: float = _ANSWER_SECONDS) -> Finding:
    """Ask the reader at this socket for a trial of its confinement, and report the outcome."""
    try:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(answer_seconds)
            connection.connect(os.fspath(address))
            protocol.send(connection, {"version": protocol.VERSION, "is_trial": True})
            answer, _ = protocol.receive(connection, protocol.ANSWER_BYTES_MAX)
    except PermissionError:
        return warning(_TOPIC, "it was not tried, because this user may not connect to it", "run: sudo ralnode doctor")
    except (OSError, EOFError, ValueError) as error:
        return _failure(f"the reader does not answer ({getattr(error, 'strerror', None) or error})")
    if answer.get("is_confined"):
        return ok(_TOPIC, "it confines itself and opens a folder, so folders can be watched")
    cause, _, remedy = str(answer.get("refused")).partition(". ")  # a refusal's first sentence is its cause
    return _failure(cause, remedy)


def _failure(cause: str, remedy: str = "") -> Finding:
    return bad(_TOPIC, f"no folder can be watched: {cause}", remedy or protocol.RESTART_REMEDY)

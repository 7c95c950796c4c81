"""Writes the systemd unit that runs a mount at every start."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from ralnode.cli.arguments import GlobalOptions
from ralnode.cliapi.process import program

_UNIT: Final = """\
[Unit]
Description=The ralnode pool at {folder}
After=ralnode.service
Wants=ralnode.service

[Service]
Type=notify
ExecStart={command}
Restart=on-failure
RestartSec=10s
# The command has its own time limit, which is longer while it stores an old rclone cache.
TimeoutStartSec=infinity
# The changes to files that are still open are stored first.
TimeoutStopSec=5min
KillMode=mixed

[Install]
WantedBy=multi-user.target
"""


def mount_unit(target: Path, arguments: Sequence[str], options: GlobalOptions | None = None) -> str:
    """Return the unit for `ralnode mount TARGET ARGUMENTS`, with the node that the global options select."""
    options = options or GlobalOptions()
    words = [
        *program(),
        "mount",
        str(target),
        *arguments,
        *(["--node", options.node] if options.node else []),
        *(["--socket", str(options.socket.absolute())] if options.socket else []),
        *(["--config", str(options.config.absolute())] if options.config else []),
    ]
    return _UNIT.format(folder=target, command=" ".join(map(quoted, words)))


def is_run_by_systemd() -> bool:
    """Tell whether this process is the command of a mount's unit, of this release or an earlier one.

    The one-file executable runs as a child of the process that systemd starts. systemd names that process since version 248.
    """
    started = os.environ.get("SYSTEMD_EXEC_PID")
    return "NOTIFY_SOCKET" in os.environ and started in (None, str(os.getpid()), str(os.getppid()))


def quoted(word: str) -> str:
    """Quote a word for a systemd unit's ExecStart."""
    for each in ("\\", '"', "%", "$"):
        word = word.replace(each, ("\\" if each in '"\\' else each) + each)
    return f'"{word}"' if re.search(r"[\s'\"\\;]", word) else word

"""Restarts this machine's systemd service after `ralnode join` has changed its data folder."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from ralnode.api import LocalError
from ralnode.cli import system

UNIT: Final = "ralnode.service"
_OVERRIDES: Final = ("RALNODE_CONFIG", "RALNODE_DATA_DIR", "RALNODE_SOCKET", "STATE_DIRECTORY")
"""The environment variables with which a command means another node than the service's."""

_SYSTEMD_RUNS: Final = Path("/run/systemd/system")
_START_SECONDS_MAX: Final = 100.0


def start(environ: Mapping[str, str]) -> bool:
    """Restart the service and return True. Return False if there is no service, the user is not root, or the
    environment names another node. Raise LocalError if it does not start.
    """
    if os.geteuid() != 0 or any(environ.get(name) for name in _OVERRIDES) or not _SYSTEMD_RUNS.is_dir():
        return False
    if _systemctl("cat", UNIT).returncode:
        return False
    done = _systemctl("restart", UNIT)
    if done.returncode:
        reason = " ".join(done.stderr.split()) or f"exit code {done.returncode}"
        raise LocalError(
            f"the pool's secret is saved, but the service does not start: {reason}. See: journalctl -u ralnode -n 20"
        )
    return True


def chown_to_folder_owner(folder: Path) -> None:
    """Give the files that root has written in `folder` to the folder's owner, since the service does not run as
    root.
    """
    if os.geteuid() != 0:
        return
    owner = folder.stat()
    for path in folder.iterdir():
        with suppress(OSError):
            if path.is_file() and not path.is_symlink() and path.stat().st_uid == 0:
                os.chown(path, owner.st_uid, owner.st_gid, follow_symlinks=False)


def _systemctl(*arguments: str) -> subprocess.CompletedProcess[str]:
    return system.run(["systemctl", *arguments], timeout=_START_SECONDS_MAX)

"""What tells this computer from others. Only keyed hashes leave it, as machine-id(5) asks."""

from __future__ import annotations

import hashlib
import socket
from contextlib import suppress
from pathlib import Path
from typing import Final

_MACHINE_ID_FILES: Final = ("/etc/machine-id", "/var/lib/dbus/machine-id")
_BOOT_ID_FILE: Final = "/proc/sys/kernel/random/boot_id"


def default_host() -> str:
    """Hash the machine id and the host name. Machines made from one disk image often share the first."""
    machine_id = next(filter(None, map(_read, _MACHINE_ID_FILES)), b"")
    return _hashed(machine_id + b" " + socket.gethostname().encode(errors="replace"))


def boot_id() -> str:
    """Identify the running kernel; empty where a sandbox hides it."""
    found = _read(_BOOT_ID_FILE)
    return _hashed(found) if found else ""


def _read(path: str) -> bytes:
    with suppress(OSError):
        return Path(path).read_bytes().strip()
    return b""


def _hashed(data: bytes) -> str:
    return hashlib.blake2b(data, digest_size=8, key=b"ralnode host").hexdigest()

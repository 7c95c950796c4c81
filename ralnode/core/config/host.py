"""Identifies the computer on which a node runs, so that replicas on several nodes of one host count as one.

derived.py puts both identifiers into the node record. They are keyed hashes, because machine-id(5) asks that the raw id
stay private.
"""

from __future__ import annotations

import hashlib
import socket
from contextlib import suppress
from pathlib import Path
from typing import Final

_MACHINE_ID_FILES: Final = ("/etc/machine-id", "/var/lib/dbus/machine-id")
_BOOT_ID_FILE: Final = "/proc/sys/kernel/random/boot_id"


def default_host() -> str:
    """Return a hash of the machine id and the host name. The id alone is not enough, since cloned disk images often
    share it.
    """
    machine_id = next(filter(None, map(_read, _MACHINE_ID_FILES)), b"")
    return _hashed(machine_id + b" " + socket.gethostname().encode(errors="replace"))


def boot_id() -> str:
    """Return a hash that identifies the running kernel, or an empty string if a sandbox hides its boot id."""
    found = _read(_BOOT_ID_FILE)
    return _hashed(found) if found else ""


def _read(path: str) -> bytes:
    with suppress(OSError):
        return Path(path).read_bytes().strip()
    return b""


def _hashed(data: bytes) -> str:
    return hashlib.blake2b(data, digest_size=8, key=b"ralnode host").hexdigest()

"""Reads and writes the files that hold keys and secrets, which have a known size and are readable only by their owner.
identity.py stores the node key and the cluster's secret through it.
"""

from __future__ import annotations

import ctypes
import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from ralnode.api.errors import ConfigError, LocalError
from ralnode.api.files import atomic_write, read_private

_MFD_CLOEXEC: Final = 1


def read_secret(path: Path, size_bytes: int) -> bytes | None:
    """Return a file's bytes, or None if it does not exist. Raises ConfigError if its size is not `size_bytes` or other
    users may read it, and LocalError if it cannot be read.
    """
    data = read_private(path, size_bytes + 1)
    if data is not None and len(data) != size_bytes:
        raise ConfigError(
            f"cannot use {path}: found {'more than ' * (len(data) > size_bytes)}{min(len(data), size_bytes)} bytes, a key "
            f"has {size_bytes}. Nothing was changed. Restore the file from a backup."
        )
    return data


def write_secret(path: Path, data: bytes, *, may_replace: bool = False) -> None:
    """Write a secret atomically, and create its folder if needed. Raises FileExistsError if the file exists and
    `may_replace` is False, and LocalError for other failures.
    """
    try:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        atomic_write(path, data, may_replace=may_replace)
    except FileExistsError:
        raise
    except OSError as error:
        raise LocalError(f"cannot write {path}: {error.strerror}. Nothing was changed.") from error


@contextmanager
def readable_path(data: bytes, directory: Path) -> Iterator[str]:
    """Yield a temporary path from which `data` can be read, for libraries that accept only paths. It leads to anonymous
    memory where the system has that, so that the bytes never reach a disk, and otherwise to a file with mode 0600.
    """
    # The executable's Python lacks `os.memfd_create`, and a node must also start on a full disk.
    create = getattr(ctypes.CDLL(None), "memfd_create", None)
    if create and Path("/proc/self/fd").is_dir() and (descriptor := create(b"ralnode", _MFD_CLOEXEC)) >= 0:
        with os.fdopen(descriptor, "wb", buffering=0) as memory:
            memory.write(data)
            yield f"/proc/self/fd/{memory.fileno()}"
    else:
        folder = directory if directory.is_dir() else None  # `doctor` runs before there is a data folder
        with tempfile.NamedTemporaryFile(prefix=".ralnode-", dir=folder, buffering=0) as file:
            file.write(data)
            yield file.name

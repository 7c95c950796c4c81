"""The values that describe a local file on its way into the pool."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass, field
from threading import Lock
from typing import TYPE_CHECKING, NamedTuple, Protocol

from ralnode.api import Facts
from ralnode.api.filenames import escape_name, escape_target

if TYPE_CHECKING:  # the command line imports this module, and must start quickly
    from ralnode.dag.build import Built
    from ralnode.dag.walk import Dag

FILE = "file"
DIRECTORY = "directory"
SYMLINK = "symlink"


class Stamp(NamedTuple):
    """By which a file is known to be the one that was read before. `inode` is 0 for a file on another machine."""

    size_bytes: int
    mtime_ns: int
    inode: int = 0
    ctime_ns: int = 0
    """No program can set it back. 0 if a client has not sent it."""


@dataclass(frozen=True, slots=True)
class Item:
    """One entry of what is added, in depth-first order. `path` is relative, and empty for the top itself."""

    path: tuple[bytes, ...]
    kind: str
    """file, directory or symlink."""
    stamp: Stamp
    """Zero bytes for anything but a file."""
    origin: str = ""
    """Absolute path, under which an interrupted add is found again; empty if it cannot be."""
    local_path: bytes = b""
    """Where to read it; empty for an upload."""
    target: bytes = b""
    """Of a symlink."""
    is_executable: bool = False
    mode: int | None = None
    """Permission bits."""
    lineage: int = 0
    """Stays the same while a file is edited, and differs for another file of its name: see localfs/file_identity.py. 0 if unknown."""
    since_ms: int = 0
    """When that lineage began; 0 if unknown."""
    birth_ns: int = 0
    """When the file itself was created; 0 if unknown."""
    opener: Callable[[], int] | None = field(default=None, compare=False)
    """Returns a new descriptor of the file, in place of opening `local_path`. Raises OSError and LocalError."""

    @property
    def wire_path(self) -> str:
        """Return `path` as the control socket spells it."""
        return b"/".join(self.path).decode("utf-8", "surrogateescape")

    @property
    def facts(self) -> Facts:
        return Facts(self.stamp.mtime_ns // 1_000_000, self.is_executable, escape_target(self.target), mode=self.mode)

    @property
    def pool_path(self) -> str:
        """Return `path` as the pool spells it."""
        return "/".join(map(escape_name, self.path))

    @property
    def display_name(self) -> str:
        return self.origin or self.pool_path or "the file"


class PassedFile:
    """A file that a client has opened and lent to us. Closed when nothing refers to it any more, or before; by any thread."""

    __slots__ = ("__weakref__", "_descriptor", "_lock")

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._lock = Lock()

    def open(self) -> int:
        """A descriptor of the caller's own. Raises OSError."""
        with self._lock:
            return os.dup(self._descriptor)

    def proves(self, found: os.stat_result) -> bool:
        """Whether the client has that very file open to read it. To open it with O_PATH takes no such right."""
        try:
            with self._lock:
                os.pread(self._descriptor, 0, 0)
                return os.path.samestat(found, os.fstat(self._descriptor))
        except OSError:
            return False

    def close(self) -> None:
        with self._lock:
            descriptor, self._descriptor = self._descriptor, -1
            if descriptor >= 0:
                os.close(descriptor)

    def __del__(self) -> None:
        self.close()


class PoolContent(Protocol):
    """Content that the pool already has. It is the namespace's `Content`, which this package may not import."""

    @property
    def root(self) -> bytes: ...
    @property
    def leaf_count(self) -> int: ...


@dataclass(frozen=True, slots=True)
class IngestedFile:
    """What has become of an item: a file has its root and its blocks, others have neither."""

    item: Item
    built: Built | None = None
    dag: Dag | None = None
    same: PoolContent | None = None
    """Instead: it has not changed since it was added last."""

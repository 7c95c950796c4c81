"""`DataDir` creates a node's data folder, checks it, and locks it against a second process.

It also keeps the few values that a node needs before its store is open. node.json, which is replaced atomically, holds
the declared capacity, the drain state and peers' addresses. boot.json holds the boot nonce, a number that grows with
every start.
"""

from __future__ import annotations

import asyncio
import errno
import fcntl
import json
import os
import stat
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from enum import StrEnum
from functools import partial
from pathlib import Path
from typing import Any, Final

from ralnode.api import Address, ConfigError, LocalError, NodeId, UnavailableError
from ralnode.api.files import atomic_write, sync_folder
from ralnode.api.limits import CAPACITY_BYTES_MIN, DISK_TIMEOUT_SECONDS
from ralnode.disk.ballast import Ballast
from ralnode.disk.database import check_sqlite_version
from ralnode.disk.disk_errors import ErrorClass, classify, is_full
from ralnode.disk.migrations import check_version
from ralnode.encoding.fields import INT_MAX
from ralnode.identity.data_dir_record import TEMPORARY
from ralnode.identity.disk.monitor import FolderMonitor
from ralnode.identity.disk.open_folder import DiskGoneError, OpenFolder
from ralnode.identity.fscrypt import is_encrypted, refuse_if_locked
from ralnode.identity.identity import KEY_FILE
from ralnode.identity.move_marker import refuse_if_moved
from ralnode.identity.ownership import keeping_owner
from ralnode.identity.suitability import find_flaw
from ralnode.namespace.model import table
from ralnode.util.wall_clock import wall_ms

FORMAT: Final = 3
"""The data format of the folder as a whole. A release that changes anything in it raises `format` in node.json first.
Format 3 differs from 2 only by snapshots, so a folder gets it when its pool first uses them.
"""
READ_ONLY_REMEDY: Final = (
    "If the disk is mounted read-only, look for disk errors (sudo dmesg), then mount it read-write"
)
LOCK_FILE: Final = "lock"
NODE_FILE: Final = "node.json"
BOOT_FILE: Final = "boot.json"
"""The file with the last boot nonce. It has a fixed length and is overwritten in place, so that a node can start on a
full disk.
"""
RESERVE_FILE: Final = "reserve"
"""A file that holds disk space while no node runs. It is deleted at the start, because SQLite needs space for its
shared memory to open a database.
"""
_RESERVE_BYTES: Final = 32 * 1024
_START_BYTES: Final = 512 * 1024
"""The free space that a start needs for its writes to the databases."""
_NONCE_DIGITS: Final = len(str(INT_MAX))
_HINTS_MAX: Final = 64
"""The most peer addresses that are remembered, which is more than a home has nodes."""

_FILE_BYTES_MAX: Final = 64 * 1024


class Standing(StrEnum):
    """A node's relation to the pool whose secret it has."""

    FOUNDER = "founder"
    """The node has created the secret, and has met no other node."""
    JOINING = "joining"
    """The node was given the secret, and has met no member."""
    MEMBER = "member"
    """The node has met another member."""


_VALIDATORS: Final[Mapping[str, Callable[[Any], bool]]] = {
    "capacity_bytes": lambda value: type(value) is int and CAPACITY_BYTES_MIN <= value <= INT_MAX,
    "configured_bytes": lambda value: value is None or type(value) is int,
    "boot_nonce": lambda value: type(value) is int and 0 <= value < INT_MAX,  # data format 1 had no boot.json
    "draining": lambda value: type(value) is bool,
    "laptop": lambda value: type(value) is bool,
    "one_copy": lambda value: type(value) is bool,
    "replaces": lambda value: type(value) is str and len(value) in (0, 64) and set(value) <= set("0123456789abcdef"),
    "sources": lambda value: type(value) is str and value[:1] in ("", "/") and "\0" not in value,
    "pool": lambda value: type(value) is list and all(type(each) is str for each in value),
    "new_pool": lambda value: type(value) is bool,
    "standing": lambda value: value in list(Standing),
    "hints": lambda value: type(value) is list and all(map(_is_address, value)),
}
"""The test for each value of node.json. A value that fails is ignored, so that it cannot keep the node from
starting.
"""


class DataDir:
    """A node's data folder, which one process at a time opens as a context manager.

    Write into the folder only while it is open, because closing it gives root's files to the folder's owner.
    """

    monitor: FolderMonitor
    """The monitor of the folder's files. It exists once the folder is open."""

    def __init__(self, path: Path, disk_timeout_seconds: float = DISK_TIMEOUT_SECONDS) -> None:
        self.path = path
        self._disk_timeout_seconds = disk_timeout_seconds
        self._held = ExitStack()
        """The lock file and the open folder, which are closed together."""
        self._writing = threading.Lock()
        self._values: dict[str, Any] = {}
        self.notes: list[str] = []
        """Warnings for the user about faults that were found while the folder was opened."""
        self.is_first_start = True
        self.is_encrypted = False
        self._keeps_ballast = False

    def __enter__(self) -> DataDir:
        """Open and lock the folder. Raises LocalError or ConfigError if it cannot be used, and UnavailableError if
        another process has it.
        """
        check_sqlite_version()
        refuse_if_locked(self.path)
        try:
            self._held.enter_context(keeping_owner(self.path, has_node=(self.path / KEY_FILE).exists()))
            self._check_format()
            self._acquire()
            refuse_if_moved(self.path)
            self._values = self._read()
            self.is_encrypted = is_encrypted(self.path)
            folder = self._held.enter_context(closing(OpenFolder(self.path)))
            self.monitor = FolderMonitor(folder, self._disk_timeout_seconds)
            self._node_file, self._ballast_files = self.monitor.file(NODE_FILE), self.monitor.file("ballast")
            self._node_file.retry = partial(asyncio.to_thread, self._write)
            self.is_first_start = not (self.path / BOOT_FILE).exists() and "boot_nonce" not in self._values
        except BaseException as error:
            self._held.close()
            if isinstance(error, OSError):
                raise LocalError(
                    f"cannot use the data directory {self.path}: {error.strerror}. Nothing was changed. {_remedy(error)}"
                ) from error
            raise
        return self

    def __exit__(self, *exc_info: object) -> None:
        """Write the reserve files for the next start as far as the disk allows, and unlock the folder."""
        with suppress(OSError, DiskGoneError):
            self._ballast_files.check_folder()
            with (self.path / RESERVE_FILE).open("wb") as file:
                os.posix_fallocate(file.fileno(), 0, _RESERVE_BYTES)
        if self._keeps_ballast:
            self.refill_ballast(leaves_room=False)
        self._held.close()

    def refill_ballast(self, *, leaves_room: bool = True) -> None:
        """Size the reserve files for the declared capacity. From this call on, that is repeated when the capacity
        changes and when the folder is closed.
        """
        self._keeps_ballast = True
        with self._ballast_files.using(), suppress(OSError, DiskGoneError):  # the next call tries again
            self._ballast_files.check_folder()
            Ballast(self.path).refill(self._values.get("capacity_bytes", CAPACITY_BYTES_MIN), leaves_room=leaves_room)

    def _check_format(self) -> None:
        """Raise LocalError for a folder of a newer release, before anything in it is touched."""
        with suppress(FileNotFoundError, NotADirectoryError, ValueError, AttributeError):  # `_acquire`, `_read` explain
            found = json.loads((self.path / NODE_FILE).read_bytes()[:_FILE_BYTES_MAX]).get("format")
            if type(found) is int and found > FORMAT:
                raise LocalError(
                    f"cannot use the data directory {self.path}: made by a newer ralnode (data format {found}, this one "
                    f"knows {FORMAT}). Nothing was changed. Upgrade ralnode, or point [node] data_dir elsewhere"
                )
        with suppress(OSError):
            check_version(self.path / table.FILE, table.SCHEMA)

    def _acquire(self) -> None:
        """Create, check and lock the folder, free space for the start, and write this process's id into the lock file.
        Raises UnavailableError if another process holds the lock.
        """
        try:
            self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._check_file_system()
            self._check_others()
            lock = os.open(self.path / LOCK_FILE, os.O_RDWR | os.O_CREAT, 0o600)
            self._held.callback(os.close, lock)
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            (self.path / RESERVE_FILE).unlink(missing_ok=True)
            Ballast(self.path).make_room(_START_BYTES)
            text = b"%d\n" % os.getpid()
            os.pwrite(lock, text, 0)
            os.ftruncate(lock, len(text))
        except BlockingIOError:
            raise UnavailableError(self._in_use_message()) from None

    def _check_file_system(self) -> None:
        """Raise ConfigError for an unsuitable file system. A node that already works there is only warned."""
        try:
            flaw = find_flaw(self.path)
        except OSError:  # full, which must not stop a start, or not writable, which the next step reports
            return
        if flaw is None or (flaw.is_volatile and any(map(self.path.is_relative_to, TEMPORARY))):
            return
        key = self.path / KEY_FILE
        has_usable_key = key.exists() and not key.stat().st_mode & (stat.S_IRWXG | stat.S_IRWXO)
        if not has_usable_key and not flaw.is_volatile:
            raise ConfigError(
                f"cannot use the data directory {self.path}: it is {flaw.found}. Nothing was changed. "
                f"To fix this, {flaw.remedy}"
            )
        self.notes.append(f"the data directory {self.path} is {flaw.found}. To fix this, {flaw.remedy}")

    def _check_others(self) -> None:
        """Raise ConfigError if every user may write in the folder."""
        mode = stat.S_IMODE(self.path.stat().st_mode)
        if mode & stat.S_IWOTH:
            raise ConfigError(
                f"cannot use the data directory {self.path}: every user of this machine may write there (mode {mode:04o}). "
                "Nothing was changed. Set [node] data_dir to a directory for ralnode alone, or, if this is one: "
                f"chmod o-w {self.path}"
            )

    def next_boot_nonce(self) -> int:
        """Store durably and return a number that is greater than at any earlier start. Gossip's packet keys depend on
        it. It is at least the time in milliseconds, so that it grows even if the file was lost. Raises LocalError.
        """
        path = self.path / BOOT_FILE
        try:
            descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
            try:
                found = os.pread(descriptor, _NONCE_DIGITS, 0).strip()
                last = int(found) if found.isdigit() and int(found) < INT_MAX else 0
                nonce = max(last + 1, int(self._values.get("boot_nonce", 0)) + 1, wall_ms())
                os.pwrite(descriptor, b"%-*d" % (_NONCE_DIGITS, nonce), 0)
                os.fsync(descriptor)
            finally:
                os.close(descriptor)
            if not last:  # the file is new
                sync_folder(self.path)
        except OSError as error:
            raise LocalError(f"cannot write {path}: {error.strerror}. Nothing was started. {_remedy(error)}") from error
        return nonce

    def wanted_capacity(self, configured_bytes: int | None) -> int | None:
        """Return the capacity that the user wants, or None if none is known. A changed `configured_bytes` is stored and
        wins; otherwise the last declared value does. blocks/capacity.py decides how much of it fits on the disk.
        """
        is_known = "capacity_bytes" in self._values and configured_bytes == self._values.get("configured_bytes")
        if configured_bytes is not None and not is_known:
            self._write(capacity_bytes=configured_bytes, configured_bytes=configured_bytes)
        return self._values.get("capacity_bytes")

    def is_capacity_configured(self) -> bool:
        """Tell whether the configuration has ever named a capacity."""
        return self._values.get("configured_bytes") is not None

    def declare_capacity(self, capacity_bytes: int) -> None:
        """Store a capacity, which applies until the configured capacity changes."""
        self._write(capacity_bytes=capacity_bytes)
        if self._keeps_ballast:
            self.refill_ballast()

    def is_draining(self) -> bool:
        return bool(self._values.get("draining", False))

    def declare_draining(self, draining: bool) -> None:
        """Store whether the node is draining, so that this survives a restart."""
        self._write(draining=draining)

    def is_laptop(self) -> bool:
        return bool(self._values.get("laptop", False))

    def declare_laptop(self, is_laptop: bool, *, one_copy: bool = False) -> None:
        """Store whether the node keeps no copies for the pool. This ends any draining."""
        self._write(laptop=is_laptop, draining=False, one_copy=one_copy)

    def least_copies(self) -> int:
        """Return the fewest replicas that a drain or a lower capacity may leave: 1 if the user has accepted that, else
        2.
        """
        return 1 if self._values.get("one_copy", False) else 2

    def declare_one_copy(self, one_copy: bool) -> None:
        self._write(one_copy=one_copy)

    def replaced(self) -> NodeId:
        """Return the id of the node whose share this node has taken over, or empty bytes."""
        return bytes.fromhex(self._values.get("replaces", ""))

    def declare_replaced(self, node: NodeId) -> None:
        self._write(replaces=node.hex())

    def pool_fingerprints(self) -> list[str]:
        """Return the fingerprint of the secret to which the saved node records belong. A rotation leaves two."""
        return list(self._values.get("pool", []))

    def has_state_of_other_secret(self, fingerprint: str) -> bool:
        """Tell whether the saved state is known to belong to another secret than the one with this fingerprint."""
        fingerprints = self.pool_fingerprints()
        return bool(fingerprints) and fingerprint not in fingerprints

    def standing(self) -> Standing | None:
        """Return the node's standing, or None if no start has recorded it."""
        return Standing(self._values["standing"]) if "standing" in self._values else None

    def declare_standing(self, standing: Standing) -> None:
        self._write(standing=standing.value)

    def has_latest_format(self) -> bool:
        return bool(self._values.get("format") == FORMAT)

    def declare_latest_format(self) -> None:
        """Make the releases that do not know `FORMAT` refuse this folder."""
        self._write(format=FORMAT)

    def is_new_pool(self, fingerprint: str) -> bool:
        """Tell whether this node has created that secret, and has not completed a start since."""
        return bool(self._values.get("new_pool", False)) and fingerprint in self.pool_fingerprints()

    def declare_pool(self, fingerprints: Sequence[str], *, is_new: bool = False) -> None:
        self._write(pool=list(fingerprints), new_pool=is_new)

    def sources(self) -> Path | None:
        """Return the folder that `ralnode run --sources` named last."""
        return Path(self._values["sources"]) if self._values.get("sources") else None

    def declare_sources(self, folder: str) -> None:
        """Store the folder of `run --sources`. An empty string clears it."""
        if folder != self._values.get("sources", ""):
            self._write(sources=folder)

    def hints(self) -> list[Address]:
        """Return the remembered addresses of peers, the latest first."""
        return [Address(str(host), int(port)) for host, port in self._values.get("hints", [])]

    def remember_hints(self, addresses: Sequence[Address]) -> None:
        merged = list(dict.fromkeys([*addresses, *self.hints()]))[:_HINTS_MAX]
        if merged != self.hints():
            self._write(hints=[[address.host, address.port] for address in merged])

    def forget_hints(self) -> None:
        self._write(hints=[])

    def _in_use_message(self) -> str:
        owner = (self.path / LOCK_FILE).read_text(encoding="utf-8").strip() or "?"
        return (
            f"cannot use the data directory {self.path}: another ralnode (process {owner}) uses it. Nothing was changed. "
            "Stop that one, or give this one its own with --data FOLDER"
        )

    def _read(self) -> dict[str, Any]:
        """Return the valid values of node.json. A damaged file counts as empty and adds a note. Raises LocalError if
        the file is unreadable.
        """
        path = self.path / NODE_FILE
        try:
            values = json.loads(path.read_text(encoding="utf-8")[:_FILE_BYTES_MAX])
        except FileNotFoundError:
            return {}
        except OSError as error:
            raise LocalError(f"cannot read {path}: {error.strerror}. Nothing was changed. {_remedy(error)}") from error
        except ValueError:
            values = None
        if isinstance(values, dict):
            return self._drop_invalid(values)
        self.notes.append(
            f"{path} is damaged and not used. No files depend on it, only this node's capacity, its watched folder, whether it was drained or a laptop, and "
            "addresses of other nodes"
        )
        return {}

    def _drop_invalid(self, values: dict[str, Any]) -> dict[str, Any]:
        """Return the values that pass their validator, and add a note for each other value."""
        bad = [name for name, is_sound in _VALIDATORS.items() if name in values and not is_sound(values[name])]
        self.notes += [
            f"{self.path / NODE_FILE}: {name} = {str(values[name])[:40]} cannot be right and is not used; as at a first start"
            for name in bad
        ]
        return {name: value for name, value in values.items() if name not in bad}

    def _write(self, **changes: Any) -> None:
        """Apply changes to node.json durably. Raises LocalError."""
        path = self.path / NODE_FILE
        try:
            with self._writing, self._node_file.using():
                values = self._values | changes
                self._node_file.check_folder()
                atomic_write(path, json.dumps(values, indent=1).encode(), 0o644)
                self._values = values
        except OSError as error:
            raise LocalError(
                f"cannot write {path}: {error.strerror}. The file that was there is unchanged. {_remedy(error)}"
            ) from error


def is_unused(folder: Path) -> bool:
    """Tell whether no node has run in a folder, and none has been given a capacity or any other state there."""
    return not any(os.path.lexists(folder / name) for name in (KEY_FILE, BOOT_FILE, NODE_FILE))


def preset_capacity(folder: Path, capacity_bytes: int) -> Path:
    """Store the capacity for the first start of a node in an unused folder, and return the file. Raises OSError."""
    file = folder / NODE_FILE
    atomic_write(file, json.dumps({"capacity_bytes": capacity_bytes}).encode(), 0o644, may_replace=False)
    return file


def has_only_preset_capacity(folder: Path) -> bool:
    """Tell whether the node.json in a folder is that of `preset_capacity`."""
    try:
        return list(json.loads((folder / NODE_FILE).read_bytes())) == ["capacity_bytes"]
    except OSError, ValueError, TypeError:
        return False


def read_standing(folder: Path) -> Standing | None:
    """Return the standing of a node that may be running, or None if its node.json names none."""
    try:
        return Standing(json.loads((folder / NODE_FILE).read_bytes())["standing"])
    except OSError, ValueError, LookupError, TypeError:
        return None


def _remedy(error: OSError) -> str:
    """Return the advice for an error of the operating system in the data folder."""
    if is_full(error):
        return "Make room on that disk and start again, or set [node] data_dir to a directory on another one"
    if error.errno == errno.EROFS:
        return (
            f"{READ_ONLY_REMEDY}. If the disk is writable and the node is a service, systemd may not let it write to "
            "this folder. To allow that: sudo ralnode install --now"
        )
    if error.errno in (errno.EMFILE, errno.ENFILE, errno.ENOMEM):
        return f"Give the node more {'memory' if error.errno == errno.ENOMEM else 'file descriptors'}, and try again"
    if error.errno not in (errno.ENOENT, errno.ENOTDIR) and classify(error) is ErrorClass.DISK_MISSING:
        return "Check that disk (dmesg) and its cable"
    return f"Give the user that runs ralnode (uid {os.geteuid()}) the right to write there, or set [node] data_dir"


def _is_address(value: Any) -> bool:
    """Tell whether a value is a `[host, port]` pair, as `remember_hints` writes it."""
    return type(value) is list and list(map(type, value)) == [str, int] and 0 < value[1] < 65536

"""Inspects the write cache that rclone keeps for one mount, to find changes that have not reached the pool.

rclone stores each written file below `vfs/`, and JSON metadata with its state below `vfsMeta/`.
"""

from __future__ import annotations

import errno
import hashlib
import json
import os
import re
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import Any, Final, NamedTuple

from ralnode.localfs.birth_time import birth_ns

_FINGERPRINT: Final = re.compile(r"(\d+),(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d)(?:\.\d+)? ([+-]\d{4})")
"""The size and the modification time with which rclone's note of a remote file begins."""


class Unsaved(NamedTuple):
    """A file whose last changes the pool does not have."""

    name: str
    written_unix_ms: int
    base: tuple[int, int] | None
    """The size and the modification time, in seconds, of the version that was edited. None if that is not known."""
    begun_unix_ms: int
    """The time at which the edit began: the birth of the cached file if that is known, but at most `written_unix_ms`."""


class Cache:
    """The cache in one folder, which need not exist."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.files = folder / "vfs" / "ralnode"
        self.config = folder / "rclone.conf"
        self.log = folder / "rclone.log"
        self._metadata_dir = folder / "vfsMeta" / "ralnode"

    @classmethod
    def of_mount(cls, mount_point: Path, folder: str, environ: Mapping[str, str]) -> Cache:
        """Return the cache of a mount. Its name depends on the mounted `folder`, so that files never go to another one."""
        caches = Path(environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
        both = hashlib.sha256(os.fsencode(f"{mount_point}\0{folder.strip('/')}")).hexdigest()[:16]
        return cls(caches / "ralnode" / f"mount-{both}")

    def unsaved(self) -> list[str]:
        """Return the names of the files whose last changes the pool does not have yet."""
        return sorted(name for name, _ in self._unsaved_metadata())

    def unsaved_files(self) -> list[Unsaved]:
        """Describe the unsaved files. Raises OSError."""
        found = []
        for name, metadata in self._unsaved_metadata():
            with suppress(FileNotFoundError):  # rclone drops metadata without a file
                info, base = (self.files / name).stat(), _base(metadata.get("Fingerprint") or "")
                # A program can set the modification time back, but without a base the earlier time is the safer guess.
                written_ns = info.st_ctime_ns if base else min(info.st_ctime_ns, info.st_mtime_ns)
                written_ms = max(0, written_ns // 1_000_000)
                born_ms = birth_ns(os.fsencode(self.files / name)) // 1_000_000
                begun_ms = min(born_ms, written_ms) if born_ms else written_ms
                found.append(Unsaved(name, written_ms, base, begun_ms))
        return found

    def size_bytes(self, names: Iterable[str]) -> int:
        """Return the total size of those of the named files that exist."""
        total = 0
        for name in names:
            with suppress(OSError):
                total += (self.files / name).stat().st_size
        return total

    def rename(self, name: str, new_name: str) -> None:
        """Turn an unsaved file into a new file with another name in its folder. rclone must not run. Raises OSError."""
        file, new_file = self.files / name, self.files / new_name
        if new_file.exists():
            raise OSError(errno.EEXIST, f"{new_name} exists")
        metadata = json.loads((self._metadata_dir / name).read_bytes()) | {"Fingerprint": ""}
        (self._metadata_dir / new_name).write_text(json.dumps(metadata))  # first, or rclone would delete the file
        file.rename(new_file)
        (self._metadata_dir / name).unlink()

    def discard_saved(self) -> None:
        """Delete the copies of files that the pool has, rclone's sign-in and its log. rclone must not run."""
        with suppress(OSError):  # what stays only takes room
            for name, metadata in list(self._metadata()):
                if not (metadata.get("Dirty") and (self.files / name).exists()):
                    (self.files / name).unlink(missing_ok=True)
                    (self._metadata_dir / name).unlink()
            for each in (self.config, self.log):
                each.unlink(missing_ok=True)
        for folder, _, _ in os.walk(self.folder, topdown=False):
            with suppress(OSError):
                Path(folder).rmdir()

    def set_aside_unfinished(self) -> Iterator[tuple[str, Path]]:
        """Move out each edit of a pool file that was not closed properly, and yield its name and new path. Raises
        OSError.

        The metadata of such a file records only the first write, so rclone would fill the rest from the pool's current
        version.
        """
        for name, metadata in list(self._unsaved_metadata()):
            file, recorded_bytes = self.files / name, sum(part["Size"] for part in metadata.get("Rs") or ())
            if metadata.get("Fingerprint") and file.is_file() and recorded_bytes < file.stat().st_size:
                place = file.rename(Path(tempfile.mkdtemp(prefix="unfinished-", dir=self.folder)) / file.name)
                (self._metadata_dir / name).unlink()
                yield name, place

    def _unsaved_metadata(self) -> Iterator[tuple[str, dict[str, Any]]]:
        return ((name, metadata) for name, metadata in self._metadata() if metadata.get("Dirty"))

    def _metadata(self) -> Iterator[tuple[str, dict[str, Any]]]:
        # Unlike rglob, os.walk survives a folder that is renamed meanwhile.
        for folder, _, names in os.walk(self._metadata_dir):
            for path in (Path(folder, name) for name in names):
                try:
                    metadata = json.loads(path.read_bytes())
                except (OSError, ValueError):  # rclone is just writing or moving it
                    continue
                yield str(path.relative_to(self._metadata_dir)), metadata


def _base(fingerprint: str) -> tuple[int, int] | None:
    if not (found := _FINGERPRINT.match(fingerprint)):
        return None
    return int(found[1]), int(datetime.strptime(found[2] + found[3], "%Y-%m-%d %H:%M:%S%z").timestamp())

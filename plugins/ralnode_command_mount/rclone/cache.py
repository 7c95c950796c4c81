"""Inspects the write cache that rclone keeps for one mount, to find changes that have not reached the pool.

rclone stores each written file below `vfs/`, and JSON metadata with its state below `vfsMeta/`.
"""

from __future__ import annotations

import json
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any


class Cache:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.files = folder / "vfs" / "ralnode"
        self._metadata_dir = folder / "vfsMeta" / "ralnode"

    def unsaved(self) -> list[str]:
        """Return the names of the files whose last changes the pool does not have yet."""
        return sorted(name for name, _ in self._unsaved_metadata())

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
        for folder, _, names in os.walk(
            self._metadata_dir
        ):  # unlike rglob, it survives a folder that is renamed meanwhile
            for path in (Path(folder, name) for name in names):
                try:
                    metadata = json.loads(path.read_bytes())
                except (OSError, ValueError):  # rclone is just writing or moving it
                    continue
                if metadata.get("Dirty"):
                    yield str(path.relative_to(self._metadata_dir)), metadata

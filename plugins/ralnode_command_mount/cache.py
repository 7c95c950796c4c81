"""rclone's cache of one mount: the files that were written, each with a note in JSON."""

from __future__ import annotations

import json
import os
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any


class Cache:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.files = folder / "vfs" / "ralnode"
        self._notes = folder / "vfsMeta" / "ralnode"

    def unsaved(self) -> list[str]:
        """Files whose last changes the pool does not have yet."""
        return sorted(name for name, _ in self._unsaved_notes())

    def set_aside_stranded(self, fingerprint_of: Callable[[str], str]) -> dict[str, Path]:
        """Move out changes to part of a file that the pool has since replaced or deleted; return where each is. Raises OSError.

        rclone would fill their gaps from the other version, or with zeros. `fingerprint_of` gives the `SIZE,TIME` with
        which rclone's fingerprint of a file in the pool begins, or "" if there is no such file.
        """
        moved = {}
        for name, note in list(self._unsaved_notes()):
            file = self.files / name
            if not file.is_file() or sum(part["Size"] for part in note.get("Rs") or ()) >= file.stat().st_size:
                continue
            if ",".join(note.get("Fingerprint", "").split(",")[:2]) != fingerprint_of(name):
                moved[name] = file.rename(Path(tempfile.mkdtemp(prefix="unfinished-", dir=self.folder)) / file.name)
                (self._notes / name).unlink()
        return moved

    def _unsaved_notes(self) -> Iterator[tuple[str, dict[str, Any]]]:
        for folder, _, names in os.walk(self._notes):  # unlike rglob, it survives a folder that is renamed meanwhile
            for path in (Path(folder, name) for name in names):
                try:
                    note = json.loads(path.read_bytes())
                except (OSError, ValueError):  # rclone is just writing or moving it
                    continue
                if note.get("Dirty"):
                    yield str(path.relative_to(self._notes)), note

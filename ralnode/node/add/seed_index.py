"""What the seeder remembers of each entry of the sources folder, as state documents in the store: `node/seed/NAME`."""

from __future__ import annotations

import hashlib
import json
import os
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from ralnode.api import NodeInfo, Storage
from ralnode.names.adding import machine_mark
from ralnode.node.add.model import DIRECTORY, AddOptions
from ralnode.node.add.tree import scan, text_of

PREFIX: Final = b"node/seed/"


@dataclass(frozen=True, slots=True)
class Look:
    """An entry as it lies on the disk: equal signatures mean that nothing was touched."""

    signature: str
    newest_ns: int
    """Latest modification of anything in it."""
    left_out: tuple[str, ...] = ()
    """What cannot be taken in, since its name is no text."""


@dataclass(frozen=True, slots=True)
class Seeded:
    signature: str
    path: str
    """In the pool: not its own name if something else had that."""

    def encode(self) -> bytes:
        return json.dumps({"signature": self.signature, "path": self.path}).encode()


class SeedIndex:
    """Name of an entry -> what was published for it."""

    def __init__(self, storage: Storage) -> None:
        self._storage = storage
        self.entries: dict[str, Seeded] = {}

    async def load(self) -> None:
        """A document that cannot be read is as if it were not there: the entry is simply looked at again."""
        for key, document in (await self._storage.load_state(PREFIX)).items():
            try:
                table = json.loads(document)
                seeded = Seeded(str(table["signature"]), str(table["path"]))
            except (ValueError, TypeError, KeyError):
                continue
            self.entries[os.fsdecode(key.removeprefix(PREFIX))] = seeded

    async def note(self, name: str, seeded: Seeded | None) -> None:
        """Durable on return; None forgets."""
        await self._storage.save_state({PREFIX + os.fsencode(name): seeded.encode() if seeded else None})
        if seeded is None:
            self.entries.pop(name, None)
        else:
            self.entries[name] = seeded


def origin_of(node: NodeInfo, folder: Path, name: str) -> str:
    """Return the origin of a watched entry. The same path on another machine is another origin."""
    return AddOptions(origin=f"{machine_mark(node)}{folder}/{text_of(name)}").place.origin


def list_entries(folder: Path) -> list[str]:
    """Names in the folder that are to be seeded, sorted; what is hidden is left out. Blocking. Raises OSError."""
    with os.scandir(folder) as found:
        return sorted(entry.name for entry in found if not entry.name.startswith("."))


def look_at(path: Path) -> Look:
    """Names, sizes, times and inodes of all that is in an entry. Blocking. Raises OSError, RalnodeError."""
    digest, newest_ns, left_out = hashlib.sha256(), 0, list[str]()
    for item in scan(path.resolve(strict=True), hidden=False, leave_out=left_out.append):
        stamp = None if item.kind == DIRECTORY else item.stamp  # a folder's own time says nothing about content
        digest.update(repr((item.path, item.kind, stamp, item.target)).encode())
        newest_ns = max(newest_ns, item.stamp.mtime_ns)
    unnamed = (name for name in left_out if not name.rpartition("/")[2].startswith("."))
    return Look(digest.hexdigest(), newest_ns, tuple(unnamed))

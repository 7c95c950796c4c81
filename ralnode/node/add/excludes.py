"""Which entries of a local folder are not meant to be stored: `--exclude`, `.ralignore` files, and litter."""

from __future__ import annotations

import codecs
import os
import unicodedata
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from ralnode.api import UsageError

if TYPE_CHECKING:
    from pathspec import GitIgnoreSpec

IGNORE_FILE: Final = b".ralignore"
_LITTER: Final = frozenset({
    b".DS_Store", b".Spotlight-V100", b".Trashes", b".fseventsd", b"Thumbs.db", b"desktop.ini", b"$RECYCLE.BIN",
    b"System Volume Information", b"@eaDir", b"#recycle", b"lost+found",
})  # fmt: skip
_LITTER_PREFIXES: Final = (b".Trash-", b".~lock.")


@dataclass(frozen=True, slots=True)
class Excludes:
    """The patterns in force in one folder. As in git, the command's come first, then the nearest `.ralignore`."""

    given: GitIgnoreSpec | None = None
    from_files: tuple[tuple[int, GitIgnoreSpec], ...] = ()
    """Nearest first, each with the length of the path that leads to it."""

    @classmethod
    def of(cls, patterns: Sequence[str]) -> Excludes:
        """Compile patterns in gitignore syntax. Raises UsageError."""
        return cls(_compile(patterns, "--exclude") if patterns else None)

    def entering(self, folder: bytes, local_path: bytes) -> Excludes:
        """Add the `.ralignore` of a folder, given relative to the top and on disk. Raises OSError and UsageError."""
        file = Path(os.fsdecode(local_path + b"/" + IGNORE_FILE))
        if not file.is_file():
            return self
        spec = _compile(_decode(file.read_bytes()).splitlines(), str(file))
        return Excludes(self.given, ((len(folder) + bool(folder), spec), *self.from_files))

    def match(self, path: bytes, *, is_folder: bool) -> bool | None:
        """Tell whether a path is excluded: False if `!pattern` asks for it, None if no pattern is about it."""
        for start, spec in ((0, self.given), *self.from_files):
            if spec is not None:
                found = spec.check_file(_composed(os.fsdecode(path[start:])) + "/" * is_folder).include
                if found is not None:
                    return found
        return None


def is_litter(name: bytes) -> bool:
    """Tell whether an operating system or NAS makes entries of this name by itself."""
    return name in _LITTER or name.startswith(_LITTER_PREFIXES)


def is_data_folder(place: bytes) -> bool:
    """Tell whether a folder holds a node's keys and blocks."""
    return all(os.path.lexists(place + name) for name in (b"/cluster.secret", b"/storage.lock"))


def _compile(patterns: Iterable[str], source: str) -> GitIgnoreSpec:
    from pathspec import GitIgnoreSpec  # noqa: PLC0415 - slow to import, and most adds have no pattern

    try:
        return GitIgnoreSpec.from_lines(list(map(_composed, patterns)))
    except ValueError as error:
        raise UsageError(f"{source} has a pattern that cannot be read: {error}") from error


def _decode(data: bytes) -> str:
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return data.decode("utf-16", "replace")
    return data.decode("utf-8-sig", "surrogateescape")


def _composed(text: str) -> str:
    return unicodedata.normalize("NFC", text)

"""The answer of the command `damaged`: a page of the files that cannot be read now, and the words for what each needs."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

PAGE_FILES_MAX: Final = 1000


@dataclass(frozen=True, slots=True)
class DamagedFile:
    path: str
    """Whole, from the top."""
    size_bytes: int
    machines: tuple[str, ...] = ()
    """Offline machines that have, or may have, the missing blocks. Empty: no known machine has them."""
    needs_all: bool = False
    """One of these machines is not enough."""
    is_certain: bool = True
    """False: it is not known what these machines have, so all that are offline are named."""
    is_folder: bool = False
    """A folder that came by its CID. It stands for all files in it, of which some may be readable."""
    last_whole: str = ""
    """PATH@TIME of the latest earlier version that can be read, if there is one."""
    last_whole_unix_ms: int = 0


@dataclass(frozen=True, slots=True)
class DamagedPage:
    path: str
    """The file or folder that was asked about; empty is the top."""
    count: int
    """On all pages."""
    files: tuple[DamagedFile, ...] = ()
    next: str = ""
    """The `start` of the following page; empty on the last."""
    is_exact: bool = True
    """False on the first page while the machines are still being asked: there may be more."""


def format_need(file: DamagedFile) -> str:
    """Say what would make a file readable: `needs attic or cellar`."""
    if not file.machines:
        return "no known machine has the missing part"
    *others, last = file.machines
    names = f"{', '.join(others)} {'and' if file.needs_all else 'or'} {last}" if others else last
    return f"needs {names}" if file.is_certain else f"may need {names}"


def format_unreadable(count: int, *, is_folder: bool) -> str:
    """Word the mark of an entry in a listing; empty if all of it can be read."""
    if not count:
        return ""
    return f"{count:,} damaged" if is_folder else "cannot be opened"

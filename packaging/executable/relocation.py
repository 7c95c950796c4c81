"""Removes the path of the build's Python, its prefix, from the files that go into an executable.

Python and its libraries look below their prefix for certificates, OpenSSL's configuration and modules, time zones,
terminal descriptions and other libraries. On a user's machine, anybody might be able to create that path. So the
executable gets copies of these files that name the places where Debian's libraries look. Environment variables could
redirect only some of these paths, and child programs would inherit them.
"""

from __future__ import annotations

import os
import re
import shutil
import sysconfig
from collections.abc import Iterable
from pathlib import Path

BundledFile = tuple[str, str, str]
"""A file as PyInstaller lists it: its name in the executable, its path and its kind."""

SYSTEM_PREFIXES = (Path("/usr"), Path("/usr/local"))
SYSTEM_LIBRARIES = f"/usr/lib/{sysconfig.get_config_var('MULTIARCH')}"
PLACES = {
    "/ssl": "/usr/lib/ssl",
    "/lib/engines-3": f"{SYSTEM_LIBRARIES}/engines-3",
    "/lib/ossl-modules": f"{SYSTEM_LIBRARIES}/ossl-modules",
    "/share/terminfo": "/etc/terminfo:/lib/terminfo:/usr/share/terminfo",
    "/var": "/var",
    "": "/usr",
}
"""What replaces each path below the prefix. The first match counts."""

CONDA_PREFIX_BYTES = 255
"""conda reserves this much for the prefix in a library, and fills the unused part with zeros at the string's end."""

TERMINFO_BY_NUMBER, TERMINFO_BY_LETTER = b"%s/./%02x/%s\0", b"%s/././%c/%s\0"
"""conda-forge's ncurses looks for 78/xterm, but Linux distributions have x/xterm. Both formats have the same length."""

END_OF_NAME = rb"(?![\w.-])"


def relocate_text(text: bytes, prefix: bytes) -> bytes:
    pattern = re.escape(prefix) + f"({'|'.join(PLACES)})".encode() + END_OF_NAME
    return re.sub(pattern, lambda found: PLACES[found[1].decode()].encode(), text)


def relocate_library(library: bytes, prefix: bytes) -> bytes:
    """Rewrite the C strings that contain the prefix, and move nothing. Raises ValueError if a new path does not fit."""

    def rewrite(found: re.Match[bytes]) -> bytes:
        old, zeros = found.groups()
        # PREFIX/lib is a search path for libraries. /usr/lib in its place could override the bundled ones.
        new = relocate_text(re.sub(re.escape(prefix) + rb"/lib(?=:|\Z)", b"$ORIGIN", old), prefix)
        reserve = max(CONDA_PREFIX_BYTES - len(prefix), 0)
        is_from_conda = len(zeros) > reserve
        if len(new) > len(old) + (reserve if is_from_conda else 0):
            raise ValueError(f"{os.fsdecode(old)} is too short to be replaced; install Python under a longer path")
        if is_from_conda:
            return new.ljust(len(found[0]), b"\0")
        # A linker lets other strings share a string's end. Python's version is the end of a prefix like /opt/3.11.7.
        return new + b"\0" + found[0][len(new) + 1 :]

    library = library.replace(TERMINFO_BY_NUMBER, TERMINFO_BY_LETTER)
    return re.sub(b"(" + re.escape(prefix) + END_OF_NAME + rb"[^\0]*)(\0+)", rewrite, library)


def relocated(files: Iterable[BundledFile], prefix: Path, folder: Path) -> list[BundledFile]:
    """Return these files, with a corrected copy in `folder` in place of each one that names the prefix."""
    if prefix in SYSTEM_PREFIXES:
        return list(files)
    return [(name, corrected_path(name, path, kind, prefix, folder), kind) for name, path, kind in files]


def corrected_path(name: str, path: str, kind: str, prefix: Path, folder: Path) -> str:
    if kind in {"BINARY", "EXTENSION"}:
        relocate, copy = relocate_library, folder / name
    elif name.startswith("_sysconfigdata"):  # zoneinfo takes its search path from this module
        relocate, copy = relocate_text, folder / f"{name}.py"
    else:
        return path
    original = Path(path).read_bytes()
    corrected = relocate(original, bytes(prefix))
    if corrected == original:
        return path
    copy.parent.mkdir(parents=True, exist_ok=True)
    copy.unlink(missing_ok=True)  # the copy of an earlier build may be read-only
    copy.write_bytes(corrected)
    shutil.copymode(path, copy)
    return str(copy)

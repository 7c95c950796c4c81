"""Describes the running PyInstaller executable, and copies it into an installation as a folder. program_steps.py
installs the `Program` that `this_program` returns.
"""

from __future__ import annotations

import filecmp
import os
import shutil
import sys
from dataclasses import dataclass
from pathlib import Path

from ralnode.api import RefusedError
from ralnode_install.archive import without_files

CONTENTS = "_internal"


@dataclass(frozen=True, slots=True)
class Program:
    """A PyInstaller build of ralnode, in one-file or one-folder form."""

    executable: Path
    contents: Path
    """The folder with the libraries and data. It is temporary for a one-file executable, and otherwise lies beside the
    executable.
    """

    @property
    def share_dir(self) -> Path:
        """Return the folder with the text files that are installed with the program, such as its units."""
        return self.contents / "share"

    @property
    def build(self) -> str:
        """Return the version and build time, which are the same for the one-file and one-folder forms."""
        return build_of(self.share_dir)

    @property
    def version(self) -> str:
        return self.build.split()[0]

    def copy_to(self, folder: Path) -> None:
        """Copy the executable and its contents into `folder`, readable by all users and writable only by their
        owner. Raises the OSError of the first file that fails.
        """
        (folder / CONTENTS).mkdir()
        for source in sorted(self.contents.rglob("*")):
            copy = folder / CONTENTS / source.relative_to(self.contents)
            if source.is_symlink():
                copy.symlink_to(source.readlink())
            elif source.is_dir():
                copy.mkdir()
            else:
                shutil.copyfile(source, copy)
        for each in (folder, *folder.rglob("*")):
            if not each.is_symlink():
                each.chmod(0o755 if each.is_dir() else 0o644)
        (folder / "ralnode").write_bytes(self._installed_executable())
        (folder / "ralnode").chmod(0o755)

    def is_copied_to(self, folder: Path) -> bool:
        """Tell whether `folder` has every file of this program, byte for byte."""
        executable = folder / "ralnode"
        try:
            if not os.access(executable, os.X_OK) or executable.read_bytes() != self._installed_executable():
                return False
            for source in self.contents.rglob("*"):
                if not _is_equal(source, folder / CONTENTS / source.relative_to(self.contents)):
                    return False
        except OSError:
            return False
        return True

    def _installed_executable(self) -> bytes:
        """Return the executable of the one-folder form."""
        whole = self.executable.read_bytes()
        is_one_folder = self.contents == self.executable.with_name(CONTENTS)
        return whole if is_one_folder else without_files(whole)


def _is_equal(source: Path, copy: Path) -> bool:
    if source.is_symlink():
        return copy.readlink() == source.readlink()
    if source.is_dir():
        return copy.is_dir()
    filecmp.clear_cache()  # it would judge by size and date after the first comparison
    return filecmp.cmp(source, copy, shallow=False)


def build_of(share_dir: Path) -> str:
    """Return the version and build time recorded in a share folder, or an empty string if there is no such record."""
    file = share_dir / "build"
    return file.read_text().strip() if file.is_file() else ""


def this_program() -> Program:
    """Return the running executable. Raises RefusedError if ralnode runs from a Python environment instead."""
    contents = getattr(sys, "_MEIPASS", None)
    if contents is None:
        raise RefusedError(
            "this ralnode runs from a Python environment, on which a system service should not depend. Nothing was changed. "
            "Use the executable (sh packaging/build, then: sudo dist/ralnode install) or the Debian package"
        )
    return Program(Path(os.path.realpath(sys.executable)), Path(os.path.realpath(contents)))

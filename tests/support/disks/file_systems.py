"""Real file systems on sparse images, for tests that run as root."""

import errno
import os
import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

MAKERS = {
    "btrfs": ["mkfs.btrfs", "-q"],
    "ext4": ["mkfs.ext4", "-q", "-m0", "-b4096"],
    "xfs": ["mkfs.xfs", "-q"],
    "exfat-fuse": ["mkfs.exfat"],
    "ntfs-3g": ["mkfs.ntfs", "-q", "--fast", "--force"],
}


class Disks(ExitStack):
    """Mounts file systems below a folder, and unmounts them on exit. Skips the test where that cannot be done."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self._folder = folder

    def mount(self, kind: str, size_bytes: int = 320 << 20, options: str = "rw", inside: Path | None = None) -> Path:
        """Mount a new file system whose image lies in `inside`, and return its top folder."""
        is_fuse = "-" in kind
        _require("/dev/loop-control", MAKERS[kind][0])
        if is_fuse:
            _require("/dev/fuse", f"mount.{kind}")
        place = self._new_place()
        image = (inside or self._folder) / f"{place.name}.img"
        image.touch()
        self.callback(image.unlink)
        os.truncate(image, size_bytes)
        _run(*MAKERS[kind], image)
        device = _run("losetup", "--find", "--show", image)
        self.callback(_run, "losetup", "--detach", device)
        _run("mount", "-t", kind, "-o", options, device, place)
        self.callback(_run, "umount", "--lazy", place)
        return place

    def mount_mergerfs(self) -> Path:
        """Mount a union of two folders that cannot map files into memory."""
        _require("/dev/fuse", "mergerfs")
        first, second, place = (self._new_place() for _ in range(3))
        _run("mergerfs", "-o", "cache.files=off,minfreespace=1M", f"{first}:{second}", place)
        self.callback(_run, "umount", "--lazy", place)
        return place

    def _new_place(self) -> Path:
        place = self._folder / f"disk{len(list(self._folder.iterdir()))}"
        place.mkdir()
        return place


def used_bytes(place: Path) -> int:
    """Return what `df` shows once the file system has caught up."""
    _run("sync", "-f", place)
    return shutil.disk_usage(place).used


def fill(place: Path) -> Path:
    """Take all free space with one file, and return that file."""
    filler = place / "filler"
    with filler.open("ab", buffering=0) as file:
        for size_bytes in (1 << 20, 4096, 4096):
            try:
                while True:
                    file.write(bytes(size_bytes))
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
            _run("sync", "-f", place)
    return filler


def _require(device: str, program: str) -> None:
    if os.geteuid() != 0 or not os.access(device, os.W_OK):
        pytest.skip(f"mounting a file system needs root and {device}")
    if not shutil.which(program):
        pytest.skip(f"{program} is not installed")


def _run(*command: str | Path) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if "unknown filesystem type" in done.stderr:
        pytest.skip(f"this kernel cannot mount it: {done.stderr}")
    assert done.returncode == 0, done
    return done.stdout.strip()

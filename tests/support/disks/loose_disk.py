"""An ext4 disk that tests can unmount, carry to another machine, and read byte by byte."""

import os
import subprocess
import tempfile
from pathlib import Path

from disks.file_systems import _require, _run


class LooseDisk:
    """A loop device, as a context manager. Its image has no name, so ralnode takes it for a physical disk of its own."""

    def __init__(self, *, allows_encryption=True, size_bytes=256 << 20):
        self._features = "encrypt" if allows_encryption else "^encrypt"
        self._size_bytes = size_bytes
        self.point = None

    def __enter__(self):
        _require("/dev/loop-control", "mkfs.ext4")
        with tempfile.NamedTemporaryFile(dir="/var/tmp") as image:
            image.truncate(self._size_bytes)
            _run("mkfs.ext4", "-q", "-m0", "-b4096", "-O", self._features, image.name)
            self.device = Path(_run("losetup", "--find", "--show", image.name))
        return self

    def __exit__(self, *_):
        if self.point:
            subprocess.run(["umount", "--lazy", self.point], check=False)
        _run("losetup", "--detach", self.device)

    def mount(self, point):
        point.mkdir(parents=True, exist_ok=True)
        _run("mount", self.device, point)
        self.point = point
        return point

    def unmount(self):
        _run("umount", self.point)
        self.point = None

    def find(self, needles):
        """Return those of the byte strings that occur anywhere on the disk, also in its journal and its free space."""
        overlap_bytes = max(map(len, needles))
        found = set()
        with self.device.open("rb") as raw:
            os.posix_fadvise(raw.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            tail = b""
            while piece := raw.read(1 << 20):
                if piece.count(0) < len(piece):
                    found.update(needle for needle in needles if needle in tail + piece)
                tail = piece[-overlap_bytes:]
        return found

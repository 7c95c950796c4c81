"""An ext4 disk that tests can unmount, carry to another machine, and read byte by byte."""

import errno
import fcntl
import os
import struct
import subprocess
import tempfile
from pathlib import Path

from waits import wait_for

from disks.file_systems import _require, _run

_EXT4_SHUTDOWN, _AFTER_FLUSHING_JOURNAL = 0x8004587D, struct.pack("I", 1)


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
            self._image = os.dup(image.fileno())
        return self

    def __exit__(self, *_):
        if self.point:
            subprocess.run(["umount", "--lazy", self.point], check=False)
        _run("losetup", "--detach", self.device)
        os.close(self._image)

    def drop_out(self):
        """Let the mounted disk fail every request, and give it another device, as a loose USB cable would."""
        with tempfile.TemporaryDirectory() as point:
            _run("mount", self.device, point)
            descriptor = os.open(point, os.O_RDONLY)
            fcntl.ioctl(descriptor, _EXT4_SHUTDOWN, _AFTER_FLUSHING_JOURNAL)
            os.close(descriptor)
            _run("umount", point)
        former = self.device
        self.device = Path(_run("losetup", "--find", "--show", f"/proc/{os.getpid()}/fd/{self._image}"))
        _run("losetup", "--detach", former)  # which takes effect once nothing uses it

    def mount(self, point):
        point.mkdir(parents=True, exist_ok=True)
        _run("mount", self.device, point)
        self.point = point
        return point

    def unmount(self):
        point = self.point
        _run("umount", point)
        self.point = None
        self.release(point)

    def release(self, point):
        """Wait until the kernel has forgotten the file system that was unmounted at `point`, and its keys.

        Other tests' mount namespaces may have copied the mount. Deleting the mount point ends those copies.
        """
        point.rmdir()
        point.mkdir()
        wait_for(self._is_unused, what=f"{self.device} to be released")

    def _is_unused(self):
        try:
            os.close(os.open(self.device, os.O_RDONLY | os.O_EXCL))
        except OSError as error:
            if error.errno != errno.EBUSY:
                raise
            return False
        return True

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

"""A disk that can lose its power, and with it everything that was not synced. It needs root and a loop device.

Killing a process is no such test, because the kernel still writes what the process left in the page cache.
"""

import fcntl
import os
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from waits import wait_for

_FS_IOC_SHUTDOWN = 0x8004587D
_NO_LOG_FLUSH = struct.pack("I", 2)


class PoweredDisk:
    """An ext4 in an image file, which is mounted on `folder`."""

    def __init__(self, image: Path, folder: Path) -> None:
        self._image = image
        self.folder = folder

    def cut_power(self) -> None:
        """Shut the file system down without flushing it. Every access fails until `restore_power`."""
        descriptor = os.open(self.folder, os.O_RDONLY)
        try:
            fcntl.ioctl(descriptor, _FS_IOC_SHUTDOWN, _NO_LOG_FLUSH)
        finally:
            os.close(descriptor)

    def restore_power(self) -> None:
        """Mount what has reached the disk. The processes that used it must have ended."""
        self.unmount()
        self.mount()

    def mount(self) -> None:
        subprocess.run(["mount", "-o", "loop", self._image, self.folder], check=True, capture_output=True)

    def unmount(self) -> None:
        """Return once the kernel has let go of the image. An earlier mount would get the loop device that is going."""
        subprocess.run(["umount", self.folder], check=True, capture_output=True)
        wait_for(
            lambda: not subprocess.run(["losetup", "-j", self._image], check=True, capture_output=True).stdout,
            what="the loop device to go",
            pause_seconds=0.01,
        )


@contextmanager
def powered_disk(place: Path, size_bytes: int = 256 << 20) -> Iterator[PoweredDisk]:
    """Yield a new disk whose image and mount point lie in `place`. Skip the test where it cannot be mounted."""
    image, folder = place / "image", place / "disk"
    folder.mkdir()
    with image.open("wb") as file:
        file.truncate(size_bytes)
    disk = PoweredDisk(image, folder)
    try:
        subprocess.run(["mkfs.ext4", "-q", "-F", image], check=True, capture_output=True)
        disk.mount()
    except (OSError, subprocess.CalledProcessError) as error:
        pytest.skip(f"needs root, mkfs.ext4 and a loop device: {error}")
    try:
        yield disk
    finally:
        disk.unmount()

"""Finds the mount that holds a folder, and the physical disks below that mount. Two folders that share a physical disk
fail together, so disk_add_steps.py uses this to recognise a disk that is already in use.
"""

from __future__ import annotations

import json
import os
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from ralnode.api import LocalError
from ralnode.cli import system

_BY_NUMBER: Final = Path("/sys/dev/block")


@dataclass(frozen=True, slots=True)
class Mount:
    """A mounted file system: its mount point, and the physical disks that hold it."""

    point: Path
    disks: frozenset[str]
    """The disks' kernel names, such as `sda`. Without a block device, this is the ZFS pool's name or the file system's
    device number.
    """


def mount_of(folder: Path) -> Mount:
    """Describe the mount that holds `folder`, which need not exist. Raises LocalError."""
    nearest = next(each for each in (folder, *folder.parents) if os.path.exists(each))  # noqa: PTH110  (false on EIO too)
    done = system.run(["findmnt", "--json", "--nofsroot", "-o", "TARGET,SOURCE,FSTYPE,MAJ:MIN", "--target", nearest])
    try:
        row = json.loads(done.stdout)["filesystems"][-1]  # a later mount hides those before it
    except (ValueError, LookupError):
        raise LocalError(f"cannot tell which disk {folder} is on: findmnt said {done.stderr.strip()!r}") from None
    source, number = row["source"] or "", row["maj:min"].strip()
    if row["fstype"] == "zfs":
        return Mount(Path(row["target"]), frozenset({source.partition("/")[0]}))
    if source.startswith("/dev/") and Path(source).is_block_device():  # btrfs and FUSE have made-up numbers
        device = Path(source).stat().st_rdev
        number = f"{os.major(device)}:{os.minor(device)}"
    entry = _BY_NUMBER / number
    return Mount(Path(row["target"]), disks_below(entry) if entry.exists() else frozenset({f"file system {number}"}))


def is_in_fstab(point: Path) -> bool:
    """Tell whether fstab names this mount point now. systemd knows the file only as it was at its last reload."""
    return system.run(["findmnt", "--fstab", "--mountpoint", point]).returncode == 0


def disks_below(entry: Path) -> frozenset[str]:
    """Follow a block device's entry in sysfs through partitions, LVM, LUKS, RAID and images to whole disks."""
    entry = entry.resolve()
    if (entry / "partition").exists():
        return disks_below(entry.parent)
    if below := list(entry.glob("slaves/*")):
        return frozenset().union(*map(disks_below, below))
    backing = entry / "loop/backing_file"
    if backing.exists() and (image := Path(os.fsdecode(backing.read_bytes().rstrip(b"\n")))).is_file():
        return mount_of(image).disks
    return frozenset({entry.name})

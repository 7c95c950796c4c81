"""The report that root writes for a node. It is also root's memory, against which the next readings are compared."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path

from ralnode.api.files import atomic_write
from ralnode.protocol.jsonable import read_record


@dataclass(frozen=True, slots=True)
class Reading:
    """One answer of a disk."""

    model: str = ""
    serial: str = ""
    failures: tuple[str, ...] | None = None
    """The faults that the disk itself declares. None means that it gave no verdict."""
    counts: dict[str, int] = field(default_factory=dict)
    """The counts of bad sectors and the like, by the words that name them."""


@dataclass(frozen=True, slots=True)
class DiskHistory:
    """Everything that is known about one physical disk."""

    device: str
    """The kernel's name, such as `sda`. It may change at a reboot."""
    hardware_id: str
    """The kernel's description of the hardware, by which a sleeping disk is recognised under another name."""
    reading: Reading = field(default_factory=Reading)
    lowest_counts: dict[str, int] = field(default_factory=dict)
    read_unix_ms: int = 0
    worsened_unix_ms: int = 0
    """The time of the latest reading with a new failure or a higher count."""
    unread_because: str = ""
    """The reason why the latest attempt gave no reading."""

    @property
    def warnings(self) -> tuple[str, ...]:
        """Describe the disk's failures, and each count that is above its lowest value."""
        grown = (
            f"{name} grew from {self.lowest_counts[name]:,} to {count:,}"
            for name, count in self.reading.counts.items()
            if count > self.lowest_counts.get(name, count)
        )
        return (*(self.reading.failures or ()), *grown)

    def with_reading(self, new: Reading, now_ms: int) -> DiskHistory:
        """Add a reading. A partial answer ends no warning, and does not renew an earlier pass."""
        old = self.reading
        failures = (old.failures or None) if new.failures is None else new.failures
        counts = old.counts | new.counts
        has_new_failure = not set(failures or ()) <= set(old.failures or ())
        has_grown = any(count > old.counts.get(name, count) for name, count in counts.items())
        return replace(
            self,
            reading=Reading(new.model or old.model, new.serial or old.serial, failures, counts),
            lowest_counts={name: min(count, self.lowest_counts.get(name, count)) for name, count in counts.items()},
            read_unix_ms=now_ms,
            worsened_unix_ms=now_ms if has_new_failure or has_grown else self.worsened_unix_ms,
            unread_because="",
        )


@dataclass(frozen=True, slots=True)
class NodeReport:
    """The disks beneath one data folder."""

    data_dir: str = ""
    disks: tuple[DiskHistory, ...] = ()
    remedy: str = ""
    """The commands that replace this node's disk."""
    note: str = ""
    """The reason why the disks could not be found."""
    absent: tuple[DiskHistory, ...] = ()
    """The disks that were beneath the folder earlier, the latest first. One may only be unmounted."""


def read_report(path: Path) -> NodeReport | None:
    """Return a report, or None if there is none yet. Raises LocalError."""
    return read_record(NodeReport, path)


def write_report(path: Path, report: NodeReport) -> None:
    """Write a report, which the node may read through the unit's group."""
    atomic_write(path, json.dumps(asdict(report)).encode(), 0o640)

"""The control command of the smart plugin, which `ralnode smart` and a machine's page send."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

COMMAND: Final = "smart.disks"
"""A third party's command cannot contain a dot, so this name takes none away."""


@dataclass(frozen=True, slots=True)
class SmartParams:
    """The parameters of the control command."""

    dismiss: bool = False
    """Whether to take the present warnings out of the status, until a disk gets worse."""


@dataclass(frozen=True, slots=True)
class DiskHealth:
    """The health of one physical disk."""

    device: str
    """The kernel's name, such as `sda`."""
    model: str
    serial: str
    state: str
    """One of `passed`, `warning`, `dismissed` and `unknown`."""
    warnings: tuple[str, ...]
    counts: dict[str, int]
    """The counts of bad sectors and the like."""
    read_unix_ms: int
    """The time of the last reading; 0 if there was none."""
    unread_because: str
    """The reason why the latest attempt gave no reading."""


@dataclass(frozen=True, slots=True)
class SmartAnswer:
    """The health of the disks beneath one node's data folder."""

    node: str
    disks: tuple[DiskHealth, ...]
    lines: tuple[str, ...]
    """The same in sentences, with the remedy or with the reason why no disk is known."""

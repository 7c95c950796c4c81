"""Puts the health of disks into words, for the status, the command and the page."""

from __future__ import annotations

import textwrap
from collections.abc import Sequence
from typing import Final

from ralnode.api.quantities import format_duration
from ralnode_smart.messages import DiskHealth

_FINDINGS_CHARS_MAX: Final = 170
"""The limit leaves room for the remedy in the 300 bytes that a node's record has for a problem."""


def describe_problem(disks: Sequence[DiskHealth], remedy: str) -> str:
    """Return the text of the problem, which ends with the remedy."""
    found = "; ".join(f"{_label(disk)}: {', '.join(disk.warnings)}" for disk in disks)
    return f"{textwrap.shorten(found, _FINDINGS_CHARS_MAX, placeholder=' …')}; to replace it, {remedy}"


def describe_disk(disk: DiskHealth, now_ms: int) -> str:
    """Return one line with a disk's state, its warnings or counts, and the age of its reading."""
    details = disk.warnings or [f"{name}: {count:,}" for name, count in disk.counts.items() if count]
    line = f"{_label(disk)}: {disk.state}" + (f" ({', '.join(details)})." if details else ".")
    if disk.read_unix_ms:
        line += f" It was read {format_duration(max(1, (now_ms - disk.read_unix_ms) // 1000))} ago."
    if disk.unread_because:
        line += f" The last attempt gave no reading: {disk.unread_because}."
    return line


def _label(disk: DiskHealth) -> str:
    return ", ".join(filter(None, (disk.device, disk.model, disk.serial and f"serial {disk.serial}")))

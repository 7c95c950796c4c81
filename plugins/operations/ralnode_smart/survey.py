"""The program of ralnode-smart.service, which reads the disks beneath each data folder and writes the nodes' reports.

It runs as root, and takes nothing from a node. The folders come from /etc/ralnode and the devices from the kernel, and
it opens no file in a data folder.
"""

from __future__ import annotations

import shlex
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from typing import Final

from ralnode.api import LocalError, UnavailableError
from ralnode.internal.system.access import configured_path
from ralnode.internal.system.devices import entry_of, mount_of
from ralnode.internal.system.layout import Layout
from ralnode.util.wall_clock import wall_ms
from ralnode_smart.report import DiskHistory, NodeReport, Reading, read_report, write_report
from ralnode_smart.smartctl import hardware_id, read_disk

_ABSENT_MAX: Final = 64
"""The number of former disks that a report remembers, which is enough for a large array."""


def main(root: Path) -> None:
    """Renew the reports of all nodes of the installation below `root`, and delete those of removed nodes."""
    layout = Layout(root)
    configs = {layout.smart_report(config): config for config in layout.configs}
    try:
        for path in set(layout.smart_dir.glob("*.json")) - configs.keys():
            path.unlink()
        with ThreadPoolExecutor(len(configs)) as pool:  # a disk that hangs must not hold up the other nodes' reports
            for task in [pool.submit(_renew_report, layout, config, path) for path, config in configs.items()]:
                task.result()
    except OSError as error:
        sys.exit(f"ralnode: cannot write the reports on the disks' health: {error}")


def _renew_report(layout: Layout, config: Path, path: Path) -> None:
    configured = configured_path(config, "data_dir")
    folder = layout.at(str(configured)) if configured else layout.state_dir(layout.unit_of(config))
    try:
        earlier = read_report(path) or NodeReport()
    except LocalError as error:
        sys.stderr.write(f"{error}; bad sectors are counted anew\n")
        earlier = NodeReport()
    disks = earlier.disks if earlier.data_dir == str(folder) else ()
    absent = [each for each in (*earlier.disks, *earlier.absent) if each not in disks]
    note = ""
    try:
        folder.stat()  # while its disk is not mounted, the system's disk must not be taken for it
        devices = sorted(mount_of(folder).disks)
        if any(entry_of(device).exists() for device in devices):
            disks, absent = _read_disks(devices, [*disks, *absent])
        else:
            note = f"the data folder is on {', '.join(devices)}, whose disks cannot be seen"
    except (OSError, LocalError) as error:
        note = f"the disks of the data folder were not found: {error}"
    write_report(path, NodeReport(str(folder), disks, _remedy(layout, config), note, tuple(absent[:_ABSENT_MAX])))
    results = [f"{each.device}: {', '.join(each.warnings) or each.unread_because or 'no warning'}" for each in disks]
    sys.stderr.write(f"{path.stem}: {note or '; '.join(results)}\n")


def _read_disks(
    devices: Sequence[str], earlier: Sequence[DiskHistory]
) -> tuple[tuple[DiskHistory, ...], list[DiskHistory]]:
    """Ask each disk, and continue its history. Return these histories, and the earlier ones that are left over."""
    found = []
    for device in devices:
        disk = DiskHistory(device, hardware_id(device))
        try:
            found.append(replace(disk, reading=read_disk(device)))
        except UnavailableError as error:
            found.append(replace(disk, unread_because=str(error)))
    unmatched, disks = list(earlier), []
    for disk in sorted(found, key=lambda each: not each.reading.serial):  # the certain matches come first
        history = replace(_take_history(disk, unmatched), device=disk.device, hardware_id=disk.hardware_id)
        if disk.unread_because:
            disks.append(replace(history, unread_because=disk.unread_because))
        else:
            disks.append(history.with_reading(disk.reading, wall_ms()))
    return tuple(sorted(disks, key=lambda each: each.device)), unmatched


def _take_history(disk: DiskHistory, unmatched: list[DiskHistory]) -> DiskHistory:
    """Remove the history of the same physical disk from `unmatched` and return it. A new disk gets an empty one."""
    if disk.reading.serial:
        matches = [each for each in unmatched if each.reading.serial == disk.reading.serial]
    else:
        matches = [each for each in unmatched if each.hardware_id == disk.hardware_id]
    if not matches:
        return replace(disk, reading=Reading())
    best = max(matches, key=lambda each: each.device == disk.device)
    unmatched.remove(best)
    return best


def _remedy(layout: Layout, config: Path) -> str:
    if config in layout.disk_configs:
        return f"run `sudo ralnode disk add NEW_DISK`, then `sudo ralnode disk remove {shlex.quote(config.stem)}`"
    return f"point data_dir in /{config.relative_to(layout.root)} at a new disk, then run `sudo ralnode install`"

"""A made-up machine for the smart plugin: a sysfs tree, and stand-ins for smartctl, findmnt and zpool.

The ATA and NVMe answers have the fields and exit codes that smartctl 7.3 gives for emulated disks.
"""

import json
import shlex

from ralnode.internal.system import devices
from ralnode.internal.system.layout import Layout
from ralnode_smart import survey
from ralnode_smart.report import read_report

PROGRAM = {"smartctl": {"version": [7, 3]}}


def attribute(number, name, raw, *, when_failed="", prefailure=False):
    rest = {"flags": {"prefailure": prefailure}, "raw": {"value": 65544, "string": str(raw)}}
    return {"id": number, "name": name, "when_failed": when_failed, **rest}


def ata(*more, passed=True, reallocated=0, serial="A1"):
    table = [attribute(5, "Reallocated_Sector_Ct", f"{reallocated} (0 1)"), *more]
    health = {"smart_status": {"passed": passed}, "ata_smart_attributes": {"table": table}}
    return {**PROGRAM, "model_name": "Example Disk", "serial_number": serial, **health}


def nvme(warning=0, errors=0):
    log = {"critical_warning": warning, "media_errors": errors}
    return {**PROGRAM, "smart_status": {"passed": not warning}, "nvme_smart_health_information_log": log}


class SmartMachine:
    """The main node's data folder begins on the partition sda1."""

    def __init__(self, root, monkeypatch):
        self.root, self.layout = root, Layout(root)
        for folder in ("bin", "answers", "sys/class/block", "etc/ralnode", "var/lib/ralnode.smart"):
            (root / folder).mkdir(parents=True)
        self.layout.state_dir("ralnode").mkdir(0o700)
        monkeypatch.setattr(devices, "SYSFS", root / "sys")
        monkeypatch.setenv("PATH", str(root / "bin"))  # so that no real smartctl can run
        self.program("smartctl", f'echo "$@" >>{root}/calls; for last; do :; done; . {root}/answers/${{last##*/}}')
        (root / "calls").touch()
        self.disk("sda")
        self.mount("/dev/sda1")

    def program(self, name, script):
        (self.root / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.root / "bin" / name).chmod(0o755)

    def disk(self, name, bus="ata1", vendor="ATA"):
        entry = self.root / "sys/devices" / bus / name
        partition = entry / (f"{name}p1" if name[-1].isdigit() else f"{name}1")
        (entry / "device/power").mkdir(parents=True)
        (entry / "device/vendor").write_text(f"{vendor:8}\n")
        (entry / "device/wwid").write_text(f"naa.{name}\n")
        partition.mkdir()
        (partition / "partition").touch()
        for each in (entry, partition):
            devices.entry_of(each.name).symlink_to(each)
        self.answer(ata(serial=name), device=name)

    def link(self, folder, *names):
        (self.root / "sys" / folder).mkdir(parents=True)
        for name in names:
            (self.root / "sys" / folder / name).symlink_to(devices.entry_of(name))

    def mount(self, source, kind="ext4"):
        row = {"target": "/", "source": source, "fstype": kind, "maj:min": "0:99"}
        self.program("findmnt", f"echo '{json.dumps({'filesystems': [row]})}'")

    def answer(self, document, code=0, device="sda"):
        text = document if isinstance(document, str) else json.dumps(document)
        (self.root / "answers" / device).write_text(f"printf %s {shlex.quote(text)}; exit {code}\n")

    def survey(self, unit="ralnode"):
        survey.main(self.root)
        return read_report(self.layout.smart_dir / f"{unit}.json")

    def read(self, document, code=0, device="sda"):
        """Let the only disk give this answer, and return its history."""
        self.answer(document, code, device)
        (disk,) = self.survey().disks
        return disk

    def calls(self):
        return (self.root / "calls").read_text().splitlines()

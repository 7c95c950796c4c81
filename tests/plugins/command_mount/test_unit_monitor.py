"""The status of the mounts' units. tests/system/scenarios/mounting.sh tests it under systemd."""

from dataclasses import replace
from pathlib import Path

import pytest

from ralnode.api.problems import MOUNT_DOWN, STRAY_FILES, Problem
from ralnode.internal.system.mount_units import MountUnit, parse_unit
from ralnode_command_mount.node.unit_monitor import GRACE_SECONDS, UnitMonitor

SHOWN = """\
Type=notify
NotifyAccess=main
ExecStart={ path=/bin/ralnode ; argv[]=/bin/ralnode mount /mnt/my films --socket /run/a --shared ; ignore_errors=no }
Id=films.service
ActiveState=activating
UnitFileState=enabled
"""
DOWN = MountUnit("films.service", Path("/mnt/my films"), Path("/run/a"), is_up=False, is_outdated=True)


def test_a_unit_is_recognised_by_its_command():
    assert parse_unit(SHOWN) == replace(DOWN, options=("--shared",))


@pytest.mark.parametrize("change", [("=enabled", "=masked"), ("=notify", "=oneshot"), ("mount /", "mount remote: /")])
def test_a_masked_unit_and_those_of_other_programs_are_ignored(change):
    assert parse_unit(SHOWN.replace(*change)) is None


@pytest.mark.parametrize("remedied", [[], [replace(DOWN, is_up=True)]], ids=["disabled", "started"])
def test_a_mount_is_reported_only_while_it_stays_down(remedied):
    monitor, reports = UnitMonitor(), []
    for step, units in enumerate(([DOWN], [DOWN], remedied, [DOWN]), 5):
        monitor.update(units, [], step * GRACE_SECONDS)
        reports.append(monitor.problems)
    assert reports == [[], [Problem(MOUNT_DOWN, 1, "films.service at /mnt/my films")], [], []]


def test_stray_files_are_reported_at_once():
    monitor = UnitMonitor()
    monitor.update([], [Path("/mnt/films.stray-1")], 0)
    assert monitor.problems == [Problem(STRAY_FILES, 1, "/mnt/films.stray-1")]

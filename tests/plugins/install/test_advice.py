"""`install` and `disk add` give advice that fits the machine. No test here reaches systemd."""

import json
from pathlib import Path
from unittest.mock import Mock

import pytest

from ralnode.api import LocalError
from ralnode.internal.system import devices, units
from ralnode.internal.system.devices import Mount
from ralnode.internal.system.layout import Layout
from ralnode.internal.system.step import Step
from ralnode_install import command, disk_add_steps, disk_checks, findings, node_units
from ralnode_install.plan import Plan


@pytest.fixture
def fstab(tmp_path, monkeypatch):
    """Return an fstab that systemd has not read yet."""
    monkeypatch.setattr(units, "systemctl", lambda *_arguments, **_options: "")
    monkeypatch.setattr("ralnode.internal.system.devices._FSTAB", tmp_path / "fstab")
    (tmp_path / "disk 2").mkdir()
    return tmp_path / "fstab"


@pytest.mark.parametrize(("prefix", "is_warned"), [("", False), ("#", True)])
def test_a_disk_that_was_just_added_to_fstab_gets_no_warning(fstab, tmp_path, monkeypatch, prefix, is_warned):
    fstab.write_text(f"{prefix}UUID=1234 {tmp_path}/disk\\0402/ ext4 nofail 0 2\n")
    point = tmp_path / "disk 2"
    monkeypatch.setattr(Path, "is_mount", lambda path: path == point)
    for module in (disk_checks, devices):
        monkeypatch.setattr(module, "mount_of", lambda _folder: Mount(point, frozenset()))
    monkeypatch.setattr(disk_add_steps, "_start_steps", Mock(return_value=[]))
    for name in ("_ask_main", "check_disk", "check_folder", "_plan_new"):
        monkeypatch.setattr(disk_add_steps, name, Mock())
    _, plan = disk_add_steps.plan_adding([Mock()], disk_add_steps.Request(point))
    assert any("is not in /etc/fstab" in note for note in plan.notes) == is_warned


def test_a_disk_that_was_just_added_to_fstab_must_be_mounted(fstab, tmp_path):
    fstab.write_text(f"UUID=1234 {tmp_path}/disk\\0402 ext4 nofail 0 2\n")
    with pytest.raises(LocalError, match="disk 2 is not mounted"):
        disk_add_steps.data_folder(tmp_path / "disk 2")


@pytest.mark.parametrize("case", ["started", "dry run", "no systemd", "json"])
def test_install_names_the_next_steps_once_the_service_runs(layout, program, monkeypatch, capsys, case):
    monkeypatch.setattr(Layout, "is_running_system", case != "no systemd")
    monkeypatch.setattr(node_units, "runs_now_and_at_boot", lambda _unit: True)
    answer = Mock(nodes=["me"], findings=(), link="")
    monkeypatch.setattr(findings, "NodeClient", lambda _sockets: Mock(ask=lambda *_: answer))
    results = {
        "this_program": program, "global_options": Mock(json=case == "json"), "_plan_moves": Plan(), "check": None,
        "install_steps": [Step("start it", Mock())], "refuse_given": None, "refuse_without_root": None,
    }  # fmt: skip
    for name, result in results.items():
        monkeypatch.setattr(command, name, Mock(return_value=result))
    command.command(Mock(), now=True, dry_run=case == "dry run", root=layout.root)
    printed = capsys.readouterr().out
    for word in ("invite", "join", "user add NAME --admin"):
        assert (f"sudo ralnode {word}" in printed) == (case == "started")
    assert case != "json" or json.loads(printed)["steps"]

"""All nodes of an installation have one host. tests/system/scenarios/hosts.sh shows the same with real services."""

import socket
from pathlib import Path
from unittest.mock import Mock, call

import pytest
from page.status import node

from ralnode.cli import system
from ralnode.cli.client import NodeClient
from ralnode.core.config import effective, host
from ralnode.core.config.derived import info_of, settings_of
from ralnode.core.config.disk_host import DISK_HEAD
from ralnode.core.config.effective import load
from ralnode.identity.last_start import record_start
from ralnode.internal.system.config_file import read_settings
from ralnode_install import disk_add_steps, disk_settings, host_sharing
from ralnode_install.disks import Disk

DERIVED = "0123456789abcdef"


class Computer:
    def __init__(self, layout, monkeypatch):
        self.layout, self._patch = layout, monkeypatch
        self.file, self.boot_id = layout.at("/run/ralnode.host"), layout.at("/boot_id")
        self.machine_id = layout.at("/etc/machine-id")
        self.file.parent.mkdir()
        layout.config_dir.mkdir()
        layout.config.touch()
        self.boot_id.write_text("first boot")
        self.machine_id.write_text("first id")
        monkeypatch.setattr(host, "_MACHINE_ID_FILES", (str(self.machine_id),))
        monkeypatch.setattr(host, "_BOOT_ID_FILE", str(self.boot_id))
        monkeypatch.setattr(effective, "SYSTEM_FILE", layout.config)

    def rename(self):
        self._patch.setattr(socket, "gethostname", lambda: "renamed")

    def change_id(self):
        self.machine_id.write_text("second id")

    def run_by_hand(self, config=None):
        """Return the record with which a node starts."""
        with self._patch.context() as patch:
            patch.setattr(host, "SHARED_FILE", self.file)
            options = load({}, path=config or self.layout.config).node
            return info_of(bytes(32), settings_of(options, Path(), 1, ()), (), 0)

    def start_service(self, config=None):
        host_sharing.main(self.layout.root)
        with self._patch.context() as sandbox:
            sandbox.setattr(host, "_BOOT_ID_FILE", "/hidden")
            return self.run_by_hand(config)

    def disk(self, text):
        file = self.layout.config_dir / "disk2.toml"
        file.write_text(text)
        return file


@pytest.fixture
def computer(layout, monkeypatch):
    return Computer(layout, monkeypatch)


@pytest.mark.parametrize("change", [Computer.rename, Computer.change_id])
def test_the_host_is_derived_once_for_each_boot(computer, change):
    before = computer.run_by_hand().host
    assert not computer.file.exists()
    assert computer.start_service().host == before
    change(computer)
    assert computer.start_service().host == computer.run_by_hand().host == before
    computer.file.unlink()
    assert computer.start_service().host == host.derive_host() != before


def test_a_node_knows_its_kernel_inside_the_sandbox(computer):
    by_hand = computer.run_by_hand()
    assert computer.start_service().boot_id == by_hand.boot_id != ""


@pytest.mark.parametrize("text", ["", "[]", '{"host": "x", "boot_id": ""}', f'{{"host": "{DERIVED}", "boot_id": "0"}}'])
def test_a_damaged_file_and_one_of_another_boot_are_replaced(computer, text):
    computer.file.write_text(text)
    assert computer.run_by_hand().host == computer.start_service().host == host.derive_host()
    assert host.read_shared(computer.file)


def test_of_two_nodes_that_start_together_the_first_decides(computer, monkeypatch):
    def other_node_is_faster():
        computer.file.write_bytes(host.SharedHost(DERIVED, host.visible_boot_id()).encode())
        return "f" * 16

    monkeypatch.setattr(host, "derive_host", other_node_is_faster)
    assert computer.start_service().host == DERIVED


@pytest.mark.parametrize("running", [DERIVED, "rack"])
def test_an_upgrade_keeps_the_derived_host_of_a_node_that_still_runs(computer, monkeypatch, running):
    control = computer.layout.control_socket(computer.disk(""))
    control.parent.mkdir()
    control.touch()
    nodes = [node("attic", host="f" * 16, is_me=False), node("nas-disk2", host=running, is_me=True)]
    monkeypatch.setattr(NodeClient, "ask", lambda *_: Mock(nodes=nodes))
    assert computer.start_service().host == (DERIVED if running == DERIVED else host.derive_host())


@pytest.mark.parametrize(
    ("main", "disk", "expected"),
    [
        ("", f'{DISK_HEAD}\n[node]\nhost = "{DERIVED}"\n', ""),
        ('host = "rack"', f'{DISK_HEAD}\n[node]\nhost = "{DERIVED}"\n', "rack"),
        (f'host = "{DERIVED}"', f'{DISK_HEAD}\n[node]\nhost = "{DERIVED}"\n', DERIVED),
        ('host = "rack"', f"{DISK_HEAD}\n[node]\n", "rack"),
        ('host = "rack"', "[node]\n", "rack"),
        ('host = "rack"', f'{DISK_HEAD}\n[node]\nhost = "shelf"\n', "shelf"),
        ("", f'{DISK_HEAD}\n[node]\nhost = "{DERIVED}"  # as the hypervisor\n', DERIVED),
        ("", f'[node]\nhost = "{DERIVED}"\n', DERIVED),
    ],
)
def test_a_disk_ignores_a_saved_host_and_keeps_the_owners(computer, main, disk, expected):
    computer.layout.config.write_text(f"[node]\n{main}\n")
    assert computer.start_service(computer.disk(disk)).host == (expected or host.derive_host())


@pytest.mark.parametrize(
    ("before", "after", "is_restarted"),
    [
        ("", 'host = "rack"', True),
        ('host = "rack"', 'host = "shelf"', True),
        ('host = "rack"', "", True),
        ('host = "rack"', 'host = "rack"\nzone = "attic"', False),
        ('host = "rack"', "no toml [", False),
        ('host = "rack"', "host = 5", False),
    ],
)
def test_the_running_nodes_restart_once_when_the_host_setting_changes(
    computer, monkeypatch, before, after, is_restarted
):
    systemctl = Mock(return_value=Mock(returncode=0))
    monkeypatch.setattr(system, "systemctl", systemctl)
    layout = computer.layout
    layout.config.write_text(f"[node]\n{before}\n")
    host_sharing.main(layout.root)
    derived = host.read_shared(computer.file).host
    control = layout.control_socket(computer.disk(""))
    control.parent.mkdir()
    control.touch()
    (layout.config_dir / "stopped.toml").touch()

    computer.rename()
    layout.config.write_text(f"[node]\n{after}\n")
    host_sharing.main(layout.root)
    host_sharing.main(layout.root)

    assert systemctl.call_args_list == ([call("try-restart", "--no-block", "ralnode@disk2")] if is_restarted else [])
    assert host.read_shared(computer.file).host == derived


@pytest.mark.parametrize("slip", ["host = rack", "host = 5"])
def test_a_disk_keeps_the_owners_host_while_the_main_file_has_a_slip(computer, slip):
    computer.layout.config.write_text('[node]\nhost = "rack"\n')
    main = computer.start_service()
    computer.layout.config.write_text(f"[node]\n{slip}\n")
    assert computer.start_service(computer.disk(f"{DISK_HEAD}\n[node]\n")).host == main.host == "rack"


def test_a_disk_starts_with_a_warning_if_the_main_file_is_damaged(computer):
    computer.layout.config.write_text("no toml [")
    (warning,) = load({}, path=computer.disk(f"{DISK_HEAD}\n[node]\n")).warnings
    assert f"cannot read the host in {computer.layout.config}" in warning


@pytest.mark.parametrize(
    ("running", "in_file", "in_drop_in"),
    [(DERIVED, "", ""), ("rack", "rack", ""), ("former", "rack", ""), ("rack", "", "rack"), (DERIVED, "", DERIVED)],
)
def test_disk_add_saves_only_a_host_that_a_drop_in_sets(computer, running, in_file, in_drop_in):
    layout = computer.layout
    layout.config.write_text(f'[node]\nhost = "{in_file}"\n')
    environ = {"STATE_DIRECTORY": str(layout.state_dir("ralnode")), "RALNODE_HOST": in_drop_in}
    record_start(load(environ, path=layout.config), environ)
    pool = Mock(main=Disk.read(layout, layout.config), me=node("nas", host=running, zone=""))
    text = disk_settings.configuration(read_settings(layout.config), disk_add_steps._location(pool))
    assert ("\nhost =" in text) == bool(in_drop_in)
    assert load({}, path=computer.disk(text)).node.host == (in_drop_in or in_file)

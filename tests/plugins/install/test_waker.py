"""The waker restarts a node when its disk or its key returns. tests/support/services/encryption_lab.py adds systemd."""

import os
from pathlib import Path

import pytest
from disks.loose_disk import LooseDisk

from ralnode.cli.plugin_commands import find_daemon
from ralnode.identity import fscrypt
from ralnode.identity.identity import open_identity
from ralnode.internal.system.disk_key import DiskKey
from ralnode.internal.system.layout import Layout
from ralnode_install import waker
from ralnode_install.encryption.steps import KERNEL_FEATURE

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.geteuid() != 0, reason="only root may mount a disk")]
KEY = DiskKey(b"0123456789abcdef")


class Machine:
    """A tree with the disk `two`, and a waker whose calls of systemctl are recorded."""

    def __init__(self, root, disk, monkeypatch):
        self.layout, self.disk, self.point = Layout(root), disk, disk.mount(root / "mnt/two")
        self.folder = self.point / "ralnode"
        self.folder.mkdir()
        self.layout.config_dir.mkdir(parents=True)
        self.layout.config_of("two").write_text(f'[node]\ndata_dir = "{self.folder}"\n')
        self.unit, self._calls = {"UnitFileState": "enabled", "ActiveState": "inactive"}, []
        monkeypatch.setattr(waker.units, "show", lambda _, name: self.unit[name])
        monkeypatch.setattr(waker.units, "systemctl", lambda *words, **_: self._calls.append(words))
        self._waker = waker.Waker(self.layout)

    def restarted(self):
        self._calls.clear()
        assert self._waker.check()
        return [words[-1] for words in self._calls if words[0] == "restart"]

    def replug(self):
        assert self.restarted() == []
        self.disk.unmount()
        assert self.restarted() == []
        self.disk.mount(self.point)


@pytest.fixture
def machine(tmp_path, monkeypatch):
    with LooseDisk() as disk:
        yield Machine(tmp_path, disk, monkeypatch)


def test_a_node_is_restarted_once_when_its_disk_returns(machine):
    open_identity(machine.folder)
    machine.replug()
    assert machine.restarted() == ["ralnode@two"]
    assert machine.restarted() == []


def test_a_disabled_node_stays_off(machine):
    open_identity(machine.folder)
    machine.unit["UnitFileState"] = "disabled"
    machine.replug()
    assert machine.restarted() == []


@pytest.mark.parametrize(
    ("state", "mount_jobs", "restarted"),
    [
        ("inactive", "", []),
        ("inactive", "412 mnt-two.mount stop waiting\n", ["ralnode@two"]),
        ("failed", "", ["ralnode@two"]),
        ("active", "", ["ralnode@two"]),
    ],
)
def test_only_a_node_that_the_owner_has_stopped_stays_off(machine, tmp_path, state, mount_jobs, restarted):
    open_identity(machine.folder)
    machine.unit["ActiveState"] = state
    (tmp_path / "run").mkdir()
    (tmp_path / "run/ralnode@two.stopped").write_text(mount_jobs)
    machine.replug()
    assert machine.restarted() == restarted


def test_a_disk_without_a_node_starts_nothing(machine):
    machine.replug()
    assert machine.restarted() == []


@pytest.mark.skipif(not KERNEL_FEATURE.exists(), reason="this kernel cannot encrypt folders on ext4")
def test_a_late_key_restarts_only_a_locked_node(machine, tmp_path):
    fscrypt.add_key(machine.folder, KEY.kernel_key)
    fscrypt.set_policy(machine.folder, KEY.identifier)
    on_stick = tmp_path / "key"
    machine.layout.disk_key.parent.mkdir(parents=True)
    machine.layout.disk_key.symlink_to(on_stick)
    assert machine.restarted() == []
    on_stick.touch()
    assert machine.restarted() == []

    on_stick.unlink()
    machine.replug()
    assert machine.restarted() == ["ralnode@two"]  # which fails, as the key is missing
    on_stick.touch()
    assert machine.restarted() == ["ralnode@two"]
    assert machine.restarted() == []


@pytest.mark.parametrize("unit", ["ralnode.service", "ralnode@.service"])
def test_the_nodes_start_the_waker_which_ends_if_there_is_no_data_disk(unit, tmp_path):
    units = Path(__file__).parents[3] / "systemd"
    assert "\nWants=ralnode-waker.service\n" in (units / unit).read_text()
    assert "*.mount\" >/run/%N.stopped'\n" in (units / unit).read_text()
    assert "\nExecStart=/usr/bin/ralnode --wake-nodes /\n" in (units / "ralnode-waker.service").read_text()
    find_daemon("wake-nodes")(tmp_path)

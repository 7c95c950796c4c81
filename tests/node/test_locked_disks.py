"""The status, the page and `doctor` call a locked disk locked, on its own machine and on the others."""

import os
from functools import partial

import pytest
from disks.loose_disk import LooseDisk
from pools.spawned_pool import Pool
from waits import wait_for

from ralnode.api import ClusterStatus
from ralnode.identity import fscrypt
from ralnode.internal.system.disk_key import DiskKey
from ralnode.status.text import full_text
from ralnode_install.encryption.steps import KERNEL_FEATURE
from ralnode_ui_web.repairs import repairs

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(os.geteuid() != 0 or not KERNEL_FEATURE.exists(), reason="this needs root and fscrypt"),
]
KEY = DiskKey(b"0123456789abcdef")


def status_of(machine):
    return machine.client.ask(ClusterStatus, "status")


def test_a_locked_disk_is_called_locked_until_it_is_unlocked(tmp_path):
    with LooseDisk() as disk, Pool() as pool:
        box, second, attic = map(pool.machine, ("box", "box-two", "attic"))
        second.host = box.host
        (tmp_path / "etc/ralnode").mkdir(parents=True)
        box.config = box.config.rename(tmp_path / "etc/ralnode/ralnode.toml")
        second.config = second.config.rename(tmp_path / "etc/ralnode/two.toml")
        folder = disk.mount(tmp_path / "two") / "ralnode"
        folder.mkdir()
        fscrypt.add_key(folder, KEY.kernel_key)
        fscrypt.set_policy(folder, KEY.identifier)
        second.data.symlink_to(folder)
        for machine in pool.members:
            machine.variables = {"RALNODE_NO_ENCRYPT": "1"}
            machine.start()
        box.add("letter", b"Dear family", "--copies", "3")
        pool.wait_until_connected()

        second.kill()
        disk.unmount()
        disk.mount(tmp_path / "two")
        for machine in (box, attic):
            wait_for(lambda machine=machine: "(box-two)" in full_text(status_of(machine)))
            wait_for(lambda machine=machine: b"offline" not in machine.run("nodes"))
            page = " ".join(f"{each.title} {each.text}" for each in repairs(status_of(machine)))
            doctor = machine.attempt("doctor").stdout.decode()
            for text in (machine.attempt("status").stdout.decode(), doctor, page):
                words = " ".join(text.lower().split())
                assert "1 disk is locked" in words and "sudo ralnode disk unlock" in words, text
                assert "switch on" not in words and "forget" not in words, text
                assert "offline" not in words and "start that node" not in words, text
            # A node's record follows its status a moment later.
            ask_locked_node = partial(machine.attempt, "--node", "box-two", "status")
            wait_for(lambda ask=ask_locked_node: b"box-two is locked" in ask().stderr)

        fscrypt.add_key(folder, KEY.kernel_key)
        wait_for(lambda: "lock" not in full_text(status_of(attic)))

"""The power fails under a whole node, just after it has answered. Its blocks, names and keys must all be on the disk."""

import os
import stat
import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path

import pytest
from disks.power_cut import powered_disk
from mounting.mounts import Mount, needs_fuse
from pools.entrances import USABLE_ENTRANCES, Entrances
from pools.spawned_node import CURRENT, SpawnedNode
from waits import free_port

from ralnode.api import NotFoundError

CONFIG = """\
[node]
name = "attic"
data_dir = "{data}"
capacity = "200 MB"
listen_host = "127.0.0.1"
transport_port = 0
gossip_port = 0
page_port = {page}
[use]
discovery = ["static"]
gateway = ["webdav", "s3"]
[gateway.webdav]
port = {webdav}
[gateway.s3]
port = {s3}
"""
ENTRANCES = [each for each in USABLE_ENTRANCES if each != "watcher"]
"""The watcher acknowledges nothing, and would store its file again after the restart."""

pytestmark = pytest.mark.slow


@pytest.fixture
def disk(tmp_path):
    with powered_disk(tmp_path, 2 << 30) as made:
        yield made


@pytest.fixture
def ports():
    return {name: free_port() for name in ("page", "webdav", "s3")}


@pytest.fixture
def node(disk, ports):
    with tempfile.TemporaryDirectory(prefix="ral-", dir="/tmp") as folder:
        made = SpawnedNode(CURRENT, Path(folder), "run")
        made.configure(CONFIG.format(data=disk.folder / "data", **ports))
        try:
            yield made.start()
        finally:
            made.kill()


def test_every_acknowledged_change_outlasts_a_power_cut(disk, node, ports):
    with closing(Entrances(node.client, ports, node.folder)) as entrances:
        files = {}

        def write(entrance, path, size_bytes):
            files[path] = os.urandom(size_bytes)
            entrances.write(entrance, path, files[path])

        def cut_power_and_compare():
            disk.cut_power()
            node.kill()
            entrances.close()
            disk.restore_power()
            node.start()
            assert [each["name"] for each in node.ask("status")["entries"]] == ["home"], node.new_log()
            entrances.await_open()
            assert [path for path, data in files.items() if entrances.read(path) != data] == []

        for entrance in ENTRANCES:
            write(entrance, f"home/large-{entrance}", 1_300_000)
            write(entrance, f"home/small-{entrance}", 1000)
        cut_power_and_compare()

        write("webdav", "home/small-webdav", 2000)
        node.ask("mv", old="home/large-cli", new="home/moved")
        files["home/moved"] = files.pop("home/large-cli")
        node.ask("rm", path="home/small-cli")
        removed = files.pop("home/small-cli")
        write("s3", "home/last", 1000)
        cut_power_and_compare()

        for path in ("home/large-cli", "home/small-cli"):
            with pytest.raises(NotFoundError):
                node.ask("cid", path=path)
        node.ask("undelete", path="home/small-cli")
        assert entrances.read("home/small-cli") == removed


@needs_fuse
def test_a_power_cut_takes_at_most_the_attributes_that_were_changed_after_the_last_fsync(disk, node):
    script = "umask 22; echo one >synced; echo two >late; chmod 600 synced; sync synced; chmod 600 late"
    with Mount(node) as mount:
        subprocess.run(["sh", "-ec", f'cd "$0"; {script}', mount.path], check=True)
        disk.cut_power()
        node.kill()
    disk.restore_power()
    node.start()
    with Mount(node) as mount:
        found = {file.name: (file.read_text(), stat.S_IMODE(file.stat().st_mode)) for file in mount.path.iterdir()}
    assert found["synced"] == ("one\n", 0o600)
    assert found["late"] in (("two\n", 0o600), ("two\n", 0o644))
    assert [problem for each in node.ask("status")["nodes"] for problem in each["problems"]] == []


@needs_fuse
def test_a_power_cut_keeps_a_commit_of_sqlite_and_brings_back_only_the_last_deleted_files(disk, node):
    commit = "import sqlite3; sqlite3.connect('db').executescript('CREATE TABLE t(a); INSERT INTO t VALUES (7)')"
    count = "import sqlite3; assert sqlite3.connect('db').execute('SELECT a FROM t').fetchall() == [(7,)]"

    def cut_power_after(script):
        with Mount(node) as mount:
            subprocess.run(["sh", "-ec", f'cd "$0"; {script}', mount.path, sys.executable], check=True)
            disk.cut_power()
            node.kill()
        disk.restore_power()
        node.start()

    cut_power_after(f'for n in 1 2 3 4 5; do echo $n >$n; done; rm 1; "$1" -c "{commit}"')
    cut_power_after(f'test ! -e 1; "$1" -c "{count}"; rm 2 3 4 5')
    with Mount(node) as mount:
        found = [file.read_text() for file in sorted(mount.path.glob("?"))]
    assert found == ["2\n", "3\n", "4\n", "5\n"][4 - len(found) :]

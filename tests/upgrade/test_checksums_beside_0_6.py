"""Release 0.6.0 works with a store that has checksums, and today's program fills in those that it leaves out."""

import random
import sqlite3
from contextlib import closing

import pytest
from pools.spawned_node import SOURCE
from releases.installed import V0_6, release
from waits import wait_for

from ralnode.api.limits import MIB

pytestmark = pytest.mark.slow
LEAF_COUNT = 3


def checksum_count(machine):
    with closing(sqlite3.connect(f"{(machine.data / 'index.db').as_uri()}?mode=ro", uri=True)) as index:
        return index.execute("SELECT count(checksum) FROM blocks").fetchone()[0]


def test_a_store_with_checksums_goes_back_to_0_6_and_forth(pool):
    machine = pool.machine("attic", joins=False)
    contents = {name: random.Random(name).randbytes(LEAF_COUNT * MIB) for name in ("new", "old")}

    def add(name):
        (machine.folder / name).write_bytes(contents[name])
        machine.run("add", machine.folder / name)

    def read_all():
        for name, content in contents.items():
            (copy := machine.folder / "copy").unlink(missing_ok=True)
            machine.run("get", name, "-o", copy)
            assert copy.read_bytes() == content

    machine.start(SOURCE)
    add("new")
    machine.stop()

    machine.start(release(V0_6))
    add("old")
    read_all()
    machine.stop()

    machine.start(SOURCE)
    assert checksum_count(machine) == LEAF_COUNT
    read_all()
    wait_for(lambda: checksum_count(machine) == 2 * LEAF_COUNT)
    assert "reading all blocks again" not in machine.read_log()

"""A deferred commit neither changes what commands answer, nor makes an unrelated `fsync` wait."""

import os

import pytest
from mounting.mounts import Mount, needs_fuse
from pools.spawned_pool import Pool

pytestmark = needs_fuse


@pytest.fixture(scope="module")
def machines():
    with Pool() as pool:
        writer, peer = pool.machine("writer").start(), pool.machine("peer").start()
        pool.settle(0)
        with Mount(writer) as mount:
            yield mount, peer


def test_a_file_that_the_second_machine_lists_is_in_its_status_too(machines):
    mount, peer = machines
    for number in range(20):
        (mount / str(number)).write_bytes(os.urandom(99))
        listed = {each["path"] for each in peer.ask("list", path="")["entries"]}
        assert listed <= {each["name"] for each in peer.ask("entries")["entries"]}
    assert listed


def test_fsync_of_an_unchanged_file_does_not_need_the_node(machines):
    mount, _ = machines
    (mount / "read").write_bytes(b"unchanged")
    with (mount / "read").open("rb") as file:
        assert file.read() == b"unchanged"
        os.fsync(file)
        mount.node.stop()
        try:
            os.fsync(file)
        finally:
            mount.node.start()

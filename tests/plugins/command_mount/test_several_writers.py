"""One writer does not undo or thin out what another has done, on the same mount or elsewhere."""

import os
import re
import stat
from pathlib import Path

import pytest
from mounting.clients import contents, opened, versions, write_synced
from mounting.mounts import Mount, needs_fuse
from pools.spawned_pool import Pool
from waits import wait_for

pytestmark = [pytest.mark.slow, needs_fuse]


@pytest.fixture(scope="module")
def mounts():
    """Two mounts of one node. The second shows files without a stored owner as another user's."""
    with Pool() as pool:
        machine = pool.machine("solo").start()
        other_user = ("--uid", "4321") if os.geteuid() == 0 else ()
        with Mount(machine) as one, Mount(machine, *other_user, name="other") as other:
            yield one, other


def test_a_write_keeps_the_permissions_that_were_set_elsewhere_meanwhile(mounts):
    one, other = mounts
    (one / "diary").write_text("old")
    with (one / "diary").open("r+") as file:
        (other / "diary").chmod(0o600)
        os.setxattr(file.fileno(), "user.tag", b"mine")
        file.write("new")
    assert (other / "diary").read_text() == "new"
    assert stat.S_IMODE((other / "diary").stat().st_mode) == 0o600
    assert os.getxattr(other / "diary", "user.tag") == b"mine"


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as another owner")
def test_a_setuid_program_never_changes_its_owner_between_mounts(mounts):
    one, other = mounts
    (other / "program").write_text("#!/bin/sh")
    os.chown(other / "program", 4321, -1)
    (other / "program").chmod(0o4755)
    found = (one / "program").stat()
    assert (found.st_uid, stat.S_IMODE(found.st_mode)) == (4321, 0o4755)


def test_a_save_stays_in_the_history_although_another_program_has_the_file_open(mounts):
    one, _ = mounts
    (one / "shared").write_text("first")
    with (one / "shared").open("r+", buffering=1) as holder:
        with opened(one / "shared", "wb") as saver:
            write_synced(saver, 0, b"good")
        (one / "shared").stat()
        holder.write("overwritten")
    wait_for(lambda: not any(each["is_held"] for each in versions(one.node, "shared")))
    kept = [each for each in one.node.json("log", "shared")["versions"] if each["size_bytes"] == len("good")]
    assert len(kept) == 1


def test_a_writer_follows_its_conflict_copy_when_that_is_renamed(mounts):
    one, other = mounts
    (one / "plans").mkdir()
    (one / "plans/list").write_text("")
    with (
        (one / "plans/list").open("ab", buffering=0) as first,
        (other / "plans/list").open("ab", buffering=0) as second,
    ):
        one.node.add("plans", {"list": b"from elsewhere"}, "--replace")
        first.write(b"first")
        second.write(b"second")
        os.fsync(first.fileno())
        os.fsync(second.fileno())
        assert (one / "plans/list").read_bytes() == b"from elsewhere"
        copies = {each.read_bytes(): each for each in (one / "plans").iterdir() if each.name != "list"}
        assert all(re.fullmatch(r"list \(from solo, [-\d]+ \d\d\.\d\d( 2)?\)", each.name) for each in copies.values())
        copies[b"first"].rename(one / "plans/list")
        first.write(b", and more")
    assert sorted(each.read_bytes() for each in (other / "plans").iterdir()) == [b"first, and more", b"second"]


def test_a_truncation_by_name_and_a_reopened_descriptor_meet_a_version_from_elsewhere(mounts):
    one, other = mounts
    (one / "stale").mkdir()
    (one / "stale/file").write_text("old")
    descriptor = os.open(one / "stale/file", os.O_PATH)
    (other / "stale/file").write_text("changed elsewhere")
    os.truncate(one / "stale/file", 7)
    assert contents(other / "stale") == {"file": b"changed"}
    (other / "stale/file").write_text("changed again, and longer")
    assert Path(f"/proc/self/fd/{descriptor}").read_text() == "changed again, and longer"
    os.close(descriptor)

"""A program hears of every write that the pool refuses, and what `close` or `fsync` has answered is in the pool."""

import errno
import os
import subprocess

import pytest
from mounting.clients import (
    MIB,
    a_moment_ago,
    contents,
    fails_with,
    opened,
    patched,
    snapshot,
    wait_for_content,
    write_synced,
)
from mounting.mounts import Mount, needs_fuse
from pools.spawned_pool import Pool
from waits import wait_for

pytestmark = [pytest.mark.slow, needs_fuse]


@pytest.fixture(scope="module")
def mount():
    """The mount of a small machine that is alone."""
    with Pool() as pool:
        machine = pool.machine("solo")
        machine.config.write_text(machine.config.read_text().replace("400 MB", "40 MB"))
        with Mount(machine.start()) as mount:
            yield mount
        assert "Traceback" not in machine.read_log(), machine.read_log()


@pytest.fixture
def folder(mount):
    (found := mount / os.urandom(4).hex()).mkdir()
    yield found
    mount.node.ask("rm", path=found.name, now=True)


def set_quota(mount, folder, quota_bytes):
    mount.node.ask("set", path=folder.name, settings={"quota_bytes": quota_bytes})


def write_until_refused(file, code, piece_bytes=MIB):
    """Write until a write fails with this errno, and return what was accepted before."""
    accepted = bytearray()
    with fails_with(code):
        for _ in range(60):
            accepted += (data := os.urandom(piece_bytes))[: file.write(data)]
    return accepted


def assert_room_is_free_again(mount):
    """Write a file that fits only if nothing of a refused write is left."""
    (mount / "proof").write_bytes(data := os.urandom(20 * MIB))
    assert (mount / "proof").read_bytes() == data
    mount.node.ask("rm", path="proof", now=True)


def test_a_full_pool_fails_the_write_stores_what_was_accepted_and_keeps_the_old_version(mount, folder):
    (folder / "file").write_bytes(b"old")
    moment = a_moment_ago(mount.node, folder.name)
    with opened(folder / "file", "wb") as file:
        accepted = write_until_refused(file, errno.ENOSPC)
        file.close()
    assert len(accepted) > 25 * MIB and mount.node.read(f"{folder.name}/file") == accepted
    assert contents(snapshot(mount, moment) / folder.name) == {"file": b"old"}
    assert f"{folder.name}/file: " in mount.read_log()
    mount.node.ask("rm", path=f"{folder.name}/file", now=True)
    assert_room_is_free_again(mount)


@pytest.mark.parametrize("quota_bytes", [200_000, 3_000_000, 20_000_000], ids=["one leaf", "in memory", "staged"])
def test_a_quota_fails_the_first_write_that_exceeds_it(mount, folder, quota_bytes):
    set_quota(mount, folder, quota_bytes)
    with opened(folder / "file", "wb") as file:
        accepted = write_until_refused(file, errno.EDQUOT, quota_bytes // 20)
        file.close()
    assert len(accepted) == quota_bytes and contents(folder) == {"file": accepted}


def test_after_a_refused_edit_the_next_open_reads_the_stored_version_and_not_the_kernels_pages(mount, folder):
    (folder / "file").write_bytes(old := os.urandom(150_000))
    set_quota(mount, folder, 200_000)
    with opened(folder / "file") as file:
        assert file.read() == old
        with fails_with(errno.EDQUOT):
            os.pwrite(file.fileno(), b"refused", 5)
    assert (folder / "file").read_bytes() == old


def test_mv_keeps_its_source_if_the_pool_refuses_the_copy(mount, folder, tmp_path):
    set_quota(mount, folder, 200_000)
    (tmp_path / "only").write_bytes(data := os.urandom(2 * MIB))
    done = subprocess.run(["mv", tmp_path / "only", folder], capture_output=True, text=True, env={"LC_ALL": "C"})
    assert done.returncode == 1 and "quota" in done.stderr
    assert contents(tmp_path) == {"only": data}


def test_df_shows_the_quota(mount, folder):
    set_quota(mount, folder, 100 * 4096)
    (folder / "file").write_bytes(os.urandom(30 * 4096))
    space = os.statvfs(folder)
    assert (space.f_frsize, space.f_blocks, space.f_bavail) == (4096, 100, 70)


def test_a_name_or_path_that_is_too_long_is_refused_at_once(folder):
    deep = folder.joinpath(*["d" * 250] * 4)
    deep.mkdir(parents=True)
    (folder / "file").write_bytes(b"stays")
    for path in (deep / ("f" * 50), folder / ("f" * 256)):
        for make in (path.touch, path.mkdir, lambda: path.symlink_to("x"), lambda: (folder / "file").rename(path)):  # noqa: B023
            with fails_with(errno.ENAMETOOLONG):
                make()
    (folder / ("e" * 100)).mkdir()
    with fails_with(errno.ENAMETOOLONG):
        (folder / ("d" * 250)).rename(folder / ("e" * 100) / ("d" * 250))
    assert deep.is_dir() and (folder / "file").read_bytes() == b"stays"


def test_hard_links_and_attributes_that_cannot_be_stored_are_refused(folder):
    (file := folder / "file").write_bytes(b"one name")
    with fails_with(errno.EPERM):
        os.link(file, folder / "other")
    with fails_with(errno.ENOSPC):
        os.setxattr(file, "user.large", bytes(2000))
    with fails_with(errno.EOPNOTSUPP):
        os.setxattr(file, "trusted.note" if os.geteuid() == 0 else "other.note", b"x")
    with fails_with(errno.EFBIG):
        os.truncate(file, 1 << 50)
    assert (contents(folder), os.listxattr(file), file.stat().st_nlink) == ({"file": b"one name"}, [], 1)


def test_a_file_that_was_saved_by_renaming_and_then_deleted_stays_deleted(mount, folder):
    (folder / "f").write_text("old")
    (folder / "f.lock").write_text("new")
    (folder / "f.lock").rename(folder / "f")
    (folder / "f").unlink()
    assert not contents(folder)
    assert {each["path"] for each in mount.node.ask("trash", path=folder.name)["deleted"]} == {f"{folder.name}/f"}


def test_what_fsync_has_answered_outlasts_a_kill_of_the_mount_and_the_rest_leaves_nothing(mount, folder):
    (folder / "old").write_bytes(old := os.urandom(2 * MIB))
    with opened(folder / "old") as edited, opened(folder / "new", "wb") as new, opened(folder / "lost", "wb") as lost:
        write_synced(edited, MIB + 5, b"edit")
        write_synced(new, 0, b"synced")
        new.write(b"never synced")
        lost.write(os.urandom(17 * MIB))
        mount.kill()
    mount.start()
    assert contents(folder) == {"old": patched(old, MIB + 5, b"edit"), "new": b"synced"}
    assert_room_is_free_again(mount)


def test_a_folder_that_is_renamed_with_files_still_open_stays_whole(mount, folder):
    (folder / "a").mkdir()
    expected = {str(number): os.urandom(size) for number, size in enumerate((0, 200_000, 9 * MIB))}
    (folder / "a/closed").write_bytes(b"closed")
    files = [(folder / "a" / name).open("wb", buffering=0) for name in expected]
    for file, data in zip(files, expected.values(), strict=True):
        file.write(data)
    with fails_with(errno.ENOTEMPTY):
        (folder / "a").rmdir()
    (folder / "a").rename(folder / "b")
    for file in files:
        file.close()
    assert list(folder.iterdir()) == [folder / "b"]
    assert contents(folder / "b") == expected | {"closed": b"closed"}


def test_a_file_that_is_only_emptied_reaches_the_pool(mount, folder):
    (folder / "file").write_bytes(b"old")
    subprocess.run(["sh", "-c", ": > file"], cwd=folder, check=True)
    wait_for(lambda: mount.node.ask("log", path=f"{folder.name}/file")["versions"][0]["size_bytes"] == 0)
    wait_for_content(folder / "file", b"")


def test_a_sync_folder_refuses_a_write_that_cannot_get_its_copies(mount, folder):
    mount.node.ask("set", path=folder.name, settings={"sync": 1, "copies": 2})
    with fails_with(errno.EIO):
        (folder / "file").open("wb")
    assert not contents(folder) and "sync with 2 copies" in mount.read_log()


def test_a_renamed_folder_replaces_only_an_empty_folder(folder):
    for name in ("source", "full", "empty"):
        (folder / name).mkdir()
    (folder / "source/moved").write_bytes(b"m")
    (folder / "full/kept").write_bytes(b"k")
    with fails_with(errno.ENOTEMPTY):
        (folder / "source").rename(folder / "full")
    (folder / "source").rename(folder / "empty")
    assert {each.name: contents(each) for each in folder.iterdir()} == {
        "full": {"kept": b"k"},
        "empty": {"moved": b"m"},
    }

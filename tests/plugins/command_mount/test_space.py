"""Reservations, holes and `df` on a small machine that is alone."""

import ctypes
import errno
import mmap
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
    versions,
    wait_for_content,
    write_synced,
)
from mounting.mounts import Mount, needs_fuse
from pools.spawned_pool import Pool
from waits import wait_for

pytestmark = [pytest.mark.slow, needs_fuse]

CAPACITY_BYTES = 50_000_000


@pytest.fixture(scope="module")
def mount():
    with Pool() as pool:
        machine = pool.machine("solo")
        machine.config.write_text(machine.config.read_text().replace("400 MB", f"{CAPACITY_BYTES} B"))
        with Mount(machine.start()) as mount:
            yield mount
        assert "Traceback" not in machine.read_log(), machine.read_log()


@pytest.fixture
def folder(mount):
    (found := mount / os.urandom(4).hex()).mkdir()
    # A version that was pinned while its file was open keeps its room until the mount renews its pins.
    wait_for(lambda: free_bytes(found) > 0.6 * CAPACITY_BYTES, what="the room of the last test's files")
    yield found
    assert mount.node.ask("unstored", dismiss=True)["files"] == []
    mount.node.ask("rm", path=found.name, now=True)


def configure(mount, folder, **settings):
    mount.node.ask("set", path=folder.name, settings=settings)


def free_bytes(folder):
    space = os.statvfs(folder)
    return space.f_bavail * space.f_frsize


def fill(folder):
    """Write files until not even a small one is accepted.

    Room can return during any round: when an open file is committed, it releases what it had reserved ahead.
    """
    for size_bytes in (4 * MIB, MIB // 4, 20_000):
        with fails_with(errno.ENOSPC):
            for number in range(CAPACITY_BYTES // size_bytes + 1):
                (folder / f"filler {size_bytes} {number}").write_bytes(os.urandom(size_bytes))


def test_a_shell_hears_of_a_full_quota_and_a_file_that_it_replaces_stays(mount, folder):
    configure(mount, folder, quota_bytes=100_000)
    (folder / "old").write_bytes(old := os.urandom(90_000))
    for command in (
        "head -c 50000 /dev/urandom >> old",
        "truncate -s 1M old",
        "dd if=/dev/urandom bs=50k count=1 conv=fsync > old",
    ):
        done = subprocess.run(command, shell=True, cwd=folder, capture_output=True, env={"LC_ALL": "C"})
        assert done.returncode and b"quota" in done.stderr
    assert subprocess.run("printf %050000d 1 > new", shell=True, cwd=folder, capture_output=True).returncode
    with opened(folder / "old") as file:  # as Samba replaces a file
        file.truncate(0)
        os.setxattr(file.fileno(), "user.DOSATTRIB", b"x")
        with fails_with(errno.EDQUOT):
            file.write(bytes(50_000))
    wait_for_content(folder / "old", old)
    assert len(versions(mount.node, f"{folder.name}/old")) == 1


def test_reserved_quota_keeps_other_writers_out_until_its_file_has_gone(mount, folder):
    configure(mount, folder, quota_bytes=5 * MIB)
    with opened(folder / "first", "wb") as first:
        first.truncate(3 * MIB)
        first.write(os.urandom(3 * MIB))
        with opened(folder / "second", "wb") as second, fails_with(errno.EDQUOT):
            second.truncate(3 * MIB)
        (folder / "first").unlink()
    wait_for(lambda: os.truncate(folder / "second", 5 * MIB) is None, tolerated=(OSError,))


def test_a_quota_counts_the_open_files_of_a_folder_that_is_moved_into_it(mount, folder):
    mount.node.ask("set", path=f"{folder.name}/small", settings={"quota_bytes": 1000}, create=True)
    (folder / "album").mkdir()
    with opened(folder / "album/photo", "wb") as file:
        file.write(bytes(2000))
        with fails_with(errno.EDQUOT):
            (folder / "album").rename(folder / "small/album")


def test_a_reservation_ends_with_its_mount(mount, folder):
    configure(mount, folder, quota_bytes=30 * MIB)
    with opened(folder / "first", "wb") as first:
        for index in range(30):
            os.pwrite(first.fileno(), b"x", index * MIB)
        mount.kill()
    mount.start()
    (folder / "second").write_bytes(os.urandom(30 * MIB))


def test_accepted_bytes_are_stored_although_the_quota_is_lowered_and_the_pool_fills(mount, folder):
    with opened(folder / "small", "wb") as small, opened(folder / "large", "wb") as large:
        large.write(data := os.urandom(6 * MIB))
        small.write(data[-500_000:])
        fill(folder)
        configure(mount, folder, quota_bytes=MIB)
        small.close()
        large.close()
    assert [(folder / name).read_bytes() for name in ("small", "large")] == [data[-500_000:], data]
    for name, size_bytes in (("large", 4 * MIB - 5), ("large", MIB - 5), ("small", 400_000), ("large", 0)):
        before = (folder / name).read_bytes()
        os.truncate(folder / name, size_bytes)
        assert (folder / name).read_bytes() == before[:size_bytes]
    (folder / "small").unlink()


def test_hundreds_of_open_files_do_not_reserve_each_others_room_or_quota(mount, folder):
    configure(mount, folder, quota_bytes=2 * MIB)
    files = [(folder / str(number)).open("wb", buffering=0) for number in range(200)]
    for file in files:
        file.write(os.urandom(2000))
    for file in files:
        file.close()
    assert sum(map(len, contents(folder).values())) == 400_000


def test_reserving_ahead_evicts_no_version(mount, folder):
    configure(mount, folder, quota_bytes=520_000)
    for _ in range(5):
        (folder / "file").write_bytes(os.urandom(100_000))
    assert len(versions(mount.node, f"{folder.name}/file")) == 5
    for _ in range(3):
        (folder / "file").write_bytes(os.urandom(100_000))
    assert len(versions(mount.node, f"{folder.name}/file")) == 5


def test_overwriting_every_file_a_hundred_times_and_filling_the_pool_destroys_no_original(mount, folder):
    originals = {"added": os.urandom(30_000), "written": os.urandom(30_000), "renamed over": os.urandom(30_000)}
    mount.node.add(folder.name, {"added": originals["added"]})
    for name in ("written", "renamed over"):
        (folder / name).write_bytes(originals[name])
    moment = a_moment_ago(mount.node, folder.name)
    for _ in range(100):
        for name in ("added", "written", "new"):
            (folder / name).write_bytes(os.urandom(30_000))
        (folder / "new").rename(folder / "renamed over")
    fill(folder)
    for name in originals:
        with fails_with(errno.ENOSPC):
            (folder / name).write_bytes(os.urandom(10 * MIB))
    assert contents(snapshot(mount, moment) / folder.name) == originals


@pytest.mark.parametrize("settings", [{}, {"keep_seconds": 0}], ids=["by default", "without history"])
def test_a_download_that_fills_a_sparse_file_in_scattered_pieces_is_charged_once(mount, folder, settings):
    configure(mount, folder, quota_bytes=10 * MIB, **settings)
    with opened(folder / "film", "wb") as file:
        file.truncate(8 * MIB)
    data = os.urandom(8 * MIB)
    for half in (0, 4 * MIB):
        with opened(folder / "film") as file:
            for start in range(half, half + MIB, MIB // 4):
                for offset in range(start, half + 4 * MIB, MIB):
                    os.pwrite(file.fileno(), data[offset : offset + MIB // 4], offset)
                os.fsync(file.fileno())
    assert (folder / "film").read_bytes() == data


def test_a_file_that_is_rewritten_many_times_before_its_commit_takes_its_size_once(folder):
    with opened(folder / "image", "wb") as file:
        for _ in range(5):
            assert os.pwrite(file.fileno(), data := os.urandom(16 * MIB), 0) == len(data)
        file.close()
    assert (folder / "image").read_bytes() == data


@pytest.mark.parametrize("settings", [{}, {"quota_bytes": 20 * MIB}], ids=["pool", "quota"])
def test_without_history_df_shows_the_room_when_unlink_returns(mount, folder, settings):
    configure(mount, folder, keep_seconds=0, **settings)
    (folder / "clip").write_bytes(os.urandom(10 * MIB))
    before = free_bytes(folder)
    (folder / "clip").unlink()
    assert free_bytes(folder) - before > 9 * MIB
    (folder / "next").write_bytes(os.urandom(free_bytes(folder) - MIB))


def extents(file):
    """List the ranges of a file that have data, in MiB."""
    found, end = [], 0
    with fails_with(errno.ENXIO):
        for _ in range(100):
            start = os.lseek(file.fileno(), end, os.SEEK_DATA)
            end = os.lseek(file.fileno(), start, os.SEEK_HOLE)
            found.append((start / MIB, end / MIB))
    return found


def test_a_sparse_image_takes_no_room_and_its_data_can_be_found(folder):
    with opened(folder / "image", "w+b") as file:
        file.truncate(4096 * MIB)
        write_synced(file, 100 * MIB + 5, b"stored")
        os.pwrite(file.fileno(), b"in memory", 200 * MIB)
        with mmap.mmap(file.fileno(), 0) as pages:
            pages[300 * MIB] = 1
            assert extents(file) == [(100, 101), (200, 201), (300, 301)]
    space = os.statvfs(folder)
    assert space.f_bavail > 0.75 * space.f_blocks
    assert (folder / "image").stat().st_blocks * 512 <= 4 * MIB


def allocate(file, offset, size_bytes):
    """Ask the mount itself. `posix_fallocate` would hide a refusal of the call, and write zeros instead."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.fallocate64(file.fileno(), 0, ctypes.c_int64(offset), ctypes.c_int64(size_bytes)):
        raise OSError(ctypes.get_errno(), "fallocate")


def test_allocating_extends_a_file_with_a_hole_and_keeps_its_data(mount, folder):
    (folder / "film").write_bytes(b"begun")
    with opened(folder / "film") as file:
        allocate(file, 0, 3)
    assert len(versions(mount.node, f"{folder.name}/film")) == 1
    with opened(folder / "film") as file:
        allocate(file, 2, 8 * MIB)
        allocate(file, 0, 4 * MIB)
        assert extents(file) == [(0, 1)]
    assert mount.node.read(f"{folder.name}/film") == b"begun".ljust(8 * MIB + 2, b"\0")


def test_allocating_more_than_the_free_room_is_refused_and_changes_nothing(folder):
    (folder / "film").write_bytes(b"old")
    with opened(folder / "film", "wb") as file:
        for size_bytes in (1 << 40, free_bytes(folder) + 2 * MIB):
            with fails_with(errno.ENOSPC):
                allocate(file, 0, size_bytes)
        with fails_with(errno.EFBIG):
            allocate(file, 2 << 40, 1)
        assert os.fstat(file.fileno()).st_size == 0
    wait_for_content(folder / "film", b"old")


def test_allocating_counts_the_holes_in_its_range_but_not_the_data(folder):
    data_bytes = free_bytes(folder) * 2 // 3
    (folder / "image").write_bytes(os.urandom(data_bytes))
    with opened(folder / "image") as file:
        allocate(file, 0, data_bytes + MIB)
        file.truncate(4096 * MIB)
        allocate(file, 4095 * MIB, 2 * MIB)
        with fails_with(errno.ENOSPC):
            allocate(file, 0, 4096 * MIB)


def test_allocating_under_a_quota_counts_a_sparse_file_once(mount, folder):
    configure(mount, folder, quota_bytes=10 * MIB)
    with opened(folder / "film", "wb") as file:
        file.truncate(8 * MIB)
        os.fsync(file.fileno())
        allocate(file, 0, 9 * MIB)
        with fails_with(errno.EDQUOT):
            allocate(file, 0, 11 * MIB)


def test_a_punched_range_reads_as_zeros_and_its_whole_leaves_are_a_hole(mount, folder):
    (folder / "image").write_bytes(data := os.urandom(5 * MIB + 7))
    for offset, size_bytes in ((MIB - 3, 2 * MIB + 9), (10, 20), (5 * MIB, MIB)):
        subprocess.run(["fallocate", "-p", f"-o{offset}", f"-l{size_bytes}", folder / "image"], check=True)
        data = patched(data, offset, bytes(size_bytes))[: len(data)]
    assert mount.node.read(f"{folder.name}/image") == data
    with opened(folder / "image", "rb") as file:
        assert extents(file) == [(0, 1), (3, 5)]

"""`copy_file_range` within a mount copies whole leaves by reference, and otherwise behaves like a read and a write."""

import errno
import mmap
import os
import sqlite3
import subprocess
import sys
from contextlib import ExitStack, closing, contextmanager

import pytest
from disks.rotting import rot
from mounting import range_copies
from mounting.clients import MIB, RawMount, fails_with, opened, patched, wait_for_copies
from mounting.mounts import Mount, needs_fuse
from mounting.range_copies import copy_range
from pools.spawned_pool import Pool
from waits import wait_for

from ralnode.dag import cid
from ralnode_command_mount import messages

pytestmark = [pytest.mark.slow, needs_fuse]

SIZE_BYTES = 4 * MIB + 1000


@pytest.fixture(scope="module")
def mount():
    with Pool() as pool:
        with Mount(pool.machine("solo").start()) as mount:
            yield mount
        assert "Traceback" not in mount.node.read_log(), mount.node.read_log()


@pytest.fixture
def folder(mount):
    (found := mount / os.urandom(4).hex()).mkdir()
    yield found
    assert mount.node.ask("unstored", dismiss=True)["files"] == []


@pytest.fixture
def data(folder):
    """The content of the file `source`."""
    (folder / "source").write_bytes(content := os.urandom(SIZE_BYTES))
    return content


@contextmanager
def both(folder, mode="w+b"):
    with opened(folder / "source", "rb") as source, opened(folder / "copy", mode) as target:
        os.posix_fadvise(source.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        yield source, target
        target.close()


@contextmanager
def unclosed_copy(mount, folder):
    """Copy in another process, since each process that this one starts would close the copy, and so commit it."""
    command = [sys.executable, "-I", range_copies.__file__, folder / "source", folder / "copy"]
    with ExitStack() as stack:
        with mount.receiving_less_than(MIB):
            copier = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            assert copier.stdout.readline() == b"copied\n"
        yield
    assert copier.returncode == 0, mount.read_log()


def is_stored(path, content):
    with opened(path, "rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        return file.read() == content


def cid_of(mount, path):
    return mount.node.ask("cid", path=str(path.relative_to(mount.path)))["cid"]


@pytest.mark.parametrize("gib", [5, pytest.param(33, marks=pytest.mark.release)])
def test_a_large_file_is_copied_without_its_bytes(mount, folder, gib):
    with opened(folder / "source", "wb") as file:
        for offset in (0, (1 << 30) - 5, gib << 30):
            os.pwrite(file.fileno(), os.urandom(10), offset)
    with mount.receiving_less_than(gib * MIB), both(folder) as files:
        copy_range(*files)
    assert cid_of(mount, folder / "copy") == cid_of(mount, folder / "source")


@pytest.mark.parametrize(
    ("size_bytes", "source_offset", "offset", "written_bytes"),
    [
        (3 * MIB, 7, MIB + 7, 0),
        (2 * MIB, 1, 2, 10),
        (SIZE_BYTES, 0, 0, 5 * MIB),
        (SIZE_BYTES, 2 * MIB, 3 * MIB, 10),
        (SIZE_BYTES, 4 * MIB, 0, 0),
    ],
    ids=["ragged ends", "shifted", "into a longer file", "after a hole", "the last leaf alone"],
)
def test_any_range_is_copied_and_can_be_edited_before_the_close(
    folder, data, size_bytes, source_offset, offset, written_bytes
):
    with both(folder) as (source, target):
        target.write(expected := os.urandom(written_bytes))
        copy_range(source, target, size_bytes, source_offset, offset)
        expected = patched(expected, offset, data[source_offset:][:size_bytes])
        assert is_stored(folder / "copy", expected)
        for place in (offset + MIB, len(expected) + MIB):
            os.pwrite(target.fileno(), b"edit", place)
            expected = patched(expected, place, b"edit")
    assert is_stored(folder / "copy", expected) and is_stored(folder / "source", data)


def test_a_copy_has_the_earlier_changes_of_an_open_source_and_not_the_later_ones(folder, data):
    with opened(folder / "source") as writer, mmap.mmap(writer.fileno(), 0) as mapped, both(folder) as files:
        copy_range(*files, 2 * MIB)
        mapped[:5], mapped[-7:] = b"later", b"earlier"
        copy_range(*files, SIZE_BYTES, 2 * MIB, 2 * MIB)
    assert is_stored(folder / "copy", data[:-7] + b"earlier")


def test_a_range_is_copied_within_one_file(folder, data):
    with opened(folder / "source") as file:
        copy_range(file, file, SIZE_BYTES, 0, 5 * MIB)
    assert is_stored(folder / "source", patched(data, 5 * MIB, data))


def test_a_copy_reserves_its_quota_and_is_refused_at_once(mount, folder, data):
    mount.node.ask("set", path=folder.name, settings={"quota_bytes": 10 * MIB})
    with both(folder) as (source, target), opened(folder / "second", "wb") as second:
        with mount.receiving_less_than(MIB):
            copy_range(source, target)
        with fails_with(errno.EDQUOT):
            copy_range(source, second)
        second.close()
        mount.node.ask("set", path=folder.name, settings={"quota_bytes": MIB})
    assert is_stored(folder / "copy", data) and is_stored(folder / "second", b"")


@pytest.mark.release
def test_a_damaged_source_replaces_no_file_and_is_refused_once_the_damage_is_known(mount, folder, data):
    (folder / "copy").write_bytes(b"good")
    mount.node.stop()
    rot(mount.node.data, data[:MIB])
    mount.node.start()
    with opened(folder / "source", "rb") as source:
        os.posix_fadvise(source.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        with opened(folder / "copy", "wb") as target, fails_with(errno.EIO):
            copy_range(source, target)
        with opened(folder / "new", "wb") as target, fails_with(errno.EIO):
            copy_range(source, target)
    wait_for(lambda: is_stored(folder / "copy", b"good"))


@pytest.mark.parametrize("flag", ["--link", pytest.param("--profile=unixfs-v0-2015", marks=pytest.mark.release)])
def test_a_file_whose_leaves_cannot_be_borrowed_is_read_and_written(mount, folder, flag):
    mount.node.add("source", data := os.urandom(SIZE_BYTES), "--to", folder.name, flag)
    with both(folder) as files:
        copy_range(*files)
    (mount.node.folder / "in/source").write_bytes(b"")
    assert is_stored(folder / "copy", data)


def test_the_node_lends_nothing_under_sync_or_of_an_erased_file(mount, folder, data):
    root = cid.parse(cid_of(mount, folder / "source"))
    mount.node.ask("set", path=f"{folder.name}/sync", settings={"sync": True, "copies": 1}, create=True)
    with RawMount(mount.node) as raw:
        raw.ask(messages.Hello(folder.name, False, messages.FEATURES))
        assert [size for _, size in raw.ask(messages.Borrow(1, "copy", root, 3, 9))[1]] == [MIB, len(data) % MIB]
        assert raw.ask(messages.Borrow(1, "copy", root, -1, 1))[0] == errno.EINVAL
        assert raw.ask(messages.Borrow(2, "sync/copy", root, 0, 1)) == (0, [])
        mount.node.ask("rm", path=f"{folder.name}/source", now=True)
        assert raw.ask(messages.Borrow(3, "copy", root, 0, 1)) == (0, [])


@pytest.mark.parametrize("stop", [None, "kill", pytest.param("stop", marks=pytest.mark.release)])
def test_an_accepted_copy_outlasts_the_erasure_of_its_source_and_a_restart(mount, folder, data, stop):
    with unclosed_copy(mount, folder):
        mount.node.ask("rm", path=f"{folder.name}/source", now=True)
        if stop:
            getattr(mount.node, stop)()
            mount.node.start()
    assert is_stored(folder / "copy", data)


def test_no_hidden_row_keeps_the_source_after_a_copy(mount, folder, data):
    query, root = "SELECT count(*) FROM rows WHERE root = ?", cid.parse(cid_of(mount, folder / "source"))
    with both(folder) as files:
        copy_range(*files)
    with closing(sqlite3.connect(f"file:{mount.node.data}/names.db?mode=ro", uri=True)) as names:
        wait_for(lambda: names.execute(query, [root]).fetchall() == [(2,)])
    assert is_stored(folder / "copy", data)


@pytest.mark.release
def test_leaves_on_another_machine_are_borrowed_only_while_it_is_online():
    with Pool() as pool:
        small, large = pool.machine("small"), pool.machine("large")
        small.config.write_text(small.config.read_text().replace("400 MB", "30 MB"))
        with Mount(small.start()) as mount:
            large.start()
            pool.settle(0)
            large.ask("set", path="films", settings={"copies": 1}, create=True)
            large.add("source", data := os.urandom(40 * MIB), "--to", "films")
            wait_for_copies(small, "films/source")
            with unclosed_copy(mount, folder := mount / "films"):
                large.ask("rm", path="films/source", now=True)
                large.stop()
            with opened(folder / "copy", "rb") as source, opened(folder / "second", "wb") as target:
                with fails_with(errno.EIO):
                    copy_range(source, target)
                target.close()
            large.start()
            wait_for(lambda: is_stored(folder / "copy", data), tolerated=(OSError,))

"""What a real mount accepts outlasts the kernel's cache and a restart, or errs on the safe side."""

import ctypes
import errno
import os
import re
import subprocess
import time

import pytest
from mounting.mounts import Mount, needs_fuse
from pools.spawned_pool import Pool
from waits import wait_for

pytestmark = [pytest.mark.slow, needs_fuse]
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can remount, and open a file by its handle")
OLD_NS = 10**18
LIBC = ctypes.CDLL(None, use_errno=True)


@pytest.fixture(scope="module")
def node():
    with Pool() as pool:
        yield pool.machine("attic").start()


def forget_inodes(mount):
    subprocess.run(["mount", "-i", "-o", "remount", mount.path], check=True)


def restart(mount):
    assert mount.stop() == 0
    mount.start()


@needs_root
def test_a_garbage_collector_that_marks_by_access_time_sweeps_only_unused_chunks(node):
    with Mount(node, "--folder", "store") as mount:
        (mount / "chunks").mkdir()
        for number in range(8):
            (mount / f"chunks/{number}").write_text("chunk")
            os.utime(mount / f"chunks/{number}", ns=(OLD_NS + 7, OLD_NS))
        with (mount / "chunks/7").open():
            assert (mount / "chunks/7").stat().st_atime_ns == OLD_NS + 7
        forget_inodes(mount)
        changed_ns = (mount / "chunks/0").stat().st_ctime_ns
        cutoff_ns = (mount / "chunks/7").stat().st_ctime_ns + 10**8
        wait_for(lambda: time.time_ns() > cutoff_ns)

        def kept(folder):
            return {path.name for path in (mount / folder).iterdir() if path.stat().st_atime_ns >= cutoff_ns}

        subprocess.run(["touch", "-a", "-c", *"0123"], cwd=mount / "chunks", check=True)
        forget_inodes(mount)
        assert kept("chunks") == set("0123")
        assert (mount / "chunks/0").stat().st_ctime_ns == changed_ns, "no row was written"
        (mount / "chunks/0").rename(mount / "chunks/x")
        forget_inodes(mount)
        assert kept("chunks") == set("x123")
        (mount / "chunks").rename(mount / "moved")
        assert kept("moved") >= set("x123")
        forget_inodes(mount)
        assert kept("moved") >= set("x123")

        cutoff_ns = time.time_ns()
        subprocess.run(["touch", "-a", "-c", mount / "moved/5"], check=True)
        restart(mount)
        assert "5" in kept("moved")


def test_a_marked_file_that_is_renamed_elsewhere_over_its_cached_twin_looks_used(node):
    with Mount(node, "--hard-links", "copy") as mount, Mount(node, name="other") as other:
        (mount / "marked").write_text("chunk")
        os.link(mount / "marked", mount / "twin")
        cutoff_ns = time.time_ns() + 10**8
        wait_for(lambda: time.time_ns() > cutoff_ns)
        subprocess.run(["touch", "-a", "-c", mount / "marked"], check=True)
        (other / "marked").rename(other / "twin")
        assert mount / "marked" not in list(mount.path.iterdir())  # a listing renews the cached attributes
        assert (mount / "twin").stat().st_atime_ns >= cutoff_ns


@needs_root
def test_a_handle_from_before_a_restart_opens_no_other_file(node):
    def open_by_handle():
        top = os.open(mount.path, os.O_RDONLY)
        descriptor = LIBC.open_by_handle_at(top, handle, os.O_RDONLY)
        os.close(top)
        if descriptor < 0:
            return ctypes.get_errno()
        with os.fdopen(descriptor) as file:
            return file.read()

    with Mount(node, "--folder", "export") as mount:
        (mount / "dump").write_text("dump")
        (mount / "photo").write_text("photo")
    with Mount(node, "--folder", "export", "--read-only") as mount:
        handle = (ctypes.c_uint32 * 34)(128)
        assert LIBC.name_to_handle_at(-1, bytes(mount / "dump"), handle, ctypes.byref(ctypes.c_int()), 0) == 0
        if open_by_handle() == errno.EPERM:
            pytest.skip("this container may not open files by their handles")
        assert open_by_handle() == "dump"
        restart(mount)
        (mount / "photo").stat()
        assert open_by_handle() == errno.ESTALE


def test_the_top_folder_keeps_its_mode_and_says_so_once(node):
    with Mount(node, "--folder", "app", name="app") as mount:
        mount.path.chmod(0o700)
        assert "subfolder" not in mount.read_log()
        mount.path.chmod(0o777)
        mount.path.chmod(0o750)
        assert mount.path.stat().st_mode & 0o777 == 0o700
        assert mount.read_log().count("Give the program a subfolder") == 1


def test_extended_attributes_of_the_top_folder_are_stored_or_refused(node):
    with Mount(node, name="whole") as whole, Mount(node, "--folder", "tagged") as mount:
        (whole / "tagged").mkdir(0o500)
        os.setxattr(mount.path, "user.id", b"42")
        restart(mount)
        assert os.listxattr(mount.path) == ["user.id"]
        assert os.getxattr(mount.path, "user.id") == b"42"
        wait_for(lambda: os.listxattr(whole / "tagged") == ["user.id"])
        assert (whole / "tagged").stat().st_mode & 0o777 == 0o500
        os.removexattr(mount.path, "user.id")
        assert not os.listxattr(mount.path)
        with pytest.raises(OSError, match="not supported"):
            os.setxattr(whole.path, "user.id", b"42")


def test_the_top_folder_shows_its_extended_attributes_while_the_node_is_away(node):
    with Mount(node, "--folder", "volume") as mount:
        (mount / "file").touch()
        os.setxattr(mount.path, "user.id", b"42")
        restart(mount)
        mount.path.chmod(0o700)  # this waits until the start has read the attributes, and reads none itself
        node.stop()
        names = os.listxattr(mount.path)
        node.start()
        assert names == ["user.id"]


@pytest.mark.skipif(
    [int(number) for number in re.findall(r"\d+", os.uname().release)[:2]] < [6, 9],
    reason="a file system in user space can refuse handles only since Linux 6.9",
)
def test_a_writable_mount_gives_out_no_handle_that_could_overwrite_a_replaced_file(node):
    with Mount(node, "--folder", "writable") as mount:
        (mount / "dump").write_text("dump")
        handle = (ctypes.c_uint32 * 34)(128)
        assert LIBC.name_to_handle_at(-1, bytes(mount / "dump"), handle, ctypes.byref(ctypes.c_int()), 0) == -1
        assert ctypes.get_errno() in (errno.EOPNOTSUPP, errno.EPERM)

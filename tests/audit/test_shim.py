"""The preloaded library of the chaos tests causes the faults that it is asked for."""

import errno
import os
import shutil
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from chaos import writeback
from chaos.shim import HANG, Disk, Scope, Shim, build
from waits import wait_for

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not shutil.which("cc"), reason="no C compiler")]

USE_DISK = """
import errno, os, sqlite3
def attempt(act):
    try:
        act()
    except (OSError, sqlite3.Error) as error:
        return errno.errorcode.get(getattr(error, "errno", 0), "refused")
    return "ok"
path = os.environ["CHAOS_FOLDER"] + "/file"
print(*map(attempt, [
    lambda: os.preadv(os.open(path, os.O_RDONLY), [bytearray(1)], 0),
    lambda: os.pwrite(os.open(path, os.O_RDWR), b"x", 0),
    lambda: os.pwritev(os.open(path, os.O_RDWR), [b"longer than before"], 0),
    lambda: sqlite3.connect(path + ".db").execute("CREATE TABLE t(c)"),
]))
"""
RETRY_FSYNC = """
import contextlib, os
file = os.open(os.environ["CHAOS_FOLDER"] + "/file", os.O_RDWR)
for page in (0, 1, 3):
    os.pwrite(file, b"n", page * 4096)
with contextlib.suppress(OSError):
    os.fsync(file)
os.pwrite(file, b"x", 4097)
os.fsync(file)
"""
SYNC_TWICE = """
import os
file = os.open(os.environ["CHAOS_FOLDER"] + "/file", os.O_RDWR)
for page in (0, 1):
    os.pwrite(file, b"n", page * 4096)
    os.fsync(file)
"""
USE_NETWORK = """
import asyncio, socket, sys, uvloop
async def send(port):
    made = await asyncio.get_running_loop().create_datagram_endpoint(asyncio.DatagramProtocol, ("127.0.0.1", 0))
    made[0].sendto(sys.argv[3].encode(), ("127.0.0.1", port))
    await asyncio.sleep(0)
uvloop.run(send(int(sys.argv[1])))
print(socket.socket().connect_ex(("127.0.0.1", int(sys.argv[2]))) == 0)
"""
MEASURE_SIGNAL_STACK = """
import ctypes, faulthandler, os, signal
class Stack(ctypes.Structure):
    _fields_ = [("bottom", ctypes.c_void_p), ("flags", ctypes.c_int), ("size", ctypes.c_size_t)]
stack = ctypes.create_string_buffer(1 << 17)
faulthandler.enable()
larger, usual = Stack(ctypes.addressof(stack), 0, len(stack)), Stack()
assert ctypes.CDLL(None).sigaltstack(ctypes.byref(larger), ctypes.byref(usual)) == 0
signal.set_wakeup_fd(os.pipe2(os.O_NONBLOCK)[1])
signal.signal(signal.SIGTERM, lambda *_: None)
signal.raise_signal(signal.SIGTERM)
print(len(stack.raw.lstrip(bytes(1))), usual.size)
"""


@pytest.fixture(scope="module")
def library(tmp_path_factory):
    return build(tmp_path_factory.mktemp("shim"))


@pytest.fixture
def shim(tmp_path):
    return Shim(tmp_path / "control")


@pytest.fixture
def run(library, shim, tmp_path):
    def run(script, *arguments):
        environment = os.environ | shim.environment(library, tmp_path) | {"CHAOS_JOURNAL": f"{tmp_path}.journal"}
        return subprocess.check_output([sys.executable, "-c", script, *map(str, arguments)], env=environment, text=True)

    return run


@pytest.mark.parametrize(
    ("disk", "results"),
    [
        (Disk.SOUND, "ok ok ok ok"),
        (Disk.WRITES_FAIL, "ok EIO EIO refused"),
        (Disk.ALL_FAILS, "EIO EIO EIO refused"),
        (Disk.READ_ONLY, "ok EROFS EROFS refused"),
        (Disk.FULL, "ok ok ENOSPC refused"),
    ],
)
def test_the_disk_fails(shim, run, tmp_path, disk, results):
    (tmp_path / "file").write_text("content")
    shim.disk = disk
    assert run(USE_DISK).strip() == results


@pytest.mark.parametrize(
    ("fault", "results"),
    [
        ((errno.EMFILE,), "EMFILE EMFILE EMFILE refused"),
        ((errno.ENOSPC,), "ok ok ENOSPC refused"),
        ((errno.ENOMEM, Scope.ONCE, "open", "file", 2), "ok ENOMEM ok ok"),
        ((errno.EACCES, Scope.FILE, "open", "file", 2), "ok EACCES EACCES ok"),
        ((errno.EIO, Scope.DISK, "write", "file", 2), "ok ok EIO refused"),
    ],
)
def test_a_chosen_call_fails_and_then_all_in_its_scope(shim, run, tmp_path, fault, results):
    (tmp_path / "file").write_text("content")
    shim.fail(*fault)
    assert run(USE_DISK).strip() == results
    assert shim.has_struck


def test_a_call_hangs_until_the_fault_is_lifted(shim, run, tmp_path):
    (tmp_path / "file").write_text("content")
    shim.fail(HANG, Scope.DISK, "write", "file", 1)
    with ThreadPoolExecutor() as threads:
        running = threads.submit(run, USE_DISK)
        try:
            wait_for(lambda: shim.has_struck)
            assert (tmp_path / "file").read_text() == "content"
        finally:
            shim.lift()
        assert running.result().strip() == "ok ok ok ok"


def test_a_failed_fsync_loses_its_pages_although_the_next_one_succeeds(shim, run, tmp_path):
    (tmp_path / "file").write_bytes(b"o" * 3 * 4096)
    shim.record(writes=True)
    shim.fail(errno.EIO, Scope.ONCE, "sync", "file", 1)
    run(RETRY_FSYNC)
    assert (tmp_path / "file").read_bytes()[::4096] == b"nnon"
    assert writeback.drop_cache(Path(f"{tmp_path}.journal").read_bytes(), tmp_path) == ["file"]
    assert (tmp_path / "file").read_bytes()[::4096] == b"ono\0"


def test_a_power_cut_loses_the_pages_whose_fsync_is_still_held(shim, run, tmp_path):
    (tmp_path / "file").write_bytes(b"o" * 2 * 4096)
    shim.record(writes=True)
    with ThreadPoolExecutor() as threads, shim.holding_syncs("file"):
        threads.submit(run, SYNC_TWICE)
        shim.pass_syncs(wait_for(lambda: shim.waiting_sync_count))
        wait_for(lambda: shim.waiting_sync_count)
        journal = Path(f"{tmp_path}.journal").read_bytes()
    assert writeback.drop_cache(journal, tmp_path) == []
    assert writeback.drop_cache(journal, tmp_path, is_power_cut=True) == ["file"]
    assert (tmp_path / "file").read_bytes()[::4096] == b"no"


def test_blocked_ports_get_nothing(shim, run):
    with socket.socket(type=socket.SOCK_DGRAM) as udp, socket.create_server(("127.0.0.1", 0)) as tcp:
        udp.bind(("127.0.0.1", 0))
        ports = udp.getsockname()[1], tcp.getsockname()[1]
        shim.block(ports)
        assert run(USE_NETWORK, *ports, "first") == "False\n"
        shim.block([])
        assert run(USE_NETWORK, *ports, "second") == "True\n"
        assert udp.recv(100) == b"second"


def test_days_pass(shim, run):
    shim.pass_days(3)
    assert round((float(run("import time; print(time.time())")) - time.time()) / 86_400) == 3


def test_a_fault_does_not_overflow_the_small_stack_of_a_signal_handler(shim, run):
    """A node handles SIGTERM on the stack that faulthandler has allocated. An overflow would damage its heap.

    The margin is for the dynamic linker, which runs on that stack too when a function is first called.
    """
    shim.fail(errno.EIO)
    used_bytes, size_bytes = map(int, run(MEASURE_SIGNAL_STACK).split())
    assert 0 < used_bytes < size_bytes - 4096

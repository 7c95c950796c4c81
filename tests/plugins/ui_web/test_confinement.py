"""The decoder's seccomp filter: a decoder that a picture has taken over can change nothing."""

import errno
import json
import os
import re
import shutil
import signal
import socket
import struct
import subprocess
import sys
from pathlib import Path

import pytest
from samples.photos import HEIC, needs_libheif

from ralnode_ui_web import confinement

ATTEMPTS = {
    "truncate": "os.truncate('file', 0)",
    "unlink": "os.unlink('file')",
    "rename": "os.rename('file', 'other')",
    "chmod": "os.chmod('file', 0)",
    "chown": "os.chown('file', os.getuid(), -1)",
    "utime": "os.utime('file', (0, 0))",
    "setxattr": "os.setxattr('file', 'user.a', b'b')",
    "link": "os.link('file', 'linked')",
    "symlink": "os.symlink('file', 'pointer')",
    "mkdir": "os.mkdir('made')",
    "rmdir": "os.rmdir('folder')",
    "mkfifo": "os.mkfifo('fifo')",
    "open to read": "os.open('file', os.O_RDONLY)",
    "open to truncate": "os.open('file', os.O_WRONLY | os.O_TRUNC)",
    "stat": "os.stat('file')",
    "socket": "socket.socket(socket.AF_UNIX)",
    "kill": "os.kill(bystander, signal.SIGTERM)",
    "pidfd": "checked(libc.syscall(434, bystander, 0))",  # conda-forge's Python lacks os.pidfd_open
    "ptrace": "checked(libc.ptrace(0x4206, bystander, 0, 0))",  # PTRACE_SEIZE
    "prlimit": "resource.prlimit(bystander, resource.RLIMIT_CORE, (0, 0))",
    "fork": "os.fork() or os._exit(0)",
    "exec": "os.execv('absent', ['absent'])",
}
TAKEN_OVER = """
import ctypes, json, os, resource, signal, socket, sys, threading
from ralnode_ui_web import thumbnail_worker

libc, bystander, log = ctypes.CDLL(None, use_errno=True), int(sys.argv[1]), int(sys.argv[2])

def checked(result):
    if result < 0:
        raise OSError(ctypes.get_errno(), "")

def outcome(code):
    try:
        eval(code)
    except OSError as error:
        return error.errno
    return "done"

def answer(data, *_):
    attempts = json.loads(data)
    found = [{name: outcome(code) for name, code in attempts.items()}]
    thread = threading.Thread(target=lambda: found.append({name: outcome(code) for name, code in attempts.items()}))
    thread.start()
    thread.join()
    for descriptor in (1, 2, log):
        outcome(f"os.write({descriptor}, b'scribbled')")
    return json.dumps(found).encode()

thumbnail_worker._answer = answer
"""


def ask_worker(folder, preparation, request, bystander=0):
    """Run the worker's `main` in `folder` after some code, with a log file as its output. Return its answer."""
    ours, theirs = socket.socketpair()
    with ours, theirs, (folder / "log").open("ab") as log:
        ours.sendall(len(request).to_bytes(4, "big") + b"\0" + request)
        ours.shutdown(socket.SHUT_WR)
        script = f"{preparation}\nthumbnail_worker.main(10**7, 1 << 32, 600)"
        subprocess.run(
            [sys.executable, "-c", script, str(bystander), str(log.fileno())],
            stdin=theirs, stdout=log, stderr=log, pass_fds=[log.fileno()], cwd=folder, check=True,
            env=os.environ | {"OPENBLAS_NUM_THREADS": "1"},
        )  # fmt: skip
        return ours.recv(1 << 16)[4:]


@pytest.mark.slow
def test_no_thread_of_a_decoder_can_touch_a_file_or_another_process(tmp_path):
    (tmp_path / "file").write_text("precious")
    (tmp_path / "folder").mkdir()
    before = (tmp_path / "file").stat()
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as bystander:
        answer = ask_worker(tmp_path, TAKEN_OVER, json.dumps(ATTEMPTS).encode(), bystander.pid)
    assert json.loads(answer) == [dict.fromkeys(ATTEMPTS, errno.EPERM)] * 2
    assert bystander.returncode == 0 and (tmp_path / "file").stat() == before
    assert sorted(path.name for path in tmp_path.iterdir()) == ["file", "folder", "log"]
    assert (tmp_path / "log").read_bytes() == b""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("preparation", "reason"),
    [
        ("confinement._SECCOMP_MODE_FILTER = 99", "cannot be installed ([Errno 22]"),  # qemu-user's error
        ("platform.machine = lambda: 'riscv64'", "only for 64-bit programs on x86-64 and arm64"),
        ("threading.Thread(target=signal.pause, daemon=True).start()", "a thread that the seccomp filter does not"),
    ],
    ids=["no seccomp", "another processor", "an earlier thread"],
)
def test_a_decoder_that_cannot_be_confined_decodes_nothing_and_says_why(tmp_path, preparation, reason):
    imports = "import platform, signal, threading; from ralnode_ui_web import confinement, thumbnail_worker"
    answer = ask_worker(tmp_path, f"{imports}\n{preparation}", b"GIF89a").decode()
    assert answer.startswith("unconfined: ") and reason in answer


def calls_of(name):
    """Expand a name in SystemCallFilter= as this machine's systemd does."""
    if not name.startswith("@"):
        return {name}
    listing = subprocess.check_output(["systemd-analyze", "syscall-filter", name], text=True)
    return {call for member in re.findall(r"(?m)^ +([@\w-]+)$", listing) for call in calls_of(member)}


@needs_libheif
@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="systemd is not installed")
def test_the_decoder_confines_itself_under_the_filter_of_the_unit(tmp_path):
    unit, allowed = (Path(__file__).parents[3] / "systemd/ralnode.service").read_text(), set()
    for is_denied, names in re.findall(r"(?m)^SystemCallFilter=(~?)(.*)", unit):
        calls = {call for name in names.split() for call in calls_of(name)}
        allowed = allowed - calls if is_denied else allowed | calls
    preparation = f"""
import ctypes
library = ctypes.CDLL("libseccomp.so.2")
library.seccomp_init.restype = ctypes.c_void_p
rules = ctypes.c_void_p(library.seccomp_init(0x50001))  # EPERM
for name in {sorted(allowed)}:
    library.seccomp_rule_add(rules, 0x7FFF0000, library.seccomp_syscall_resolve_name(name.encode()), 0)
assert library.seccomp_load(rules) == 0
from ralnode_ui_web import thumbnail_worker
"""
    assert ask_worker(tmp_path, preparation, HEIC).startswith(b"RIFF")


def verdict(processor, architecture, number, first_argument=0):
    """Interpret a processor's filter as the kernel does, so that both filters are tested on either processor."""
    call = struct.pack("<IIQQ", number, architecture, 0, first_argument)
    program, position, value = list(struct.iter_unpack("<HBBI", confinement.filter_program(processor))), 0, 0
    while True:
        code, if_true, if_false, constant = program[position]
        position += 1
        if code == 0x06:
            return {0x7FFF0000: "allow", 0x80000000: "kill", 0x50001: "EPERM", 0x50026: "ENOSYS"}[constant]
        if code == 0x20:
            (value,) = struct.unpack_from("<I", call, constant)
        else:
            position += if_true if {0x15: value == constant, 0x45: value & constant}[code] else if_false


@pytest.mark.parametrize(
    ("processor", "architecture", "older_architecture", "header"),
    [
        ("x86_64", 0xC000003E, 0x40000003, "x86_64-linux-gnu/asm/unistd_64.h"),
        ("aarch64", 0xC00000B7, 0x40000028, "asm-generic/unistd.h"),
    ],
)
def test_each_filter_allows_exactly_the_named_calls(processor, architecture, older_architecture, header):
    if not (path := Path("/usr/include", header)).exists():
        pytest.skip(f"{path} is not installed (apt-get install libc6-dev)")
    numbers = {
        name: int(number) for name, number in re.findall(r"#define __NR(?:3264)?_(\w+)\s+(\d+)", path.read_text())
    }
    allowed = {number for number in range(1024) if verdict(processor, architecture, number) == "allow"}
    assert allowed == {numbers[name] for name in confinement.ALLOWED_CALLS}
    assert verdict(processor, architecture, numbers["clone"], 0x3D0F00) == "allow"  # the flags of pthread_create
    assert verdict(processor, architecture, numbers["clone"], signal.SIGCHLD) == "EPERM"
    assert verdict(processor, architecture, numbers["clone3"]) == "ENOSYS"
    assert verdict(processor, architecture, numbers["read"] | 0x40000000) == "EPERM"  # the x32 convention
    assert verdict(processor, older_architecture, numbers["read"]) == "kill"

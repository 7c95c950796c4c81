"""The confinement of the thumbnail decoder, which runs as the owner of the data folder.

A seccomp filter allows only the system calls that are needed to compute and to use the socket to the node. Code that a
crafted picture takes over can therefore reach no file, no network and no other process.
"""

from __future__ import annotations

import ctypes
import errno
import os
import platform
import resource
import struct
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

_PROCESSORS: Final = {"x86_64": (0, 0xC000003E), "aarch64": (1, 0xC00000B7)}
"""Each processor's column in the tables of system calls, and its AUDIT_ARCH value from linux/audit.h."""

ALLOWED_CALLS: Final = {
    # The socket is the only descriptor that leads anywhere.
    "read": (0, 63), "write": (1, 64), "close": (3, 57),
    "brk": (12, 214), "mmap": (9, 222), "mprotect": (10, 226), "mremap": (25, 216), "munmap": (11, 215),
    # libde265 decodes in a thread of its own.
    "futex": (202, 98), "rseq": (334, 293), "set_robust_list": (273, 99), "exit": (60, 93),
    "sched_getaffinity": (204, 123), "sched_yield": (24, 124), "getpid": (39, 172), "gettid": (186, 178),
    "rt_sigaction": (13, 134), "rt_sigprocmask": (14, 135), "rt_sigreturn": (15, 139), "restart_syscall": (219, 128),
    "setitimer": (38, 103), "clock_gettime": (228, 113), "gettimeofday": (96, 169), "getrandom": (318, 278),
    "exit_group": (231, 94),
}  # fmt: skip
"""The numbers on x86-64 and on arm64 of the system calls that are allowed with any arguments."""
THREAD_CALLS: Final = {"clone": (56, 220), "clone3": (435, 435)}
"""The system calls that start a thread or a process. Only a thread is allowed."""

# From linux/bpf_common.h, linux/seccomp.h, linux/sched.h and linux/prctl.h.
_LOAD, _JUMP_IF_EQUAL, _JUMP_IF_BIT_SET, _RETURN = 0x20, 0x15, 0x45, 0x06
_NUMBER_OFFSET, _ARCHITECTURE_OFFSET, _FIRST_ARGUMENT_OFFSET = 0, 4, 16
_ALLOW, _FAIL, _KILL_PROCESS = 0x7FFF0000, 0x00050000, 0x80000000
_CLONE_THREAD: Final = 0x10000
_PR_SET_SECCOMP, _PR_SET_NO_NEW_PRIVS, _SECCOMP_MODE_FILTER = 22, 38, 2
_INSTRUCTION: Final = struct.Struct("<HBBI")


class SeccompError(Exception):
    """This process cannot be confined, so it must not read untrusted bytes."""


class _FilterProgram(ctypes.Structure):
    _fields_ = (("length", ctypes.c_ushort), ("instructions", ctypes.c_char_p))


def confine(memory_bytes_max: int) -> None:
    """Irrevocably limit this process to computing and to using its standard input. Raises SeccompError if the
    system does not allow that. Modules and libraries cannot be loaded afterwards.
    """
    if platform.machine() not in _PROCESSORS or sys.maxsize < 2**32:
        raise SeccompError("there is a seccomp filter only for 64-bit programs on x86-64 and arm64")
    try:
        thread_count = len(list(Path("/proc/self/task").iterdir()))
        _drop_descriptors()
        _limit_resources(memory_bytes_max)
        _install(filter_program(platform.machine()))
    except OSError as error:
        raise SeccompError(f"a seccomp filter cannot be installed ({error})") from error
    # The filter covers this thread and all that it starts. Only the call `seccomp` could extend it to earlier threads,
    # and systemd's SystemCallFilter=@system-service forbids that call on Debian 12.
    if thread_count != 1:
        raise SeccompError("a library has started a thread that the seccomp filter does not cover")


def filter_program(processor: str) -> bytes:
    """Return the filter as classic BPF. A forbidden call fails with EPERM, and a call in another processor's convention
    kills the process.
    """
    column, architecture = _PROCESSORS[processor]

    def statement(code: int, value: int) -> bytes:
        return _INSTRUCTION.pack(code, 0, 0, value)

    def return_if(condition: int, value: int, action: int) -> bytes:
        return _INSTRUCTION.pack(condition, 0, 1, value) + statement(_RETURN, action)

    refuse = statement(_RETURN, _FAIL | errno.EPERM)
    steps = [
        statement(_LOAD, _ARCHITECTURE_OFFSET),
        _INSTRUCTION.pack(_JUMP_IF_EQUAL, 1, 0, architecture),
        statement(_RETURN, _KILL_PROCESS),
        statement(_LOAD, _NUMBER_OFFSET),
        *(return_if(_JUMP_IF_EQUAL, numbers[column], _ALLOW) for numbers in ALLOWED_CALLS.values()),
        # A filter cannot read the flags of clone3. After ENOSYS, the C library uses clone instead.
        return_if(_JUMP_IF_EQUAL, THREAD_CALLS["clone3"][column], _FAIL | errno.ENOSYS),
        _INSTRUCTION.pack(_JUMP_IF_EQUAL, 1, 0, THREAD_CALLS["clone"][column]),
        refuse,
        statement(_LOAD, _FIRST_ARGUMENT_OFFSET),
        return_if(_JUMP_IF_BIT_SET, _CLONE_THREAD, _ALLOW),
        refuse,
    ]
    return b"".join(steps)


def _drop_descriptors() -> None:
    """Keep only standard input. Standard error is the node's, and may be a log file."""
    nowhere = os.open(os.devnull, os.O_WRONLY)
    os.dup2(nowhere, 1)
    os.dup2(nowhere, 2)
    for descriptor in [int(path.name) for path in Path("/proc/self/fd").iterdir()]:
        if descriptor > 2:
            with suppress(OSError):  # the listing's own descriptor is closed already
                os.close(descriptor)


def _limit_resources(memory_bytes_max: int) -> None:
    """Forbid new descriptors and core dumps, limit the memory, and make this process the OOM killer's first choice."""
    with suppress(OSError):
        Path("/proc/self/oom_score_adj").write_text("1000")
    limits = {resource.RLIMIT_AS: memory_bytes_max, resource.RLIMIT_CORE: 0, resource.RLIMIT_NOFILE: 0}
    for kind, wanted in limits.items():
        _, before = resource.getrlimit(kind)
        limit = wanted if before == resource.RLIM_INFINITY else min(wanted, before)
        resource.setrlimit(kind, (limit, limit))


def _install(instructions: bytes) -> None:
    prctl = ctypes.CDLL(None, use_errno=True).prctl
    prctl.argtypes = (ctypes.c_int, *[ctypes.c_ulong] * 4)
    program = _FilterProgram(len(instructions) // _INSTRUCTION.size, instructions)
    for arguments in ((_PR_SET_NO_NEW_PRIVS, 1, 0), (_PR_SET_SECCOMP, _SECCOMP_MODE_FILTER, ctypes.addressof(program))):
        if prctl(*arguments, 0, 0) != 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))

"""The executable runs on `kvm64`, the default processor of QEMU and Proxmox, which lacks SSSE3 and SSE4."""

import platform
from random import Random

import pytest
from interop.tools import tool
from pools.spawned_pool import Pool

pytestmark = [
    pytest.mark.release,
    pytest.mark.timeout(600),
    pytest.mark.skipif(platform.machine() != "x86_64", reason="kvm64 is an x86-64 processor"),
]


def test_a_node_on_kvm64_stores_and_returns_a_file(executable):
    emulator = tool("qemu-x86_64", "apt-get install qemu-user")
    content = Random(1).randbytes(8_000_000)
    with Pool() as pool:
        native, virtual = pool.machine("native").start(), pool.machine("virtual")
        # Without these, PyInstaller's loader would restart itself, and so leave the emulator.
        virtual.variables = {
            "_PYI_PARENT_PROCESS_LEVEL": "-1",
            "_PYI_ARCHIVE_FILE": str(executable),
            "LD_LIBRARY_PATH": str(executable.parent / "_internal"),
        }
        virtual.start((emulator, "-cpu", "kvm64", executable))
        assert emulator.samefile(f"/proc/{virtual.process.pid}/exe")
        virtual.add("file", content)
        pool.settle(1)
        native.kill()
        assert virtual.read("file") == content
        assert b"node: running" in virtual.attempt("doctor").stdout

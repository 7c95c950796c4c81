"""A virtual machine with Debian's kernel and BusyBox, plugged into a lab's network. It has Linux's own SMB client.

QEMU emulates the processor, so it needs no KVM. `install_qemu` in packaging/support/tools.sh fetches all that it needs.
"""

import lzma
import shlex
import shutil
import subprocess
import tempfile
from contextlib import contextmanager
from itertools import count
from pathlib import Path

from interop.tools import TOOLS
from waits import wait_for

from services.guide_lab import PATIENCE_SECONDS

_MODULES = (
    "crypto", "lib", "fs/smb", "fs/cifs", "fs/netfs", "fs/fscache", "fs/nls", "net/dns_resolver", "net/core",
    "drivers/virtio", "drivers/net/virtio_net.ko*", "drivers/net/net_failover.ko*",
)  # fmt: skip
_INIT = """\
#!/bin/busybox sh
/bin/busybox --install -s
mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount -t devtmpfs dev /dev
modprobe virtio_pci; modprobe virtio_net; modprobe cifs
ip address add 192.168.1.40/24 dev eth0; ip link set eth0 up
stty -echo
echo the shell begins
while :; do read -r line && eval "$line"; done
"""


def _make_initramfs(linux, folder):
    root = folder / "root"
    for name in ("bin", "sbin", "usr/bin", "usr/sbin", "proc", "sys", "dev", "mnt", "tmp"):
        (root / name).mkdir(parents=True)
    shutil.copy(shutil.which("busybox"), root / "bin/busybox")
    (root / "init").write_text(_INIT)
    (root / "init").chmod(0o755)
    (modules,) = linux.glob("**/modules/*/kernel")
    release = modules.parent.name
    for found in (found for pattern in _MODULES for found in modules.glob(pattern)):
        for module in found.rglob("*.ko*") if found.is_dir() else [found]:
            target = root / "lib/modules" / release / module.name.removesuffix(".xz")
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_bytes(lzma.decompress(module.read_bytes()) if module.suffix == ".xz" else module.read_bytes())
    subprocess.run(["busybox", "depmod", "-b", root, release], check=True)
    subprocess.run("find . | cpio --quiet -o -H newc >../initramfs", shell=True, cwd=root, check=True)
    return folder / "initramfs"


class LinuxClient:
    """The root shell of the running machine."""

    def __init__(self, process, console):
        self._process = process
        self._console = console
        self._numbers = count()
        self.wait_for_text("the shell begins")

    def read_console(self):
        return self._console.read_text(errors="replace").replace("\r", "")

    def wait_for_text(self, text, seconds=PATIENCE_SECONDS):
        wait_for(lambda: text in self.read_console(), seconds, repr(text), explain=lambda: self.read_console()[-3000:])

    def run(self, command, seconds=PATIENCE_SECONDS):
        """Run one line, and return its output."""
        number = next(self._numbers)
        self._process.stdin.write(f"echo b''egin{number}; {command}\necho e''nd{number}\n".encode())
        self.wait_for_text(f"end{number}\n", seconds)
        return self.read_console().partition(f"begin{number}\n")[2].partition(f"end{number}\n")[0]


@contextmanager
def boot_client(lab):
    """Boot the machine at 192.168.1.40, and remove it afterwards. Exit with 77 if its programs are missing."""
    linux = TOOLS / "linux"
    if not (linux.is_dir() and all(map(shutil.which, ("qemu-system-x86_64", "busybox", "cpio")))):
        print("skipped: this needs QEMU and Debian's kernel: sh packaging/check --release --part systemd-cifs")
        raise SystemExit(77)
    switch = lab.entrance("switch")
    subprocess.run([switch, "ip tuntap add to-client mode tap; ip link set to-client master 192.168.1 up"], check=True)
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (kernel,) = linux.glob("boot/vmlinuz-*")
        qemu = [
            "qemu-system-x86_64",
            "-accel",
            "tcg",
            "-m",
            "1024",
            "-nodefaults",
            "-display",
            "none",
            "-serial",
            "stdio",
        ]
        qemu += ["-kernel", str(kernel), "-initrd", str(_make_initramfs(linux, folder))]
        qemu += ["-append", "console=ttyS0 loglevel=1"]
        qemu += ["-nic", "tap,ifname=to-client,script=no,downscript=no,model=virtio-net-pci"]
        with (
            (folder / "console").open("wb") as console,
            subprocess.Popen(
                [switch, f"exec {shlex.join(qemu)}"], stdin=subprocess.PIPE, stdout=console, bufsize=0
            ) as process,
        ):
            try:
                yield LinuxClient(process, folder / "console")
            finally:
                process.kill()

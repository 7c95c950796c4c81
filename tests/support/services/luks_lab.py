"""Follows the manual's LUKS recipe in a virtual machine with Debian 13's own kernel, and reboots it.

The other labs share the host's kernel, which may lack the device mapper. QEMU emulates the processor, so it needs no KVM.
tests/system/systemd-test runs this file. It needs root, a Debian mirror, and the package that `sh packaging/deb` makes.
"""

import mmap
import os
import re
import shutil
import subprocess
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path

from interop.recipes import recipe
from waits import wait_for

from services.encryption_lab import LINE, NAME, PASSWORD, passed
from services.guide_lab import ROOT

PATIENCE_SECONDS = 1800
"""An emulated processor on a busy host can need more than ten minutes to boot and start both nodes."""

DISKS = SYSTEM_DISK, LUKS_DISK, EXT4_DISK = ("vda", "vdb", "vdc")
DISK_BYTES = 3 << 30
CRYPTSETUP_ANSWERS = {
    "in capital letters): ": "YES",
    "Enter passphrase for /dev/vdb: ": PASSWORD,
    "Verify passphrase: ": PASSWORD,
    "Enter any existing passphrase: ": PASSWORD,
}
COPY_TREE = '. tests/system/machines/tree.sh; debian_tree trixie; cp -a "$base" "$1"; cp "$package" "$1/ralnode.deb"'
INSTALL_PACKAGES = """
mkdir -p /etc/initramfs-tools/conf.d
echo MODULES=list >/etc/initramfs-tools/conf.d/small
printf '%s\\n' virtio_pci virtio_blk ext4 >/etc/initramfs-tools/modules
DEBIAN_FRONTEND=noninteractive apt-get -qq install --no-install-recommends -o Dpkg::Options::=--force-unsafe-io \\
    linux-image-amd64 e2fsprogs /ralnode.deb "$@"
apt-cache gencaches
useradd --create-home owner
systemctl enable shell.service
systemctl mask serial-getty@ttyS0.service
"""
FILES = {
    "etc/hostname": "nas\n",
    "etc/hosts": "127.0.0.1 localhost nas\n",
    "etc/fstab": f"/dev/{EXT4_DISK} /mnt/disk2 ext4 nofail 0 0\n",
    "etc/sudoers.d/owner": "owner ALL=(ALL) NOPASSWD: ALL\n",
    # Two nodes that start at once on one emulated processor need more than systemd's 90 seconds.
    "etc/systemd/system/service.d/slow.conf": f"[Service]\nTimeoutStartSec={PATIENCE_SECONDS}\n",
    "etc/systemd/system.conf.d/slow.conf": f"[Manager]\nDefaultDeviceTimeoutSec={PATIENCE_SECONDS}\n",
    "usr/local/bin/shell": """\
stty -echo cols 500
echo the shell begins
while read -r line; do (eval "$line"); echo "[exit code $?]"; done
""",
    "etc/systemd/system/shell.service": """\
[Service]
User=owner
WorkingDirectory=~
Environment=TERM=dumb
ExecStart=/bin/bash -o pipefail /usr/local/bin/shell
StandardInput=tty
TTYPath=/dev/ttyS0
[Install]
WantedBy=multi-user.target
""",
}


class Machine:
    """The owner's shell on the serial console of the running machine."""

    def __init__(self, process, console):
        self._process = process
        self._console = console
        self._position = 0

    def _unread(self):
        return self._console.read_bytes().decode(errors="replace").replace("\r", "")[self._position :]

    def _type(self, line):
        self._process.stdin.write(f"{line}\n".encode())

    def read_until(self, pattern):
        """Wait for new output that matches, and return the match. The next call reads on behind it."""
        found = wait_for(lambda: re.search(pattern, self._unread()), PATIENCE_SECONDS, pattern, explain=self._unread)
        self._position += found.end()
        return found

    def attempt(self, command):
        """Type a command, answer the questions of cryptsetup, and return the exit code and the output."""
        print(f"$ {command}", flush=True)
        self._type(command)
        questions = "|".join(map(re.escape, CRYPTSETUP_ANSWERS))
        output = ""
        while True:
            found = self.read_until(rf"({questions})|\[exit code (\d+)\]\n")
            output += found.string[: found.start()]
            question, code = found.groups()
            if code:
                return int(code), output
            time.sleep(2)  # cryptsetup discards all input just after it has printed a question
            self._type(CRYPTSETUP_ANSWERS[question])

    def run(self, command):
        code, output = self.attempt(command)
        assert code == 0, f"$ {command}\n{output}"
        return output

    def wait_until(self, command):
        def explain():
            return self.attempt(f"{command}; sudo journalctl --no-pager -n 60")[1]

        wait_for(lambda: self.attempt(command)[0] == 0, PATIENCE_SECONDS, command, explain=explain, pause_seconds=5)

    def reboot(self):
        self._type("sudo systemctl reboot")
        self.read_until("the shell begins")

    def power_off(self):
        self._type("sudo systemctl poweroff")
        assert self._process.wait(PATIENCE_SECONDS) == 0


def skip(reason):
    print(f"skipped: {reason}")
    raise SystemExit(77)


def make_disks(folder):
    """Make the system disk, a blank disk and an ext4 disk. The machine is offline, so it gets the recipe's packages here."""
    root = folder / "root"
    if code := subprocess.run(["sh", "-ec", COPY_TREE, "sh", root], cwd=ROOT).returncode:
        raise SystemExit(code)
    for name, text in FILES.items():
        (root / name).parent.mkdir(exist_ok=True)
        (root / name).write_text(text)
    chroot = ["unshare", "--pid", "--fork", f"--root={root}", "--mount-proc"]
    if subprocess.run([*chroot, "apt-get", "-qq", "update", "--error-on=any"]).returncode:
        skip("apt-get cannot run in a Debian tree, or reaches no mirror")
    packages = recipe("luks")[0].removeprefix("sudo apt install ").split()
    done = subprocess.run([*chroot, "sh", "-ec", INSTALL_PACKAGES, "sh", *packages], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    for disk in DISKS:
        (folder / disk).touch()
        os.truncate(folder / disk, DISK_BYTES)
    subprocess.run(["mkfs.ext4", "-q", "-d", root, folder / SYSTEM_DISK], check=True)
    subprocess.run(["mkfs.ext4", "-q", "-O", "^encrypt", folder / EXT4_DISK], check=True)


@contextmanager
def boot_machine(folder):
    qemu = ["qemu-system-x86_64", "-accel", "tcg", "-cpu", "Westmere", "-smp", "1", "-m", "2048"]
    qemu += ["-nodefaults", "-display", "none", "-serial", "stdio"]
    qemu += ["-kernel", folder / "root/vmlinuz", "-initrd", folder / "root/initrd.img"]
    qemu += ["-append", f"root=/dev/{SYSTEM_DISK} rw console=ttyS0 loglevel=1 systemd.show_status=no"]
    for disk in DISKS:
        qemu += ["-drive", f"file={folder / disk},format=raw,if=virtio,cache=unsafe"]
    with (
        (folder / "console").open("wb") as console,
        subprocess.Popen(qemu, stdin=subprocess.PIPE, stdout=console, bufsize=0) as process,
    ):
        try:
            machine = Machine(process, folder / "console")
            machine.read_until("the shell begins")
            yield machine
        finally:
            process.kill()


def install_on_luks(machine):
    for line in recipe("luks"):
        machine.run(line.replace("/dev/sdX", f"/dev/{LUKS_DISK}"))
    passed("the recipe's lines work as they stand")
    install = "sudo ralnode install --now --disk /mnt/disk1"
    code, output = machine.attempt(f"{install} --encrypt --yes")
    assert code and "is on xfs" in output and "ralnode manual encryption#other-file-systems" in output, output
    machine.run('test -z "$(ls -A /mnt/disk1)"')
    passed("--encrypt is refused on XFS, with a pointer to the recipe")
    machine.run(install)


def add_ext4_disk(machine):
    add = "sudo ralnode disk add /mnt/disk2 --encrypt --yes"
    code, output = machine.attempt(add)
    if code:
        remedy = re.search(r"repeat your command: (.*)", output)
        assert remedy, output
        machine.run(remedy[1])
        machine.run(add)
    machine.run("sudo lsattr -d /mnt/disk2/ralnode | grep E")
    passed(f"`disk add --encrypt` encrypts an ext4 disk {'after its remedy' if code else 'while it is mounted'}")


def check_reboot(machine):
    machine.run(f"mkdir papers; seq -f '%g {LINE}' 10000 >papers/{NAME}; sudo ralnode add papers --wait")
    machine.reboot()
    machine.wait_until("systemctl is-active ralnode && systemctl is-active ralnode@disk2")
    machine.run("findmnt --source /dev/mapper/disk1 --mountpoint /mnt/disk1 --types xfs")
    machine.run(f"sudo ralnode cat papers/{NAME} | cmp - papers/{NAME}")
    passed("both disks are unlocked after an unattended reboot, and the file is back")


def check_raw_disks(machine, folder):
    # The search of the raw disks proves something only if the unlocked disks have these bytes.
    for point in ("/mnt/disk1", "/mnt/disk2"):
        for needle in (LINE, NAME):
            machine.wait_until(f"sudo grep -rqF '{needle}' {point}")
    machine.power_off()
    for disk in (LUKS_DISK, EXT4_DISK):
        with (folder / disk).open("rb") as image, mmap.mmap(image.fileno(), 0, prot=mmap.PROT_READ) as raw:
            for needle in (LINE, NAME):
                assert raw.find(needle.encode()) < 0, f"{disk} shows {needle!r}"
    passed("the raw disks show neither the file's content nor its name")


def main():
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    if os.uname().machine != "x86_64":
        skip("the virtual machine is made from an amd64 host's tree and package")
    if not all(map(shutil.which, ("qemu-system-x86_64", "mkfs.ext4"))):
        skip("this needs QEMU and e2fsprogs: sh packaging/check --release --part systemd-luks")
    with tempfile.TemporaryDirectory(prefix="ralnode-luks-", dir="/var/tmp") as name:
        folder = Path(name)
        make_disks(folder)
        with boot_machine(folder) as machine:
            install_on_luks(machine)
            add_ext4_disk(machine)
            check_reboot(machine)
            check_raw_disks(machine, folder)


if __name__ == "__main__":
    main()

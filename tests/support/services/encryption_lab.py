"""Encrypted disks on machines with a real systemd, where the nodes run in their sandbox.

tests/system/systemd-test runs this file, which needs what guide_lab.py needs, and loop devices.
"""

import json
import os
import re
import subprocess

from disks.loose_disk import LooseDisk
from waits import wait_for

from services.guide_lab import JOIN_QUESTION, PATIENCE_SECONDS, boot_lab, run_in_terminal

MACHINES = NAS, ATTIC, CELLAR, LAPTOP = ("nas", "attic", "cellar", "laptop")
DISK_BYTES = 3 << 30
KEY_FILE = "/var/lib/ralnode.key"
KEY = re.compile(r"(?:[0-9a-f]{4}-){9}[0-9a-f]{4}")
NAME = "tax-return-of-the-family.txt"
LINE = "Nobody outside the house may read this line."
PASSWORD = "correct horse battery"


def device_file(point):
    return f"/{point.replace('/', '-')}.device"


class House:
    """The machines, with shell commands that the owner types on them."""

    def __init__(self, lab):
        self._lab = lab

    def attempt(self, machine, command, stdin=""):
        line = [self._lab.entrance(machine), command]
        done = subprocess.run(line, input=stdin, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        return done.returncode, done.stdout

    def run(self, machine, command, stdin=""):
        code, output = self.attempt(machine, command, stdin)
        assert code == 0, f"{machine}$ {command}\n{output}"
        return output

    def refusal(self, machine, command):
        code, output = self.attempt(machine, command)
        assert code, f"{machine}$ {command}\n{output}"
        return " ".join(output.split())

    def type(self, machine, command, answers):
        code, screen = run_in_terminal([self._lab.entrance(machine), command], answers)
        assert code == 0, f"{machine}$ {command}\n{screen}"
        return screen

    def plug(self, machine, disk, point):
        node = device_file(point)
        number = disk.device.stat().st_rdev
        self.run(
            machine,
            f"sudo mknod {node} b {os.major(number)} {os.minor(number)} && sudo mkdir -p {point} && "
            f"echo '{node} {point} ext4 nofail' | sudo tee -a /etc/fstab && sudo systemctl daemon-reload && sudo mount {point}",
        )

    def plug_again(self, machine, disk, point):
        node, number = device_file(point), disk.device.stat().st_rdev
        mknod = f"sudo mknod {node} b {os.major(number)} {os.minor(number)}"
        self.run(machine, f"sudo rm -f {node} && {mknod} && sudo mount {point}")

    def power(self, action, machine):
        subprocess.run([self._lab.entrance(action), machine], check=True)

    def wait_until(self, machine, command):
        def explain():
            return self.attempt(machine, f"{command}; sudo journalctl -u 'ralnode*' -n 30")[1]

        wait_for(lambda: self.attempt(machine, command)[0] == 0, PATIENCE_SECONDS, command, explain=explain)

    def wait_for_file(self, machine):
        self.wait_until(machine, f"sudo ralnode cat papers/{NAME} | grep -cF '{LINE}' | grep -x 100000")

    def invite(self):
        return json.loads(self.run(NAS, "sudo ralnode --json invite"))["code"]

    def disks(self, machine):
        listed = json.loads(self.run(machine, "sudo ralnode --json disk list"))["disks"]
        return [(disk["state"] == "locked", disk["is_running"], disk["is_encrypted"]) for disk in listed]


def passed(words):
    print(f"ok    {words}", flush=True)


def set_up_first_machine(house, first, second):
    """Install with a new key, store a file and a user, add a disk, and return the key."""
    house.plug(NAS, first, "/mnt/one")
    house.plug(NAS, second, "/mnt/two")
    install = "sudo ./ralnode install --now --disk /mnt/one --encrypt"
    assert "add --yes" in house.refusal(NAS, install)
    assert house.run(NAS, "ls /mnt/one").split() == ["lost+found"]
    answers = {r"for a new one: \Z": "", r"from your paper: \Z": lambda screen: KEY.search(screen)[0]}
    screen = house.type(NAS, install, answers)
    key = KEY.search(screen)[0]
    assert "sudo ./ralnode install --now --disk /mnt/one --join\n" in screen
    assert house.run(NAS, "sudo ralnode disk key").strip() == key
    assert "would encrypt" not in house.run(NAS, "sudo ralnode disk add /mnt/two --no-encrypt --dry-run")
    house.run(NAS, "sudo ralnode disk add /mnt/two")
    house.run(NAS, f"mkdir papers && yes '{LINE}' | head -100000 >papers/{NAME}; sudo ralnode add papers --wait")
    house.type(NAS, "sudo ralnode user add grandmother --admin", {r"(?i)password[^\n]*: ?\Z": PASSWORD})
    assert house.disks(NAS) == [(False, True, True)] * 2
    passed("the owner confirms one key on paper, and two encrypted disks store a file")
    return key


def check_reboot_and_lost_key_file(house, key):
    house.power("reboot", NAS)
    house.wait_for_file(NAS)
    passed("the files are back after a reboot")
    house.run(NAS, f"sudo rm {KEY_FILE}")
    assert f"the key file {KEY_FILE} is missing" in house.refusal(NAS, "sudo ralnode doctor")
    house.power("reboot", NAS)
    house.wait_until(NAS, "systemctl is-failed ralnode && systemctl is-failed ralnode@two")
    assert house.disks(NAS) == [(True, False, True)] * 2
    for command in ("status", "install --now", "doctor", "disk add /mnt/two", "backup"):
        assert "sudo ralnode disk unlock" in house.refusal(NAS, f"sudo ralnode {command}"), command
    house.type(NAS, "sudo ralnode disk unlock", {r"to skip it: \Z": key.upper()})
    house.wait_for_file(NAS)
    assert house.disks(NAS) == [(False, True, True)] * 2
    passed("doctor reports a lost key file, the locked disks say so, and `disk unlock` brings them back")


def wait_until_healthy(house):
    house.wait_until(NAS, """sudo ralnode --json status | grep '"health": "healthy"'""")


def check_repair_by_root(house):
    house.run(NAS, "sudo systemctl stop ralnode")
    house.run(NAS, "sudo sh -c 'cd /mnt/one/ralnode && rm index.db segments/NODE segments/GENERATION'")
    for command in ("rebuild-index", "backup -o stopped.tar"):
        house.run(NAS, f"sudo ralnode {command}")
        assert house.run(NAS, "sudo find /mnt/one/ralnode ! -user ralnode") == "", command
    house.run(NAS, "sudo systemctl start ralnode")
    house.wait_for_file(NAS)
    passed("the service starts after root has rebuilt its index and made a backup")


def check_locked_further_disk(house):
    house.run(NAS, f"sudo mv {KEY_FILE} /root/key && sudo systemctl stop mnt-two.mount && sudo mount /mnt/two")
    house.wait_until(NAS, "sudo ralnode nodes | grep 'nas-two.*locked'")
    for command in ("status", "doctor"):
        words = " ".join(house.attempt(NAS, f"sudo ralnode {command}")[1].split())
        assert "1 disk is locked" in words and "sudo ralnode disk unlock" in words, words
        assert "switch on" not in words.lower(), words
    house.run(NAS, f"sudo mv /root/key {KEY_FILE} && sudo ralnode disk unlock")
    wait_until_healthy(house)
    passed("the status calls a locked disk locked, and its remedy works")


def check_returning_disk(house, disk):
    run_id = "systemctl show --value --property=InvocationID ralnode@two"
    former_run = house.run(NAS, run_id).strip()
    disk.drop_out()
    house.run(NAS, "sudo umount --lazy /mnt/two")
    house.plug_again(NAS, disk, "/mnt/two")
    house.wait_until(NAS, f"{run_id} | grep -v {former_run} && systemctl is-active ralnode@two")
    wait_until_healthy(house)
    passed("a node whose disk drops out is restarted when the disk is mounted again")
    house.run(NAS, f"sudo systemctl stop mnt-two.mount && sudo rm {device_file('/mnt/two')}")
    house.power("reboot", NAS)
    house.wait_until(NAS, "systemctl is-failed mnt-two.mount && systemctl is-active ralnode")
    house.plug_again(NAS, disk, "/mnt/two")
    house.wait_until(NAS, "systemctl is-active ralnode@two")
    house.run(NAS, "sudo systemctl stop mnt-two.mount && ! systemctl is-active ralnode@two && sudo mount /mnt/two")
    house.wait_until(NAS, "systemctl is-active ralnode@two")
    wait_until_healthy(house)
    passed("a node starts when its disk comes after the boot, or returns after systemd has stopped it")
    house.run(NAS, "sudo systemctl stop ralnode@two && sudo umount /mnt/two")
    house.wait_until(NAS, "! systemctl is-active mnt-two.mount")
    house.run(NAS, "sudo mount /mnt/two")
    house.wait_until(NAS, "sudo journalctl -u ralnode-waker | grep 'ralnode@two stays off'")
    house.run(NAS, "! systemctl is-active ralnode@two && sudo systemctl start ralnode@two")
    wait_until_healthy(house)
    passed("a node that the owner has stopped stays off when its disk is mounted again")


def check_later_encryption(house, key, disk):
    """Follow the manual's recipe for a machine with a single data disk, in a pool of two."""
    house.plug(LAPTOP, disk, "/mnt/one")
    code, output = house.attempt(LAPTOP, "sudo ./ralnode install --now --join", house.invite())
    assert code and "add --no-encrypt" in output
    house.run(LAPTOP, "sudo ./ralnode install --now --disk /mnt/one --join --no-encrypt", house.invite())
    house.run(LAPTOP, "echo latest >letter && sudo ralnode add letter")
    former = json.loads(house.run(LAPTOP, "sudo ralnode --json nodes"))["nodes"]
    [former_id] = [node["id"] for node in former if node["is_me"]]
    house.run(LAPTOP, "sudo ralnode drain --one-copy --yes")
    house.wait_until(LAPTOP, "sudo ralnode drain --state | grep 'You can switch it off'")
    install = "sudo ralnode install --now --new-node --disk /mnt/one --encrypt --join"
    house.type(LAPTOP, install, {JOIN_QUESTION: house.invite(), r"for a new one: \Z": key, r"\[y/N\]: \Z": "y"})
    house.wait_until(LAPTOP, "sudo ralnode forget laptop --yes")
    house.wait_until(LAPTOP, """sudo ralnode --json status | grep '"health": "healthy"'""")
    house.run(LAPTOP, "sudo sh -c 'rm -r /mnt/one/old-ralnode-*'")
    house.wait_for_file(LAPTOP)
    assert house.run(LAPTOP, "sudo ralnode cat letter") == "latest\n"
    nodes = json.loads(house.run(NAS, "sudo ralnode --json nodes"))["nodes"]
    assert former_id not in [node["id"] for node in nodes]
    assert house.disks(LAPTOP) == [(False, True, True)]
    passed("a machine joins with a plain disk only if told, and starts again encrypted without losing a file")


def check_stick_and_shared_paper(house, key, disk, stick):
    house.plug(CELLAR, disk, "/mnt/one")
    house.plug(CELLAR, stick, "/media/stick")
    install = "sudo ./ralnode install --now --disk /mnt/one --join"
    code, output = house.attempt(CELLAR, f"{install} --same-disk --key-file /mnt/one/key", house.invite())
    assert code and "on the same disk" in output
    answers = {JOIN_QUESTION: house.invite(), r"for a new one: \Z": key}
    house.type(CELLAR, f"{install} --key-file /media/stick/key", answers)
    house.power("reboot", CELLAR)
    house.wait_for_file(CELLAR)
    house.run(CELLAR, f"sudo rm {device_file('/media/stick')}")
    house.power("reboot", CELLAR)
    house.wait_until(CELLAR, "systemctl is-failed ralnode")
    house.plug_again(CELLAR, stick, "/media/stick")
    house.wait_for_file(CELLAR)
    passed("a node that has given up waiting starts when its key stick is mounted")
    house.run(CELLAR, "sudo sed -i /stick/d /etc/fstab && sudo systemctl daemon-reload")
    assert "/media/stick is not in /etc/fstab" in house.refusal(CELLAR, "sudo ralnode doctor")
    house.run(CELLAR, "sudo umount /media/stick")
    assert house.disks(CELLAR) == [(False, True, True)]
    nodes = json.loads(house.run(NAS, "sudo ralnode --json nodes"))["nodes"]
    assert [node["is_encrypted"] for node in nodes] == [True] * 4
    passed("another machine uses the same paper, and starts with its key on a stick")


def check_key_stays_with_root(house, key):
    assert house.invite()[:40] not in house.run(CELLAR, "sudo journalctl --no-pager")
    house.run(NAS, "sudo ralnode backup -o backup.tar")
    for machine in (NAS, CELLAR):
        for form in (key, key.replace("-", "")[:32]):
            assert form not in house.run(machine, "sudo journalctl --no-pager")
            code, _ = house.attempt(machine, "sudo grep -rqaFf - /mnt /etc /var/log /home/owner", form)
            assert code == 1
    assert house.attempt(NAS, f"sudo -u ralnode cat {KEY_FILE}")[0]
    passed("no log, backup, setting or data folder has the key")


def check_raw_disks(house, key, disks, joined_disk):
    needles = [LINE.encode(), NAME.encode(), b"grandmother", b"names.db", b"SQLite format", key.encode()]
    needles.append(bytes.fromhex(key.replace("-", "")[:32]))
    dumps = [house.run(NAS, f"sudo od -An -tx1 /mnt/one/ralnode/{name}") for name in ("cluster.secret", "identity.key")]
    needles += map(bytes.fromhex, dumps)
    control = b"This line lies beside the encrypted folder."
    for point in ("/mnt/one", "/mnt/two"):
        house.run(NAS, f"echo '{control.decode()}' | sudo tee {point}/plain && sudo sync -f {point}")
    house.power("cut", NAS)
    for disk in disks:
        assert disk.find([*needles, control]) == {control}
    assert joined_disk.find(needles) == set()
    passed("the raw disks show no content, name or secret")


def check_new_system(house, key, disk):
    house.plug(ATTIC, disk, "/mnt/old")
    install = "sudo ./ralnode install --now --disk /mnt/old"
    assert "is encrypted and locked" in house.refusal(ATTIC, install)
    house.type(ATTIC, install, {r"to skip it: \Z": key})
    house.wait_for_file(ATTIC)
    house.power("reboot", ATTIC)
    house.wait_for_file(ATTIC)
    passed("a new system gets the files back from one disk and the paper")


def check_giving_up_and_purging(house):
    house.run(ATTIC, f"sudo rm {KEY_FILE}")
    house.power("reboot", ATTIC)
    house.wait_until(ATTIC, "systemctl is-failed ralnode")
    count_files = "sudo find /mnt/old/{} -type f | wc -l"
    file_count = house.run(ATTIC, count_files.format("ralnode"))
    house.run(ATTIC, "sudo ralnode install --now --new-node --yes")
    assert house.run(ATTIC, count_files.format("old-ralnode-*")) == file_count
    assert house.disks(ATTIC) == [(False, True, True)]
    assert KEY_FILE in house.run(ATTIC, "sudo ralnode uninstall --purge-data --confirm attic")
    house.run(
        ATTIC, f"sudo dpkg -i ralnode*.deb && sudo RALNODE_PURGE_DATA=yes dpkg --purge ralnode && test -f {KEY_FILE}"
    )
    passed("without the key, --new-node sets the disk aside and encrypts again; no purge deletes the key")


def main():
    if not os.access("/dev/loop-control", os.W_OK):
        print("skipped: encrypted disks need loop devices")
        raise SystemExit(77)
    with (
        LooseDisk(size_bytes=DISK_BYTES) as first,
        LooseDisk(size_bytes=DISK_BYTES) as second,
        LooseDisk(size_bytes=DISK_BYTES) as third,
        LooseDisk(size_bytes=DISK_BYTES) as fourth,
        LooseDisk() as stick,
        boot_lab(MACHINES) as lab,
    ):
        house = House(lab)
        key = set_up_first_machine(house, first, second)
        check_reboot_and_lost_key_file(house, key)
        check_repair_by_root(house)
        check_locked_further_disk(house)
        check_returning_disk(house, second)
        check_later_encryption(house, key, fourth)
        check_stick_and_shared_paper(house, key, third, stick)
        check_key_stays_with_root(house, key)
        house.run(CELLAR, "sudo sync -f /mnt/one")
        house.power("cut", CELLAR)
        house.power("cut", LAPTOP)
        check_raw_disks(house, key, [first, second], third)
        check_new_system(house, key, first)
        check_giving_up_and_purging(house)


if __name__ == "__main__":
    main()

"""Who holds the pool's address while machines stay on but are walled in, cut off, full or wrong about the time.

tests/system/systemd-test runs this file, which needs what guide_lab.py needs, and libfaketime. Arguments name the trials to run.
"""

import re
import shutil
import time
from pathlib import Path

from harness.fake_time import clock_in
from waits import wait_for

from services.drive_lab import ADDRESS, STATUS, check_takeover, has_note, smb
from services.drive_pool import IP, PASSWORD, POOL, SET_ADDRESS, passed, run_trials
from services.guide_lab import PATIENCE_SECONDS

CALM_SECONDS = 35
"""A holder that wrongly yields does so within this time."""
HANDOVER_SECONDS_MAX = 45
"""The time in which a holder that lives on must be found unfit and replaced."""
WALL = "for port in 445 9070 9071 9080; do sudo ip rule {} ipproto 6 sport $port blackhole; done"
SMALL_DISK = """sudo mkdir -p /small /var/lib/ralnode; sudo mount -t tmpfs -o size=20G small /small
    sudo mkdir /small/low /small/up /small/work
    sudo mount -t overlay data -o lowerdir=/small/low,upperdir=/small/up,workdir=/small/work /var/lib/ralnode"""


def pid_of(pool, machine):
    return re.search(r"-t (\d+)", Path(pool.lab.entrance(machine)).read_text())[1]


def others(holder):
    return sorted(set(POOL) - {holder})


def events(pool, machine):
    return pool.says(machine, "sudo journalctl -u ralnode -o cat | grep 'leads to this machine' | tail -n 1")


class Session:
    """An SMB session at the pool's address, which any move of the address ends."""

    def __init__(self, pool):
        self.pool = pool
        client = f"smbclient //{IP}/family --user 'parent%{PASSWORD}'"
        commands = "until [ -e end ]; do echo ls note; sleep 0.3; done; echo ls note; echo get note last"
        pool.run("desktop", f"rm -f end last; (({commands}) | {client}) >session 2>&1 &")

    def check_unbroken(self):
        self.pool.run("desktop", "touch end")
        explain = lambda: self.pool.says("desktop", "grep STATUS session | head") + self.pool.explain()  # noqa: E731
        wait_for(lambda: "a note" in self.pool.says("desktop", "cat last"), 10, explain=explain)
        assert "NT_STATUS" not in self.pool.says("desktop", "cat session"), explain()


def set_up(pool):
    pool.run("desktop", "sudo DEBIAN_FRONTEND=noninteractive apt-get install -y libnss-mdns avahi-daemon")
    pool.run("desktop", "sudo systemctl start dbus avahi-daemon; echo a note >note")
    pool.on_all(SMALL_DISK)
    pool.install()
    for machine in POOL:
        pool.run(machine, f"{SET_ADDRESS}; sudo ralnode smb enable")
    pool.set_password()
    pool.secret = pool.run("nas", "sudo ralnode key add reader --scope read --json | jq -j .token")
    wait_for(lambda: not smb(pool, "put note").returncode, explain=pool.explain, pause_seconds=1)


def firewall(pool, holder):
    walled, third = others(holder)
    pool.run(walled, WALL.format("add"))
    pool.wait_for_words(holder, ADDRESS, f"{walled} is no standby: other machines get no answer at its TCP port")
    assert "TCP port 445" in pool.says(holder, ADDRESS)
    began = time.monotonic()
    pool.run(holder, WALL.format("add"))
    check_takeover(pool, holder, "a firewall on the holder and on one standby", began, HANDOVER_SECONDS_MAX)
    assert pool.wait_for_holder() == third
    assert f"{walled} is no standby" in pool.says(holder, ADDRESS)
    assert f"because {third} serves what this machine does not" in events(pool, holder)
    pool.run(third, WALL.format("add"))
    pool.wait_for_words(holder, STATUS, f"is on {third}, which is unfit")
    assert pool.machines_with_ip() == [third]
    pool.on_all(WALL.format("delete"))
    passed("among machines that all admit nobody the address stays, and the status says so")


def closed_machine(pool, holder):
    began = time.monotonic()
    pool.run(holder, WALL.format("add"))
    pool.switch(f"bridge link set dev to-{holder} mcast_flood off")
    check_takeover(pool, holder, "a firewall that also drops multicast", began, HANDOVER_SECONDS_MAX)
    session = Session(pool)
    time.sleep(2 * CALM_SECONDS)
    session.check_unbroken()
    pool.run(holder, WALL.format("delete"))
    pool.switch(f"bridge link set dev to-{holder} mcast_flood on")


def loose_cable(pool, holder):
    session = Session(pool)
    pool.switch(f"ip link set to-{holder} down; sleep 2; ip link set to-{holder} up; sleep 15")
    session.check_unbroken()
    passed("a link that drops for two seconds moves nothing")
    pool.switch(f"ip link add second type veth peer name eth1 netns {pid_of(pool, holder)}")
    pool.switch("ip link set second master 192.168.1 up")
    pool.run(holder, "sudo ip address add 192.168.1.77/24 dev eth1; sudo ip link set eth1 up; sleep 3")
    began = time.monotonic()
    pool.switch(f"ip link set to-{holder} down")
    check_takeover(pool, holder, "a pulled cable whose routes outrank a second card's", began)
    pool.switch(f"ip link delete second; ip link set to-{holder} up")


def frozen_samba(pool, holder):
    began = time.monotonic()
    pool.run(holder, "sudo systemctl kill --signal STOP smbd")
    check_takeover(pool, holder, "a frozen Samba", began, HANDOVER_SECONDS_MAX)
    pool.run(holder, "sudo systemctl kill --signal CONT smbd")


def direct_cable(pool, holder):
    pool.switch("ip link add cable type bridge; ip link set cable up")
    session = Session(pool)
    for number, machine in enumerate(POOL, 1):
        pool.switch(f"ip link add cable{number} type veth peer name eth1 netns {pid_of(pool, machine)}")
        pool.switch(f"ip link set cable{number} master cable up")
        pool.run(machine, f"sudo ip address add 10.1.0.{number}/24 dev eth1; sudo ip link set eth1 up")
    for state in ("down", "up") * 2:
        time.sleep(5)
        pool.run(holder, f"sudo ip link set eth1 {state}")
    time.sleep(15)
    session.check_unbroken()
    passed("a second network comes and goes, and a session at the address does not notice")
    for fault, cut, mend in (("a dead switch", "nomaster", "master 192.168.1"), ("a pulled cable", "down", "up")):
        began = time.monotonic()
        pool.switch(f"ip link set to-{holder} {cut}")
        check_takeover(pool, holder, f"{fault} beside a direct cable", began)
        successor = pool.wait_for_holder(others(holder))
        session = Session(pool)
        pool.switch(f"ip link set to-{holder} {mend}")
        assert pool.wait_until_all_stand_by() == successor
        session.check_unbroken()
        holder = successor
    pool.switch("for number in 1 2 3; do ip link delete cable$number; done; ip link delete cable")


def island(pool, holder):
    """Cut off each standby in turn, since ids must not matter, and then the holder of a pool of two."""

    def visit(machine, holder):
        session = Session(pool)
        pool.switch(f"ip link set to-{machine} master 192.168.1 arp on")
        assert pool.wait_until_all_stand_by() == holder
        session.check_unbroken()

    for machine in others(holder):
        pool.switch(f"ip link set to-{machine} nomaster arp off")  # or the router answers
        pool.wait_for_holder([machine])
        visit(machine, holder)
    passed("a standby returns from its island, and a session at the address does not notice")
    standby, third = others(holder)
    pool.switch(f"ip link set to-{third} down; ip link set to-{holder} nomaster arp off")
    pool.wait_for_holder([standby])
    wait_for(lambda: has_note(pool))
    session = Session(pool)
    pool.switch(f"ip link set to-{holder} master 192.168.1 arp on")
    wait_for(lambda: "holds it too" in events(pool, holder), explain=pool.explain)
    pool.switch(f"ip link set to-{third} up")
    assert pool.wait_until_all_stand_by() == standby
    session.check_unbroken()
    passed("of two lone holders, the one that kept its router stays, although it is the younger")


def fill_disk(pool, machine, writer):
    """Take all free space, and write elsewhere until the machine takes in no more changes."""
    pool.run(machine, "sudo mount -o remount,size=$(df --output=used -B1 /small | tail -n 1 | tr -d ' ') /small")
    pool.run(writer, "mkdir -p many; for n in $(seq 200); do date +%N >many/$n; done; sudo ralnode add --replace many")


def make_room(pool, machine):
    pool.run(machine, "sudo mount -o remount,size=20G /small")


def full_standby(pool, holder):
    standby, _ = others(holder)
    pool.run(holder, f"echo {PASSWORD} | sudo ralnode user add guest --read family --password-stdin")
    pool.wait_until_all_stand_by()
    session = Session(pool)
    fill_disk(pool, standby, holder)
    pool.wait_for_words(holder, ADDRESS, f"{standby} is no standby: it cannot take in changes")
    pool.run(holder, "sudo ralnode user remove guest")
    time.sleep(CALM_SECONDS)
    session.check_unbroken()
    passed("a standby with a full disk is no standby, and a removed user moves nothing")
    make_room(pool, standby)


def full_holder(pool, holder):
    writer, _ = others(holder)
    pool.run(writer, f"echo {PASSWORD} | sudo ralnode user add lodger --read family --password-stdin")
    pool.wait_until_all_stand_by()
    began = time.monotonic()
    fill_disk(pool, holder, writer)
    pool.run(writer, "sudo ralnode user remove lodger")
    check_takeover(pool, holder, "a full disk", began, HANDOVER_SECONDS_MAX)
    request = f"curl -s -o /dev/null -w '%{{http_code}}' -u 'lodger:{PASSWORD}' http://{IP}:9071/family/note"
    assert pool.run("desktop", request) == "401"
    make_room(pool, holder)


def wrong_clock(pool, holder):
    slow, third = others(holder)
    pool.on_all("sudo systemctl stop ralnode")
    fake = clock_in("/etc/clock") | {"FAKETIME_DONT_FAKE_MONOTONIC": "1"}
    shutil.copy(fake["LD_PRELOAD"], f"/proc/{pid_of(pool, slow)}/root/usr/lib/faketime.so")
    settings = " ".join(f"{name}={value}" for name, value in (fake | {"LD_PRELOAD": "/usr/lib/faketime.so"}).items())
    folder = "/etc/systemd/system/ralnode.service.d"
    pool.run(slow, f"echo +1h | sudo tee /etc/clock; sudo mkdir -p {folder}")
    pool.run(slow, f"printf '[Service]\\nEnvironment={settings}\\n' | sudo tee {folder}/clock.conf")
    pool.run(slow, "sudo systemctl daemon-reload")
    pool.on_all("sudo systemctl start ralnode", (holder, slow))
    pool.wait_for_words(holder, ADDRESS, "its clock is wrong")
    wait_for(lambda: has_note(pool) and has_note(pool, "ralnode.local"), PATIENCE_SECONDS, explain=pool.explain)
    pool.wait_for_words(holder, ADDRESS, "which is unfit: its clock is wrong")
    assert has_note(pool)
    passed("two machines whose clocks differ by an hour serve reads at the address, and say that its holder is unfit")
    pool.run(slow, f"sudo rm {folder}/clock.conf; sudo systemctl daemon-reload; sudo systemctl restart ralnode")
    pool.run(third, "sudo systemctl start ralnode")


TRIALS = (
    firewall,
    closed_machine,
    loose_cable,
    frozen_samba,
    direct_cable,
    island,
    full_standby,
    full_holder,
    wrong_clock,
)


if __name__ == "__main__":
    run_trials(set_up, TRIALS)

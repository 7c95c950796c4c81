"""Files that are open over SMB when the pool's IP address leaves a machine that stays on, with a real systemd and Samba.

tests/system/systemd-test runs this file. Arguments name the trials to run.
"""

import re
import time

from waits import wait_for

from services.drive_pool import IP, PASSWORD, POOL, SET_ADDRESS, passed, run_trials
from services.guide_lab import MACHINES, PATIENCE_SECONDS

WHOLE_BYTES = 900_000
PART_BYTES = 9 << 20
"""smbclient sends 8 MiB at a time, and then waits for the next 8 MiB."""
END_SECONDS_MAX = 5
"""The time from the loss of the address to the end of its sessions."""


def client(host):
    return f"smbclient //{host}/family --user 'parent%{PASSWORD}'"


def smb(pool, commands, host=IP):
    return pool.says("desktop", f"timeout 20 {client(host)} -c '{commands}'")


def succeed(pool, commands, host=IP):
    said = smb(pool, commands, host)
    assert "NT_STATUS" not in said and "rror" not in said, f"{commands}: {said}"


def begin_copy(pool, holder, path, host=IP):
    """Copy the beginning of a file, and keep it open. Return the name of the unit that does so."""
    unit = f"copy-{path.replace('/', '-')}"
    source = f"(head -c {PART_BYTES} /dev/urandom; sleep infinity)"
    pool.run("desktop", f"cat >{unit} <<'END'\n{source} | {client(host)} -c 'iosize 65536; put - {path}'\nEND")
    pool.run("desktop", f"sudo systemd-run --unit {unit} bash ~/{unit}")
    wait_for(lambda: path in open_files(pool, holder), explain=pool.explain)
    wait_for(lambda: " 8388608 " in smb(pool, f"ls {path}", host), 30, explain=lambda: smb(pool, f"ls {path}", host))
    return unit


def open_files(pool, machine):
    return pool.run(machine, "sudo smbstatus --locks")


def sizes(pool, machine, folder):
    """Return whether each file of a folder is whole, by its name without the details of a conflict copy."""
    listing = smb(pool, f"ls {folder}/*", MACHINES[machine])
    found = re.findall(r"((?:new|over|gone|lost)(?: \(from)?)(?: \w+, [\d. -]+\))? [A-Z] (\d+) ", listing)
    assert all(int(size) for _, size in found), listing
    return sorted((name, int(size) == WHOLE_BYTES) for name, size in found)


def set_up(pool):
    pool.install()
    pool.on_all(f"{SET_ADDRESS}; sudo ralnode smb enable")
    pool.set_password()
    pool.run("desktop", f"head -c {WHOLE_BYTES} /dev/urandom >whole; echo old >old")
    wait_for(lambda: "blocks available" in smb(pool, "ls"), explain=pool.explain, pause_seconds=1)


def check_broken_copies(pool, holder, folder, *, has_carrier, absence_seconds, renamed=None):
    """Break four copies off. The successor then repeats two of them, and deletes the other two files."""
    succeed(pool, f"mkdir {folder}; put old {folder}/over; put old {folder}/gone")
    units = [begin_copy(pool, holder, f"{folder}/{name}") for name in ("new", "over", "gone", "lost")]
    began = time.monotonic()
    pool.switch(f"ip link set to-{holder} {'nomaster' if has_carrier else 'down'}")
    successor = pool.wait_for_holder(pool.running - {holder})
    pool.run("desktop", f"sudo systemctl stop {' '.join(units)}")
    wait_for(lambda: "blocks" in smb(pool, "ls"), explain=pool.explain)
    succeed(pool, f"cd {folder}; put whole new; put whole over; del gone; put whole lost; del lost")
    if renamed:
        pool.run(successor, f"sudo ralnode mv family/{folder} family/{renamed}")
    time.sleep(max(0, began + absence_seconds - time.monotonic()))  # the length of the absence is the fault
    away_seconds = time.monotonic() - began
    pool.switch(f"ip link set to-{holder} {'master 192.168.1' if has_carrier else 'up'}")

    copies = [(f"{name} (from", False) for name in ("new", "over", "gone", "lost")]
    expected = sorted([("new", True), ("over", True), *copies])
    for machine in POOL:

        def found(machine=machine):
            return sizes(pool, machine, renamed or folder)

        wait_for(lambda: found() == expected, 60, explain=lambda: str(found()), pause_seconds=1)
    wait_for(lambda: folder not in open_files(pool, holder), 30)
    pool.wait_until_all_stand_by()
    assert sizes(pool, holder, renamed or folder) == expected
    link = "with" if has_carrier else "without"
    passed(f"after {away_seconds:.0f} s away {link} a carrier, four broken-off copies are conflict copies")


def short_pulled_cable(pool, holder):
    check_broken_copies(pool, holder, "a", has_carrier=False, absence_seconds=0)


def long_pulled_cable(pool, holder):
    check_broken_copies(pool, holder, "b", has_carrier=False, absence_seconds=60)


def short_broken_switch(pool, holder):
    check_broken_copies(pool, holder, "c", has_carrier=True, absence_seconds=0)


def long_broken_switch(pool, holder):
    check_broken_copies(pool, holder, "d", has_carrier=True, absence_seconds=60, renamed="e")


def check_sessions_end(pool, holder, folder, fault, command):
    succeed(pool, f"mkdir {folder}; put old {folder}/over")
    ended = begin_copy(pool, holder, f"{folder}/over")
    staying = begin_copy(pool, holder, f"{folder}-own", MACHINES[holder])
    pool.run(holder, command)
    wait_for(lambda: holder not in pool.machines_with_ip([holder]), explain=pool.explain)
    seconds = pool.seconds_until(lambda: f"{folder}/over" not in open_files(pool, holder), time.monotonic())
    assert seconds <= END_SECONDS_MAX, seconds
    assert f"{folder}-own" in open_files(pool, holder)
    succeed(pool, f"get {folder}/over read-back", MACHINES[holder])
    pool.run("desktop", f"sudo systemctl stop {ended} {staying}")
    passed(f"after {fault}, only the sessions at the address end, {seconds:.1f} s after it has left")


def killed_unit(pool, holder):
    check_sessions_end(pool, holder, "f", "a killed unit", "sudo systemctl kill --signal KILL ralnode-address")


def frozen_unit(pool, holder):
    check_sessions_end(pool, holder, "g", "a frozen unit", "sudo systemctl kill --signal STOP ralnode-address")


def frozen_node(pool, holder):
    """The helper closes all shares of a node that hangs, so no session stays."""
    succeed(pool, "mkdir h; put old h/gone")
    unit = begin_copy(pool, holder, "h/gone")
    pool.run(holder, "sudo systemctl kill --signal STOP ralnode")
    pool.wait_for_holder(pool.running - {holder})
    pool.run("desktop", f"sudo systemctl stop {unit}")
    wait_for(lambda: "blocks" in smb(pool, "ls"), explain=pool.explain)
    succeed(pool, "del h/gone")
    pool.run(holder, "sudo systemctl kill --signal CONT ralnode")
    for machine in POOL:
        wait_for(lambda: sizes(pool, machine, "h") == [("gone (from", False)], PATIENCE_SECONDS, pause_seconds=1)  # noqa: B023
    assert "h/gone" not in open_files(pool, holder)
    passed("after a frozen node, a deleted file stays deleted, and its fragment is a conflict copy")


def vanished_client(pool, holder):
    """The holder keeps the address, and never hears that the client has closed its connection."""
    unit = begin_copy(pool, holder, "vanished")
    pool.switch("ip link set to-desktop nomaster")
    pool.run("desktop", f"sudo ss --kill dst {IP}; sudo systemctl stop {unit}")
    assert "vanished" in open_files(pool, holder)
    pool.switch("ip link set to-desktop master 192.168.1")
    seconds = pool.seconds_until(lambda: "vanished" not in open_files(pool, holder), time.monotonic())
    assert seconds <= 25, seconds
    passed(f"a holder ends the session of a client that has left unheard, after {seconds:.0f} s")


def stopped_unit(pool, holder):
    check_sessions_end(pool, holder, "i", "a stopped unit", "sudo systemctl stop ralnode-address")
    began = time.monotonic()
    pool.wait_for_holder()
    wait_for(lambda: "ACCESS_DENIED" in smb(pool, "rename i j"))
    wait_for(lambda: "NT_STATUS" not in smb(pool, "rename i j"), 660, pause_seconds=5)
    seconds = time.monotonic() - began
    assert seconds > 570, seconds
    pool.run(holder, "sudo systemctl start ralnode-address")
    passed(f"the write mark of an ended session lets its folder be renamed after {seconds:.0f} s")


TRIALS = (
    short_pulled_cable,
    long_pulled_cable,
    short_broken_switch,
    long_broken_switch,
    killed_unit,
    frozen_unit,
    frozen_node,
    vanished_client,
    stopped_unit,
)


if __name__ == "__main__":
    run_trials(set_up, TRIALS)

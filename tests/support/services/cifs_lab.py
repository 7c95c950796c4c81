"""Linux's own SMB client uses the pool's IP address, with one mount, while each of three machines is killed in turn.

It copies 200 files, plays a film from one open file, and keeps files open for writing across each takeover.
tests/system/systemd-test runs this file, which needs what guide_lab.py and linux_client.py need.
"""

import re
import time

from waits import wait_for

from services.drive_pool import IP, PASSWORD, POOL, SET_ADDRESS, DrivePool, passed
from services.guide_lab import PATIENCE_SECONDS, ROOT, boot_lab
from services.linux_client import boot_client

FILE_COUNT = 200
FILM_MIB = 40
_COPY = (
    "for n in $(seq {first} {last}); do head -c $((n * 7919 % 1500 * 1000 + 1)) /tmp/noise >/tmp/file; echo $n >>/tmp/file; "
    "sum=$(md5sum </tmp/file); if copy $n; then echo $n $sum >>/tmp/copied; else echo $n >>/tmp/failed; sleep 1; fi; "
    "done 2>>/tmp/errors &"
)
_DEFINE_COPY = (
    "copy() { if [ $(($1 % 2)) = 1 ]; then cp /tmp/file /mnt/$1; "
    "else dd if=/tmp/file of=/mnt/$1 bs=1M conv=fsync status=none; fi; }"
)
"""Files with an even number are synced before they are closed."""
_PLAY = (
    "(while [ ! -e /tmp/end ]; do dd bs=64k count=1 status=none || echo stalled >&2; sleep 0.5; done; dd bs=1M status=none) "
    "</mnt/film 2>/tmp/film.errors | md5sum >/tmp/film.sum &"
)
"""BusyBox's `cat` would use sendfile, which gives wrong bytes from a share into a pipe under Linux 6.1."""


def mount_options():
    """Return the options of the manual's line for /etc/fstab that the kernel itself reads."""
    line = re.search(rf"(?m)^//{IP}/\S+ +\S+ +cifs +(\S+)", (ROOT / "ralnode/docs/address.md").read_text())
    return [
        each for each in line[1].split(",") if not each.startswith(("credentials=", "x-systemd", "_netdev", "nofail"))
    ]


def set_up(pool):
    pool.install()
    for machine in POOL:
        pool.run(machine, f"{SET_ADDRESS}; sudo ralnode smb enable")
    pool.set_password()
    make = f"head -c {FILM_MIB}M /dev/urandom >film; sudo ralnode add film --to family >/dev/null; md5sum <film"
    return pool.run("nas", make)


def count_lines(client, *files):
    return int(client.run(f"cat {' '.join(files)} | wc -l"))


def make_holder(pool, machine):
    """Let the other machines give up the name, without a crash, until this one has it."""
    while (holder := pool.wait_until_all_stand_by()) != machine:
        others = sorted(set(POOL) - {machine})
        pool.on_all("sudo systemctl stop ralnode-address", others)
        wait_for(lambda: pool.machines_with_ip() == [machine], PATIENCE_SECONDS, holder, explain=pool.explain)
        pool.on_all("sudo systemctl start ralnode-address", others)


def open_files(client, machine):
    """Write the beginning of a new, an old and a preallocated file, and keep them open as descriptors 5 to 7."""
    client.run(f"echo old >/mnt/{machine}.old; truncate -s 100 /mnt/{machine}.allocated; sleep 3")
    client.run(f"exec 5>/mnt/{machine}.new 6>>/mnt/{machine}.old 7<>/mnt/{machine}.allocated")
    client.run("for n in 5 6 7; do printf first >&$n; done")


def check_open_files(client, machine):
    """Write on. Either that fails, or the file has both parts."""
    for number, name in enumerate(("new", "old", "allocated"), 5):
        said = client.run(f"printf second | cat >&{number} && echo accepted; exec {number}>&-")
        content = client.run(f"tr '\\0' 0 </mnt/{machine}.{name}; echo")
        is_whole = "accepted" in said and "firstsecond" in content
        assert is_whole or "write error" in said, f"{machine}.{name} was spoiled silently: {said} {content}"


def kill_during_work(pool, client, machine, numbers):
    make_holder(pool, machine)
    open_files(client, machine)
    client.run(_COPY.format(first=numbers[0], last=numbers[-1]))
    wait_for(lambda: count_lines(client, "/tmp/copied", "/tmp/failed") >= numbers[10], PATIENCE_SECONDS)
    began = time.monotonic()
    pool.cut_power(machine)
    time.sleep(1)  # the copy that was under way ends or waits by then
    copied_count = count_lines(client, "/tmp/copied")
    seconds = pool.seconds_until(lambda: count_lines(client, "/tmp/copied") > copied_count + 1, began)
    check_open_files(client, machine)
    passed(f"{seconds:.0f} s after {machine} died, the copying goes on, and no open file is spoiled silently")
    pool.boot(machine)
    wait_for(lambda: count_lines(client, "/tmp/copied", "/tmp/failed") == numbers[-1], 3 * PATIENCE_SECONDS)


def check_copies(client):
    """Assert that each copy which reported success is whole, apart from one unsynced copy for each crash; see smb-files.md."""
    compare = 'while read n sum; do [ "$(md5sum </mnt/$n)" = "$sum  -" ] || echo "wrong $n"; done </tmp/sums'
    said = client.run(f"echo 3 >/proc/sys/vm/drop_caches; cut -d' ' -f1,2 /tmp/copied >/tmp/sums; {compare}", 900)
    wrong = re.findall(r"wrong (\d+)", said)
    for number in wrong:
        size = client.run(f"stat -c %s /mnt/{number}")
        print(f"      the copy {number} reported success although its `close` was cut off; its size: {size.strip()}")
    assert len(wrong) <= len(POOL) and all(int(number) % 2 for number in wrong), said
    failed_count = count_lines(client, "/tmp/failed")
    passed(f"of {FILE_COUNT} copies, {failed_count} failed, and {FILE_COUNT - failed_count - len(wrong)} are whole")


def main():
    with boot_lab(POOL) as lab, boot_client(lab) as client:
        pool = DrivePool(lab)
        film_sum = set_up(pool)
        pool.wait_until_all_stand_by()
        options = ",".join([*mount_options(), "username=parent", f"password={PASSWORD}"])
        assert "mounted" in client.run(f"mount -t cifs //{IP}/family /mnt -o '{options}' && echo mounted || dmesg")
        client.run("head -c 1500000 /dev/urandom >/tmp/noise; touch /tmp/copied /tmp/failed")
        client.run(_DEFINE_COPY)
        client.run(_PLAY)
        for index, machine in enumerate(POOL):
            numbers = range(index * FILE_COUNT // len(POOL) + 1, (index + 1) * FILE_COUNT // len(POOL) + 1)
            kill_during_work(pool, client, machine, numbers)
        pool.wait_until_all_stand_by()
        client.run("touch /tmp/end; until [ -s /tmp/film.sum ]; do sleep 1; done")
        played = client.run("cat /tmp/film.errors /tmp/film.sum")
        assert played == film_sum, f"{played}{client.run('dmesg | tail -n 30')}"
        passed("the film has played to its end from one open file, without an error")
        check_copies(client)


if __name__ == "__main__":
    main()

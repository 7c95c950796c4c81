"""One command makes a standby or a successor, on machines with a real systemd. family_lab.py runs these trials."""

import json
import re
import time

from waits import wait_for

from services.drive_pool import IP, PASSWORD, POOL, SET_ADDRESS, DrivePool, passed
from services.guide_lab import ANSWERS, JOIN_QUESTION, PATIENCE_SECONDS, boot_lab, run_in_terminal

USERS = ("parent", "teen", "granny")
SEND = r"sudo ralnode smb send-passwords [0-9a-f]{24}"


def type_in(pool, machine, command):
    """Type a command into a terminal, and agree to every question."""
    code, screen = run_in_terminal([pool.lab.entrance(machine), command], {**ANSWERS, JOIN_QUESTION: pool.code})
    print(f"{machine}$ {command}\n{screen}", flush=True)
    assert not code
    return screen


def smb(pool, user, commands, password=PASSWORD):
    client = f"timeout 4 smbclient //{IP}/{user} --user '{user}%{password}'"
    return pool.attempt("desktop", f"{client} -c '{commands}'")


def take_over(pool, successor, *dying):
    began = time.monotonic()
    for machine in dying:
        pool.cut_power(machine)
    seconds = pool.seconds_until(lambda: all("a note" in smb(pool, user, "get note -").stdout for user in USERS), began)
    assert pool.machines_with_ip() == [successor]
    passed(f"{successor} serves all three users {seconds:.0f} s after the power cut")


def set_up(pool):
    """Let `nas` serve three users, and let `attic` join as the scripts for 0.7.0 do."""
    pool.on_all("sudo systemctl mask nmbd", (*POOL, "cellar"))  # it would wait 90 seconds for the lab's cable
    pool.run("nas", "sudo ./ralnode install --now; sudo ralnode smb enable --install-samba --encrypt")
    pool.code = json.loads(pool.run("nas", "sudo ralnode invite --json"))["code"]
    for user in (*USERS, "lodger"):
        pool.run("nas", f"echo {PASSWORD} | sudo ralnode user add {user} --write {user} --password-stdin")
    pool.run("nas", f"{SET_ADDRESS}; mkdir Pictures; sudo ralnode watch add Pictures")
    pool.run("desktop", "echo a note >note")
    for user in USERS:
        wait_for(lambda user=user: not smb(pool, user, "put note").returncode)
    screen = type_in(pool, "attic", f"sudo ./ralnode install --now --join {pool.code}")
    assert "[y/N]" not in screen and "ralnode install --standby" in screen
    pool.run("attic", "! test -e /usr/sbin/smbd && ! test -e /etc/systemd/system/ralnode-address.service")
    passed("a script that only joins, even in a terminal, is asked nothing and gets neither Samba nor the address")


def third_machine(pool):
    screen = type_in(pool, "garage", "sudo ./ralnode install --now --join")
    pool.run("nas", "sudo ralnode user remove lodger")
    assert "passwords of granny, parent and teen to garage" in type_in(pool, "nas", re.search(SEND, screen)[0])
    pool.wait_for_words("nas", "sudo ralnode address", "garage can take over")
    assert "required" in pool.run("garage", "sudo testparm -s --section-name teen --parameter-name 'smb encrypt'")
    take_over(pool, "garage", "nas")
    assert smb(pool, "lodger", "ls").returncode


def interrupted_successor(pool):
    install = "sudo ./ralnode install --now --join --replace nas"
    pool.code = json.loads(pool.run("garage", "sudo ralnode invite --json"))["code"]  # a script needs a live machine's
    pool.run("cellar", f"mkdir Pictures; echo {pool.code} >code")
    moments = ("test -e /etc/systemd/system/ralnode-address.service", "test -e /usr/sbin/smbd", "id ralnode-smb")
    for moment in moments:
        start = f"sudo systemd-run --unit trial --collect --same-dir sh -c '{install} --standby <code'"
        pool.run("cellar", f"{start}; timeout {PATIENCE_SECONDS} sh -c 'until {moment}; do sleep 0.05; done'")
        pool.run("cellar", "sudo systemctl kill --signal KILL trial")
        wait_for(lambda: "trial.service" not in pool.run("cellar", "systemctl list-units --all"))
    screen = type_in(pool, "cellar", install)
    assert "cellar takes over from nas" in screen
    assert "/home/owner/Pictures" in pool.run("cellar", "sudo ralnode watch list")
    pool.running.add("cellar")
    pool.run("garage", f"{re.search(SEND, screen)[0]} --yes")
    pool.wait_for_words("garage", "sudo ralnode address", "cellar can take over")
    passed("a replacement that was killed three times is finished by repeating it, with the old machine's job")
    take_over(pool, "cellar", "garage")


def main():
    with boot_lab((*POOL, "cellar", "desktop")) as lab:
        pool = DrivePool(lab)
        set_up(pool)
        third_machine(pool)
        interrupted_successor(pool)


if __name__ == "__main__":
    main()

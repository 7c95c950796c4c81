"""Three machines with a real systemd and Samba that serve one IP address, and a desktop."""

import json
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from waits import wait_for

from services.guide_lab import PATIENCE_SECONDS, boot_lab

POOL = ("nas", "attic", "garage")
IP = "192.168.1.250"
PASSWORD = "correct horse battery"
SET_ADDRESS = f"sudo ralnode address set ralnode --ip {IP}"
INSTALL_SAMBA = "sudo DEBIAN_FRONTEND=noninteractive apt-get install -y samba samba-vfs-glusterfs fuse3 avahi-daemon"


def passed(what):
    print(f"ok    {what}", flush=True)


class DrivePool:
    """The machines of a lab. `running` has those of the pool that are switched on."""

    def __init__(self, lab):
        self.lab = lab
        self.running = set(POOL)

    def attempt(self, machine, command):
        words = [self.lab.entrance(machine), f"set -eo pipefail; {command}"]
        return subprocess.run(words, input="", capture_output=True, text=True, timeout=5 * PATIENCE_SECONDS)

    def run(self, machine, command):
        done = self.attempt(machine, command)
        assert not done.returncode, f"{machine}$ {command}\n{done.stdout}{done.stderr}"
        return done.stdout

    def says(self, machine, command):
        """Return all that a command prints, on one line, whatever its exit code."""
        done = self.attempt(machine, command)
        return " ".join((done.stdout + done.stderr).split())

    def wait_for_words(self, machine, command, words):
        def explain():
            return self.says(machine, command)

        wait_for(lambda: words in explain(), PATIENCE_SECONDS, repr(words), explain=explain, pause_seconds=1)

    def on_all(self, command, machines=POOL):
        with ThreadPoolExecutor() as threads:
            return list(threads.map(lambda machine: self.run(machine, command), machines))

    def switch(self, command):
        subprocess.run([self.lab.entrance("switch"), command], check=True)

    def cut_power(self, machine):
        self.running.remove(machine)
        subprocess.run([self.lab.entrance("cut"), machine], check=True)

    def boot(self, machine):
        subprocess.run([self.lab.entrance("boot"), machine], check=True)
        self.running.add(machine)

    def install(self):
        """Make a pool with a user who writes `family`, but without an address or SMB."""
        # A machine of the lab gets its cable only after its boot, for which nmbd would wait 90 seconds.
        self.on_all(f"sudo systemctl mask nmbd; {INSTALL_SAMBA}")
        self.run("nas", "sudo ./ralnode install --now")
        self.code = json.loads(self.run("nas", "sudo ralnode invite --json"))["code"]
        self.on_all(f"sudo ./ralnode install --now --join {self.code}", POOL[1:])
        self.run("nas", f"echo {PASSWORD} | sudo ralnode user add parent --write family --password-stdin")

    def set_password(self, user="parent"):
        self.run(min(self.running), f"echo {PASSWORD} | sudo ralnode user set {user} --password-stdin")

    def machines_with_ip(self, machines=None):
        return [each for each in sorted(machines or self.running) if IP in self.run(each, "ip -4 address")]

    def wait_for_holder(self, machines=None):
        """Wait until exactly one of these machines has the address, and return it."""

        def only_holder():
            holders = self.machines_with_ip(machines)
            return len(holders) == 1 and holders[0]

        return wait_for(only_holder, PATIENCE_SECONDS, "one holder", explain=self.explain, pause_seconds=0.5)

    def wait_until_all_stand_by(self):
        """Wait for a healthy pool in which every other machine is a standby, and return the holder."""

        def is_ready():
            done = self.attempt(min(self.running), "sudo ralnode address --json")
            lines = json.loads(done.stdout)["machines"] if not done.returncode else []
            ready = {
                each["name"] for each in lines if each["is_standby"] or (each["has_lease"] and not each["shortcomings"])
            }
            return (
                ready == self.running and not self.attempt(min(self.running), "sudo ralnode status --check").returncode
            )

        wait_for(is_ready, PATIENCE_SECONDS, "the standbys", explain=self.explain, pause_seconds=1)
        return self.wait_for_holder()

    def explain(self):
        command = "sudo ralnode address; sudo ralnode status; sudo journalctl -u ralnode -u ralnode-address -n 15"
        return "\n".join(f"{each}: {self.attempt(each, command).stdout}" for each in sorted(self.running))

    def seconds_until(self, condition, began):
        wait_for(condition, PATIENCE_SECONDS, explain=self.explain, pause_seconds=0.2)
        return time.monotonic() - began


def run_trials(set_up, trials, further_machines=("desktop",)):
    """Boot a lab, and run the trials that the command line names, or all of them. Each begins with a holder and standbys."""
    by_name = {trial.__name__: trial for trial in trials}
    chosen = [by_name[name] for name in sys.argv[1:] or by_name]
    with boot_lab((*POOL, *further_machines)) as lab:
        pool = DrivePool(lab)
        set_up(pool)
        for trial in chosen:
            trial(pool, pool.wait_until_all_stand_by())

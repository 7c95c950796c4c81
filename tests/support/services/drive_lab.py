"""The pool's IP address and its SMB shares under household faults, on machines with a real systemd and Samba.

tests/system/systemd-test runs this file, which needs what guide_lab.py needs. Arguments name the trials to run.
"""

import json
import re
import time
from pathlib import Path

from waits import wait_for

from services.drive_pool import INSTALL_SAMBA, IP, PASSWORD, POOL, SET_ADDRESS, passed, run_trials
from services.guide_lab import MACHINES, PATIENCE_SECONDS

TAKEOVER_SECONDS_MAX = 30
STATUS = "sudo ralnode status"
ADDRESS = "sudo ralnode address"
NO_STANDBY = "No machine stands by"


def smb(pool, commands, host=IP, share="family"):
    options = (
        f"--user 'parent%{PASSWORD}' --option 'name cache timeout=0'"  # smbclient would remember a name for 11 min
    )
    return pool.attempt("desktop", f"timeout 4 smbclient //{host}/{share} {options} -c '{commands}'")


def has_note(pool, host=IP):
    return "a note" in smb(pool, "get note -", host).stdout


def name_gives(pool):
    return pool.says("desktop", "getent ahostsv4 ralnode.local").partition(" ")[0]


def check_all_entrances(pool):
    for host in (IP, "ralnode.local"):
        assert has_note(pool, host)
        assert pool.run("desktop", f"curl -fsS http://{host}:9080/healthz") == "ok\n"
        assert pool.run("desktop", f"curl -fsS -u 'parent:{PASSWORD}' http://{host}:9071/family/note") == "a note\n"
        s3 = f"curl -fsS --aws-sigv4 aws:amz:ralnode:s3 -u 'reader:{pool.secret}' http://{host}:9070/family/note"
        assert pool.run("desktop", s3) == "a note\n"


def check_takeover(pool, holder, fault, began, seconds_max=TAKEOVER_SECONDS_MAX):
    seconds = pool.seconds_until(lambda: pool.machines_with_ip(pool.running - {holder}) and has_note(pool), began)
    assert seconds <= seconds_max, f"{fault}: the takeover took {seconds:.0f} s\n{pool.explain()}"
    try:
        check_all_entrances(pool)
    except AssertionError as error:
        error.add_note(pool.explain())
        raise
    passed(f"after {fault}, another machine serves all four entrances at the address, in {seconds:.0f} s")


def set_up(pool):
    pool.run("desktop", "sudo DEBIAN_FRONTEND=noninteractive apt-get install -y libnss-mdns avahi-daemon")
    pool.run("desktop", "sudo systemctl start dbus avahi-daemon")
    pool.install()
    refusals = {
        "192.168.1.1": "the router",
        "192.168.1.255": "broadcast address",
        "192.168.7.250": "in no subnet",
        MACHINES["nas"]: "this machine itself",
        MACHINES["desktop"]: "MAC address",
    }
    for address, words in refusals.items():
        assert words in pool.says("nas", SET_ADDRESS.replace(IP, address)), address
    assert "has no name" in pool.says("nas", ADDRESS)
    passed("the router's address, an occupied one and one of another subnet are refused")

    pool.run("nas", SET_ADDRESS)
    assert pool.wait_for_holder() == "nas"
    pool.run("nas", "sudo ralnode smb enable")
    pool.set_password()
    pool.wait_for_words("attic", STATUS, NO_STANDBY)
    said = pool.says("nas", ADDRESS)
    for remedy in re.findall(r"run `(.*?)` there", said.partition("attic is no standby")[2].partition("garage")[0]):
        pool.run("attic", remedy)
    pool.wait_for_words("nas", ADDRESS, "attic is no standby: it lacks the SMB password of parent")
    pool.run("garage", f"{SET_ADDRESS}; sudo ralnode smb enable")
    pool.set_password()
    pool.wait_until_all_stand_by()
    wait_for(lambda: NO_STANDBY not in pool.says("attic", STATUS), PATIENCE_SECONDS, pause_seconds=1)
    passed("the remedies of `ralnode address` make standbys, and the status remarks on their absence until then")

    key = json.loads(pool.run("nas", "sudo ralnode key add reader --scope read --json"))
    pool.secret = key["token"]
    pool.run("desktop", "echo a note >note")
    assert not smb(pool, "put note").returncode
    pool.run("attic", "sudo ralnode address set ralnode")
    assert name_gives(pool) == IP
    assert pool.says("desktop", "getent ahostsv4 nas.local").startswith(MACHINES["nas"])
    pool.run("nas", "sudo systemctl restart avahi-daemon")
    assert IP not in pool.run("nas", "sudo ralnode nodes --json; sudo ralnode invite --json")
    passed("the name gives the address, which no record has, and which `address set` without --ip keeps")


def killed_holder(pool, holder):
    began = time.monotonic()
    pool.cut_power(holder)
    check_takeover(pool, holder, "a power cut", began)
    assert "SMB for the pool's users" not in pool.says(min(pool.running), STATUS)
    successor = pool.wait_for_holder()
    pool.boot(holder)
    assert pool.wait_until_all_stand_by() == successor


def pulled_cable(pool, holder):
    began = time.monotonic()
    pool.switch(f"ip link set to-{holder} down")
    check_takeover(pool, holder, "a pulled cable", began)
    successor = pool.wait_for_holder()
    pool.switch(f"ip link set to-{holder} up")
    assert pool.wait_until_all_stand_by() == successor


def broken_switch(pool, holder):
    """The holder keeps its link, and so also the address."""
    began = time.monotonic()
    pool.switch(f"ip link set to-{holder} nomaster")
    check_takeover(pool, holder, "a broken switch", began)
    assert len(pool.machines_with_ip()) == 2
    pool.switch(f"ip link set to-{holder} master 192.168.1")
    pool.wait_until_all_stand_by()
    wait_for(lambda: has_note(pool), 10)
    passed("two holders end as one")


def frozen_node(pool, holder):
    began = time.monotonic()
    pool.run(holder, "sudo systemctl kill --signal STOP ralnode")
    check_takeover(pool, holder, "a frozen node", began)
    assert holder not in pool.machines_with_ip()
    pool.run(holder, "sudo systemctl kill --signal CONT ralnode")


def frozen_unit(pool, holder):
    began = time.monotonic()
    pool.run(holder, "sudo systemctl kill --signal STOP ralnode-address")
    assert pool.seconds_until(lambda: holder not in pool.machines_with_ip(), began) < 10
    check_takeover(pool, holder, "a frozen unit", began)


def stopped_samba(pool, holder):
    began = time.monotonic()
    pool.run(holder, "sudo systemctl stop smbd")
    check_takeover(pool, holder, "a stop of Samba", began)
    pool.on_all("sudo systemctl stop smbd")
    holder = pool.wait_for_holder()
    pool.wait_for_words(holder, STATUS, NO_STANDBY)
    time.sleep(15)  # a holder that wrongly yields does so within this time
    assert pool.machines_with_ip() == [holder]
    assert pool.run("desktop", f"curl -fsS http://{IP}:9080/healthz") == "ok\n"
    passed("a holder without shares keeps serving the page while no other machine is ready")
    pool.on_all("sudo systemctl start smbd")


def blocked_multicast(pool, holder):
    for machine in POOL:
        pool.switch(f"bridge link set dev to-{machine} mcast_flood off")
    pool.wait_for_words(holder, STATUS, "multicast DNS does not pass")
    assert pool.machines_with_ip() == [holder] and has_note(pool)
    pool.cut_power(holder)
    wait_for(lambda: has_note(pool), TAKEOVER_SECONDS_MAX, explain=pool.explain)
    pool.wait_for_holder()
    passed("without multicast, the status raises an alarm, and the address still has one holder and moves")
    for machine in pool.running:
        pool.switch(f"bridge link set dev to-{machine} mcast_flood on")
    pool.boot(holder)


def occupied_address(pool, holder):
    pool.run("desktop", f"sudo ip address add {IP}/24 dev eth0")
    pool.wait_for_words(holder, STATUS, "another device, with the MAC address")
    assert not pool.machines_with_ip()
    wait_for(lambda: name_gives(pool) == MACHINES[holder], explain=pool.explain)
    wait_for(lambda: has_note(pool, "ralnode.local"), 15)
    pool.run("desktop", f"sudo ip address delete {IP}/24 dev eth0")
    assert pool.wait_for_holder() == holder
    wait_for(lambda: name_gives(pool) == IP, explain=pool.explain)
    passed("a device that takes the address keeps it, and the name gives the holder's own address meanwhile")


def all_rebooting(pool, _holder):
    for machine in POOL:
        pool.cut_power(machine)
    began = time.monotonic()
    for machine in POOL:
        pool.boot(machine)
    seconds = pool.seconds_until(lambda: has_note(pool), began)
    passed(f"after a power cut in the whole house, the shares answer at the address in {seconds:.0f} s")


def second_site(pool, holder):
    """Move a machine to another house with the same subnet, and connect all by a VPN."""
    away = max(set(POOL) - {holder})
    pool.run(away, "sudo systemctl disable --now ralnode-address")
    pool.switch(
        "ip link add vpn type bridge; ip link add other-house type bridge; ip link set vpn up; ip link set other-house up"
    )
    for number, machine in enumerate(POOL, 1):
        pid = re.search(r"-t (\d+)", Path(pool.lab.entrance(machine)).read_text())[1]
        pool.switch(
            f"ip link add vpn{number} type veth peer name tap0 netns {pid}; ip link set vpn{number} master vpn up"
        )
        pool.run(machine, f"sudo ip address add 10.9.0.{number}/24 dev tap0; sudo ip link set tap0 up")
    pool.switch(f"ip link set to-{away} master other-house")
    pool.run(away, "sudo systemctl restart ralnode")
    pool.wait_for_words(holder, ADDRESS, f"{away} holds the name")
    home = pool.running - {away}
    holder = pool.wait_for_holder()
    assert holder in home
    pool.on_all("sudo systemctl stop smbd", home)
    time.sleep(15)  # a holder that wrongly yields does so within this time
    assert pool.machines_with_ip() == [holder]
    passed("a machine in another house with the same subnet takes no address, and no holder yields to it")
    pool.on_all("sudo systemctl start smbd", home)
    pool.switch(f"ip link set to-{away} master 192.168.1; for number in 1 2 3; do ip link delete vpn$number; done")
    pool.run(away, SET_ADDRESS)


def other_share_names(pool, holder):
    """Give one machine the names that release 0.6.0 would have chosen there."""
    odd, third = sorted(set(POOL) - {holder})
    for folder in ("ben/photos", "anna/photos"):
        pool.run(holder, f"sudo ralnode user set parent --write {folder}")
    for machine in POOL:
        pool.wait_for_words(machine, "sudo ralnode smb list", "anna-photos anna/photos")
    names = '.folders = {"family": "family", "photos": "anna/photos", "ben-photos": "ben/photos"}'
    setup = "/var/lib/samba/ralnode/setup.json"
    pool.run(
        odd,
        f"sudo systemctl stop ralnode-smb-root-helper; sudo cat {setup} | jq '{names}' >setup; sudo cp setup {setup}",
    )
    pool.run(odd, "sudo systemctl start ralnode-smb-root-helper")
    pool.wait_for_words(holder, ADDRESS, f"{odd} is no standby: its share 'photos' is the folder 'anna/photos'")
    remedy = re.search(r"run `(sudo ralnode smb disable.*?)` there", pool.says(holder, ADDRESS))[1]
    pool.on_all("sudo systemctl stop ralnode", (holder, third))
    wait_for(lambda: pool.machines_with_ip() == [odd], TAKEOVER_SECONDS_MAX, explain=pool.explain)
    assert pool.run("desktop", f"curl -fsS http://{IP}:9080/healthz") == "ok\n"
    assert not has_note(pool) and has_note(pool, MACHINES[odd])
    passed("a machine whose share names differ serves the page at the address, and SMB only at its own")
    pool.on_all("sudo systemctl start ralnode", (holder, third))
    wait_for(lambda: has_note(pool), PATIENCE_SECONDS, explain=pool.explain)
    pool.run(odd, remedy)
    pool.set_password()


def name_alone(pool, holder):
    before = pool.run(holder, "ip -4 -brief address; ip route")
    pool.on_all("sudo ralnode address set ralnode --no-ip --yes")
    wait_for(lambda: not pool.machines_with_ip())
    assert pool.run(holder, "ip -4 -brief address; ip route") == before.replace(f" {IP}/32", "")
    assert "ralnode-address" not in pool.run(holder, "ls -R /etc/systemd/system")
    holder = wait_for(lambda: next((each for each in POOL if name_gives(pool) == MACHINES[each]), None))
    began = time.monotonic()
    pool.cut_power(holder)
    seconds = pool.seconds_until(lambda: has_note(pool, "ralnode.local"), began)
    assert seconds <= TAKEOVER_SECONDS_MAX
    passed(f"without an IP address, the name alone brings the shares back in {seconds:.0f} s")
    pool.boot(holder)
    pool.wait_for_words(holder, ADDRESS, "can take over")
    pool.on_all(SET_ADDRESS)


def replaced_machine(pool, _holder):
    """Give `garage` further jobs, lose it, and set a successor of the same name up with the printed commands."""
    prepare = "mkdir -p 'My Pictures'; sudo useradd anna"
    unit = "ralnode mount /mnt/ralnode-films/films --folder family --read-only --all-users --unit"
    pool.run("garage", f"{prepare}; sudo ralnode watch add 'My Pictures' --to pictures --exclude '*.tmp'")
    pool.run("garage", "sudo ralnode smb add backups/mac --user anna --time-machine --quota 50GB")
    pool.run(
        "garage",
        f"sudo {unit} | sudo tee /etc/systemd/system/ralnode-films.service; sudo systemctl enable --now ralnode-films",
    )
    pool.run("garage", "sudo systemctl enable ralnode-offsite.timer; sleep 20")
    pool.cut_power("garage")
    down = "garage is offline, so an SMB share, a watched folder, a mount and the off-site copy are down there."
    pool.wait_for_words("nas", STATUS, down)

    pool.run("cellar", f"{INSTALL_SAMBA}; {prepare}; sudo hostname garage")
    pool.run("cellar", f"sudo ./ralnode install --now --join {pool.code}")
    said = pool.run("cellar", "sudo ralnode replace garage")
    commands = re.findall(r"(?m)^  .*?: (sudo .*)$", said)
    assert len(commands) == 6, said
    for command in commands:
        if "REPOSITORY" not in command:
            pool.run("cellar", command)
    assert pool.run("cellar", "cat /mnt/ralnode-films/films/note") == "a note\n"
    pool.wait_for_words("nas", STATUS, "garage is offline, so the off-site copy is down there.")
    remaining = re.findall(r"(?m)^  .*?: (sudo .*)$", pool.run("nas", "sudo ralnode forget garage --yes"))
    assert remaining == [command for command in commands if "REPOSITORY" in command], remaining
    passed("the status names the jobs of a dead machine, and the commands of `replace` set them up on its successor")

    pool.running.add("cellar")
    holder = pool.wait_for_holder()
    pool.run(holder, "sudo ralnode uninstall")
    assert holder not in pool.machines_with_ip()
    assert "ralnode-address" not in pool.run(holder, "ls -R /etc/systemd/system")
    passed("uninstalling leaves neither the address nor its unit")


TRIALS = (
    killed_holder,
    pulled_cable,
    broken_switch,
    frozen_node,
    frozen_unit,
    stopped_samba,
    blocked_multicast,
    occupied_address,
    all_rebooting,
    second_site,
    other_share_names,
    name_alone,
    replaced_machine,
)


if __name__ == "__main__":
    run_trials(set_up, TRIALS, ("cellar", "desktop"))

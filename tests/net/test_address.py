"""The pool's name on a LAN of real nodes, as the owner's commands and another device see it."""

from __future__ import annotations

import hashlib
import signal
import ssl
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest
from lan.nodes import LanNodes, Recipe
from pools.spawned_node import CURRENT
from pools.status_words import words_of
from waits import LIMIT_SECONDS, wait_for

from ralnode.identity.join_code import JoinCode

pytestmark = pytest.mark.slow

DEVICE = (sys.executable, str(Path(__file__).with_name("mdns_device.py")))
NAME = "home.local"
IP = "10.77.0.250"
PHONE, PRINTER = 4, 5


class House:
    """A pool with a user, and a phone that keeps looking its name up."""

    def __init__(self, lan, folder, count):
        self.lan, self.folder = lan, folder
        self.nodes = LanNodes(lan, count, folder, Recipe(CURRENT))
        self.nodes.start()
        self.nodes.await_whole()
        self.nodes[1].ask("user_add", name="ann", password="correct horse battery", admin=True)
        lan.spawn(PHONE, [*DEVICE, "ask", NAME, lan.address(PHONE)], out=folder / "answers")

    def ralnode(self, *words, code=0):
        done = subprocess.run(
            **self.nodes[1].invocation(*words), stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
        )
        assert done.returncode == code, done
        return " ".join((done.stdout + done.stderr).split())

    def await_answer(self, *addresses):
        """Wait until one of these addresses, and no other, has answered three new queries in a row. Return it."""
        file = self.folder / "answers"
        old_count = len(file.read_text().splitlines())

        def agreed():
            latest = file.read_text().splitlines()[old_count:][-3:]
            return next((each for each in addresses if latest == [each] * 3), None)

        return wait_for(agreed, LIMIT_SECONDS, f"an answer from {addresses}", explain=lambda: file.read_text()[-500:])

    def await_holder(self, *nodes):
        by_address = {node.address: node for node in nodes}
        return by_address[self.await_answer(*by_address)]

    def fetch(self, holder, url, *options):
        """Fetch a URL on the phone."""
        body = self.folder / "body"
        curl = ["curl", "-sf", "--noproxy", "*", "--resolve", f"{NAME}:9080:{holder.address}", "-o", str(body)]
        assert self.lan.wait(self.lan.spawn(PHONE, [*curl, *options, url])) == 0
        return body.read_text()


def test_the_name_and_https_outlive_their_holder(make_lan, tmp_path):
    house = House(make_lan(4), tmp_path, 2)
    said = house.ralnode("address", "set", "Home")
    assert f"http://{NAME}:9080/" in said and "holds the name" in said
    assert "name the machines" in house.ralnode("https", "enable", "--yes", code=64)
    assert house.nodes[2].ask("status")["me"] in house.ralnode("https", "enable", "cellar", code=64)
    said = house.ralnode("https", "enable", "cellar", "--yes")
    first = house.await_holder(*house.nodes.all)
    root = tmp_path / "root.crt"
    root.write_text(house.fetch(first, f"http://{NAME}:9080/certificate.crt"))
    assert hashlib.sha256(ssl.PEM_cert_to_DER_cert(root.read_text())).digest().hex(":").upper() in said.replace(" ", "")
    first.kill()
    second = house.await_holder(*house.nodes.running)
    assert "password" in house.fetch(second, f"https://{NAME}:9080/sign-in", "--cacert", str(root))


def test_a_holder_behind_a_firewall_yields_and_then_is_no_standby(make_lan, tmp_path):
    house = House(make_lan(4), tmp_path, 2)
    house.ralnode("address", "set", "home")
    walled = house.await_holder(*house.nodes.all)
    (other,) = (node for node in house.nodes.all if node is not walled)
    assert (
        house.lan.wait(house.lan.spawn(walled.number, ["sh", "-c", "ip rule add ipproto 6 sport 9080 blackhole"])) == 0
    )
    house.await_holder(other)
    assert "is no standby: other machines get no answer at its TCP port 9080" in house.ralnode("address")


class Lease:
    """The root unit of one machine, without systemd."""

    def __init__(self, house, node):
        self._lan, self._node, self._listing = house.lan, node, node.folder / "addresses"
        self.log = node.folder / "lease.log"
        self.pid = node.run([*CURRENT, "address", "lease", IP, f"--socket={node.socket}"], self.log)

    def has_address(self):
        self._listing.unlink(missing_ok=True)
        assert self._lan.wait(self._node.run(["ip", "-4", "address"], self._listing)) == 0
        return IP in self._listing.read_text()


def test_the_ip_address_follows_the_name_and_stays_with_a_device_that_has_it(make_lan, tmp_path):
    house = House(make_lan(5), tmp_path, 2)
    lan, attic, cellar = house.lan, house.nodes[1], house.nodes[2]
    assert lan.wait(lan.spawn(PRINTER, ["ip", "address", "add", f"{IP}/24", "dev", "eth0"])) == 0
    first = Lease(house, attic)
    attic.ask("address_change", action="set", name="home", ip=IP)
    wait_for(lambda: "MAC address" in first.log.read_text(), tolerated=(OSError,))
    house.await_holder(attic)  # the name gives the machine's own address, and the other machine has no unit
    assert not first.has_address()

    second = Lease(house, cellar)
    assert lan.wait(lan.spawn(PRINTER, ["ip", "address", "delete", f"{IP}/24", "dev", "eth0"])) == 0
    house.await_answer(IP)
    attic.wait_for(lambda: "cellar can take over" in house.ralnode("address"))
    assert first.has_address() and not second.has_address()
    assert IP not in str(cellar.ask("status")["nodes"]) + str(JoinCode.decode(attic.ask("invite")["code"]).addresses)

    lan.kill(first.pid, signal.SIGSTOP)
    wait_for(second.has_address, explain=second.log.read_text, pause_seconds=0.5)
    assert not first.has_address()
    house.await_answer(IP)
    assert house.fetch(SimpleNamespace(address=IP), f"http://{NAME}:9080/healthz") == "ok\n"
    lan.kill(first.pid, signal.SIGCONT)
    lan.kill(second.pid, signal.SIGTERM)
    assert lan.wait(second.pid) == 0 and not second.has_address()


@pytest.mark.release
def test_one_holder_remains_after_a_restart_a_split_and_a_new_secret(make_lan, tmp_path):
    house = House(make_lan(4), tmp_path, 3)
    house.ralnode("address", "set", "home")
    first = house.await_holder(*house.nodes.all)
    assert first.end() == 0
    second = house.await_holder(*house.nodes.running)
    first.start()
    for _ in range(8):
        assert house.await_holder(*house.nodes.all) is second
    house.lan.link(second.number, up=False)
    house.await_holder(*house.nodes.all)
    house.lan.heal()
    house.nodes.await_whole()
    house.await_holder(*house.nodes.all)

    assert "--yes" in house.ralnode("address", "off", code=64)
    house.ralnode("https", "enable", "attic")
    wait_for(lambda: "no other machine can take over" in house.ralnode("https"))
    root = house.ralnode("https", "root")
    said = house.ralnode("rotate", "--all")
    assert "sign in" in said and "remove the old root certificate" in said
    house.await_holder(house.nodes[1])
    assert house.ralnode("https", "root") == root
    assert "HTTPS is off" in house.ralnode("https", "disable", "--yes")
    assert "has no name" in house.ralnode("address", "off", "--yes")
    house.await_answer("nobody")


@pytest.mark.release
def test_a_taken_name_is_refused_and_a_later_conflict_raises_an_alarm(make_lan, tmp_path):
    house = House(make_lan(5), tmp_path, 1)
    lan, node, address = house.lan, house.nodes[1], house.lan.address(PRINTER)
    printer = lan.spawn(PRINTER, [*DEVICE, "be", NAME, address])
    house.await_answer(address)
    assert f"the device at {address}" in house.ralnode("address", "set", "home", code=77)
    lan.link(PRINTER, up=False)
    house.ralnode("address", "set", "home")
    lan.heal()
    alarm = f"another device, at {address}, answers for {NAME}"
    node.wait_for(lambda: alarm in words_of(node.ask("status")), pause_seconds=0.5)
    node.end()
    node.start().wait_for(lambda: alarm in node.ask("address_show")["alarm"], pause_seconds=0.5)
    house.await_answer(address)
    lan.kill(printer)
    house.await_holder(node)
    node.wait_for(lambda: alarm not in words_of(node.ask("status")), pause_seconds=0.5)


@pytest.mark.release
def test_the_name_has_one_holder_on_a_lan_without_ipv4(make_lan, tmp_path):
    lan = make_lan(4)
    for number in (1, 2):
        script = f"ip -4 addr flush dev eth0 && ip addr add fd77::{number}/64 dev eth0 nodad"
        assert lan.wait(lan.spawn(number, ["sh", "-c", script])) == 0
    house = House(lan, tmp_path, 2)
    house.ralnode("address", "set", "home")

    def holders():
        return [node for node in house.nodes.all if node.ask("address_candidacy")["held_url"]]

    lan.split([1], [2])
    wait_for(lambda: len(holders()) == 2)
    lan.heal()
    wait_for(lambda: len(holders()) == 1)

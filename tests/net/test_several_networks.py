"""A machine on several networks: which address its links name, and what each network is told about the pool's name."""

import re
import sys
from pathlib import Path

import pytest
from lan.nodes import LanNodes, Recipe
from pools.spawned_node import CURRENT
from waits import LIMIT_SECONDS, wait_for

from ralnode.identity.join_code import JoinCode

pytestmark = pytest.mark.slow

DEVICE = (sys.executable, str(Path(__file__).with_name("mdns_device.py")))
NAME = "home.local"
SERVER, PHONE, GUEST, CONTAINER = 1, 2, 3, 4
AS_THE_SERVICE = 'mount -t proc -o subset=pid proc /proc && exec setpriv --bounding-set=-all --inh-caps=-all "$@"'
"""Like the systemd unit, this hides /proc/net and drops all capabilities."""


class Networks:
    """A server that shares the LAN with a phone, and has one further network each with a guest and a container."""

    def __init__(self, lan, folder):
        self.lan, self.folder = lan, folder
        self.nodes = LanNodes(lan, 1, folder, Recipe(CURRENT, gateways=("s3", "webdav")))
        self.node = self.nodes[SERVER]

    def shell(self, number, script):
        out = self.folder / "out"
        out.unlink(missing_ok=True)
        pid = self.lan.spawn(number, ["sh", "-ec", script], self.node.environment(), out)
        assert self.lan.wait(pid, LIMIT_SECONDS) == 0, out.read_text()
        return out.read_text()

    def connect(self, number, device, server_address, address):
        """Lay a cable from the server's `device` to a machine, which thereby leaves the LAN."""
        # Wait until the process has entered the network namespace, or `netns PID` selects the wrong one.
        ready = self.folder / f"ready-{device}"
        pid = self.lan.spawn(number, ["sh", "-c", "echo ready; exec sleep infinity"], out=ready)
        wait_for(lambda: ready.read_text() == "ready\n")
        self.shell(SERVER, f"ip link add {device} type veth peer name eth1 netns {pid}")
        self.shell(SERVER, f"ip addr add {server_address} dev {device}; ip link set {device} up")
        self.shell(number, f"ip link set eth0 down; ip addr add {address} dev eth1; ip link set eth1 up")

    def start(self):
        self.node.program = ("unshare", "-m", "sh", "-c", AS_THE_SERVICE, "sh", *CURRENT)
        self.nodes.start()
        self.nodes.await_whole()

    def look_up(self, number, address):
        """Let a machine keep asking for the name. Return a function that gives its answers so far."""
        file = self.folder / f"answers-{number}"
        self.lan.spawn(number, [*DEVICE, "ask", NAME, address], out=file)
        return lambda: file.read_text().splitlines()

    def assert_answers(self, expected):
        """Name the pool, and check that each asker in `expected` gets its answer, and never another."""
        self.shell(SERVER, "ralnode address set home")
        old_counts = {answers: len(answers()) for answers in expected}
        for answers, answer in expected.items():
            wait_for(lambda: answers()[old_counts[answers] :][-8:] == [answer] * 8, explain=lambda: str(answers()))  # noqa: B023
        for answers, answer in expected.items():
            assert set(answers()) <= {answer, "nobody"}
        assert self.node.ask("address_show")["alarm"] == ""


ADD_USER = "echo correct horse battery | ralnode user add ann --admin --password-stdin"


def test_links_name_the_lan_and_each_network_is_told_only_its_own_address(make_lan, tmp_path):
    home = Networks(make_lan(4), tmp_path)
    home.connect(GUEST, "cam0", "10.64.1.1/24", "10.64.1.2/24")
    home.connect(CONTAINER, "docker0", "172.17.0.1/16", "172.17.0.2/16")
    home.shell(SERVER, "ip route add default via 10.77.0.254")
    home.start()
    (tmp_path / "trip").write_text("a trip")
    home.shell(SERVER, f"ralnode add {tmp_path}/trip")
    commands = (ADD_USER, "ralnode user reset ann", "ralnode link add trip", "ralnode status")
    for command in (*commands, "ralnode key add backup --scope write", "ralnode login-link"):
        said = home.shell(SERVER, command)
        assert set(re.findall(r"http://([\d.]+)", said)) == {"10.77.0.1"}, said
    code = JoinCode.decode(home.node.ask("invite")["code"])
    assert [address.host for address in code.addresses] == ["10.77.0.1", "10.64.1.1"]
    home.assert_answers(
        {
            home.look_up(PHONE, "10.77.0.2"): "10.77.0.1",
            home.look_up(GUEST, "10.64.1.2"): "10.64.1.1",
            home.look_up(CONTAINER, "172.17.0.2"): "nobody",
        }
    )


@pytest.mark.release(reason="CI runs the same code with IPv4, and checks the order of IPv6 addresses without a network")
def test_networks_without_ipv4_are_told_only_their_own_address(make_lan, tmp_path):
    home = Networks(make_lan(4), tmp_path)
    home.connect(GUEST, "cam0", "fd64::1/64 nodad", "fd64::2/64 nodad")
    home.connect(CONTAINER, "incusbr0", "10.64.1.1/24", "10.64.1.2/24")
    for number in (SERVER, PHONE):
        home.shell(number, f"ip -4 addr flush dev eth0; ip addr add fd77::{number}/64 dev eth0 nodad")
    home.shell(SERVER, "ip -6 route add default via fe80::1 dev eth0")
    for number in (SERVER, PHONE, GUEST):
        wait_for(lambda number=number: not home.shell(number, "ip addr show tentative"))
    home.start()
    assert "http://[fd77::1]:9080" in home.shell(SERVER, ADD_USER)
    home.assert_answers(
        {
            home.look_up(PHONE, "%eth0"): "fd77::1",
            home.look_up(GUEST, "%eth1"): "fd64::1",
            home.look_up(CONTAINER, "10.64.1.2"): "10.64.1.1",
        }
    )

"""IPFS nodes that nobody has configured find a cluster which has said `ralnode share lan`, and read what no single node holds.

Each has a machine of its own on a network without a way out.
"""

from __future__ import annotations

import json
import os
import random
import shutil
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from interop.tools import TOOLS, tool
from lan import sniffer as lan_sniffer
from lan.network import Lan, LanUnavailableError
from lan.nodes import LanNodes, Recipe
from lan.stock_kubo import StockKubo
from waits import wait_for

pytestmark = pytest.mark.release(reason="it needs a program that CI does not install")

NODES = (1, 2, 3)
KUBO, OTHER = 4, 5
CAPACITY_BYTES = 60_000_000


class Home:
    """Three nodes that share with their network, a film in two copies that is larger than any of them, and a Kubo."""

    def __init__(self, lan: Lan, folder: Path) -> None:
        recipe = Recipe(capacity_bytes=CAPACITY_BYTES, gateways=("libp2p",))
        self.lan, self.folder = lan, folder
        self.nodes = LanNodes(lan, len(NODES), folder, recipe)
        self.film = folder / "film"
        self.film.write_bytes(random.Random(1).randbytes(70_000_000))
        self.kubo = StockKubo(lan, KUBO, tool("ipfs"), folder / "kubo")
        self.leaks = folder / "leaks"
        networks = [
            "127.0.0.0/8",
            "::1/128",
            "10.77.0.0/24",
            "224.0.0.0/24",
            "255.255.255.255/32",
            "fe80::/10",
            "ff02::/16",
        ]
        self.watch(1, networks)
        self.nodes.start()
        self.nodes.await_whole()
        self.ralnode(1, "share", "lan")
        self.ralnode(1, "add", self.film, "--copies", "2", "--wait")
        self.cid = json.loads(self.ralnode(1, "ls", "--json"))["entries"][0]["root"]

    def watch(self, number: int, networks: list[str]) -> None:
        argv = [sys.executable, lan_sniffer.__file__, str(self.leaks), *networks]
        self.lan.spawn(number, argv, {}, self.folder / "sniffer.log")
        wait_for(self.leaks.exists, what="the sniffer")

    def ralnode(self, number: int, *arguments: str | Path) -> str:
        out = self.folder / "out"
        out.unlink(missing_ok=True)
        pid = self.nodes[number].run(["ralnode", *map(str, arguments)], out)
        code = self.lan.wait(pid, 60)
        text = out.read_text()
        assert code == 0, text
        return text

    def await_connected(self) -> None:
        addresses = [self.nodes[number].address for number in NODES]

        def all_there() -> bool:
            peers = " ".join(self.kubo.peers())
            return all(f"/{address}/" in peers for address in addresses)

        wait_for(all_there, what="Kubo and the nodes to be connected")


@pytest.fixture(scope="module")
def home(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Home]:
    tool("ipfs")
    folder = tmp_path_factory.mktemp("lan")
    try:
        lan = Lan(5)
    except LanUnavailableError as reason:
        pytest.skip(f"network namespaces are not permitted here: {reason}")
    with lan:
        yield Home(lan, folder)


def test_a_kubo_that_starts_last_is_connected_and_reads_the_film(home: Home) -> None:
    home.kubo.start()
    home.await_connected()
    assert home.kubo("cat", "--progress=false", home.cid) == home.film.read_bytes()


def test_the_dht_of_the_network_names_the_nodes(home: Home) -> None:
    providers = home.kubo("routing", "findprovs", home.cid).decode().split()
    assert len(providers) >= len(NODES)


@pytest.mark.needs_plugin("import")
def test_a_node_reads_from_whoever_has_it_on_the_network(home: Home) -> None:
    content = random.Random(2).randbytes(3_000_000)
    (home.folder / "notes").write_bytes(content)
    cid = home.kubo("add", "--quieter", home.folder / "notes").decode().split()[-1]
    home.ralnode(2, "add", "--from", "ipfs", cid, "--name", "notes")
    home.ralnode(3, "get", "notes", "-o", home.folder / "back")
    assert (home.folder / "back").read_bytes() == content


def test_after_a_restart_of_either_side_they_are_connected_again(home: Home) -> None:
    home.kubo.kill()
    home.kubo.start()
    home.await_connected()
    home.nodes[1].kill()
    home.nodes.start(1)
    home.await_connected()


def test_after_a_pulled_cable_they_are_connected_again(home: Home) -> None:
    home.lan.link(KUBO, up=False)
    wait_for(lambda: not home.kubo.peers(), what="Kubo to notice")
    home.lan.link(KUBO, up=True)
    home.await_connected()


def test_helia_reads_with_nothing_configured(home: Home) -> None:
    node = TOOLS / "helia/node_modules/.bin/node"
    if not node.exists():
        pytest.skip("no Helia on this machine: `sh packaging/interop` fetches it and Node 22")
    script = shutil.copy(Path(__file__).with_name("neighbour.mjs"), TOOLS / "helia")
    out = home.folder / "helia.out"
    # Helia sends mDNS by the routing table, where a home has its default route. Without one, nobody hears of it.
    assert home.lan.wait(home.lan.spawn(OTHER, ["ip", "route", "add", "224.0.0.0/24", "dev", "eth0"])) == 0
    command = f"'{node}' '{script}' {home.cid} > '{out}' 2> '{out}.log'"
    pid = home.lan.spawn(OTHER, ["sh", "-c", command], {"PATH": os.environ["PATH"]}, home.folder / "helia.sh")
    assert home.lan.wait(pid, 90) == 0, Path(f"{out}.log").read_text()[-3000:]
    assert out.read_bytes() == home.film.read_bytes()


def test_whoever_shares_with_members_alone_is_not_found(home: Home, make_stranger: Callable[[], Any]) -> None:
    home.ralnode(1, "share", "members")
    wait_for(lambda: not home.kubo.peers(), what="the nodes to close")
    stranger = make_stranger()
    time.sleep(5)  # they would be connected after one
    assert {peer.split("/")[2] for peer in stranger.peers()} <= {home.lan.address(KUBO)}
    home.ralnode(1, "share", "lan")
    home.await_connected()


@pytest.fixture
def make_stranger(home: Home) -> Iterator[Callable[[], StockKubo]]:
    made: list[StockKubo] = []

    def make() -> StockKubo:
        made.append(StockKubo(home.lan, OTHER, tool("ipfs"), home.folder / "stranger"))
        made[0].start()
        return made[0]

    yield make
    for each in made:
        each.kill()


def test_nothing_was_ever_sent_beyond_this_network(home: Home) -> None:
    assert home.leaks.read_text() == "listening\n"

"""What a stock Kubo has comes into the pool over libp2p: fetched by address, pinned by `ipfs pin remote`, named in a list that is followed.

Its gateway and its RPC answer only its own machine.
"""

from __future__ import annotations

import json
import random
from collections.abc import Iterator
from pathlib import Path

import pytest
from interop.tools import tool
from lan.network import Lan, LanUnavailableError
from lan.nodes import LanNodes, Recipe
from lan.stock_kubo import StockKubo
from waits import wait_for

KUBO = 2
PINS = "[gateway.pinning]\npublic = true\n"


class Home:
    """One node, and a Kubo on another machine."""

    def __init__(self, lan: Lan, folder: Path) -> None:
        recipe = Recipe(
            gateways=("libp2p", "pinning"), more=PINS,
        )  # fmt: skip
        self.lan, self.folder = lan, folder
        self.node = LanNodes(lan, 1, folder, recipe)
        self.kubo = StockKubo(lan, KUBO, tool("ipfs"), folder / "kubo")
        self.node.start()
        self.kubo.start()
        self.node.await_whole()

    def ralnode(self, *arguments: str | Path) -> str:
        out = self.folder / "out"
        out.unlink(missing_ok=True)
        code = self.node.lan.wait(self.node[1].run(["ralnode", *map(str, arguments)], out), 100)
        assert code == 0, out.read_text()
        return out.read_text()

    def add_to_kubo(self, name: str, count: int) -> str:
        """A folder of files; its CID."""
        folder = self.folder / name
        folder.mkdir()
        for number in range(count):
            (folder / f"{number}").write_bytes(random.Random(f"{name} {number}").randbytes(400_000))
        return self.kubo("add", "--quieter", "--recursive", folder).decode().split()[-1]

    def is_here(self, path: str, name: str) -> bool:
        back = self.folder / f"{name} back"
        self.ralnode("get", path, "-o", back)
        made = {each.name: each.read_bytes() for each in (self.folder / name).iterdir()}
        return made == {each.name: each.read_bytes() for each in back.iterdir()}


@pytest.fixture(scope="module")
def home(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Home]:
    tool("ipfs")
    try:
        lan = Lan(KUBO)
    except LanUnavailableError as reason:
        pytest.skip(f"network namespaces are not permitted here: {reason}")
    with lan:
        yield Home(lan, tmp_path_factory.mktemp("lan"))


@pytest.mark.release(reason="CI covers this peripheral feature with shorter tests")
@pytest.mark.needs_plugin("import")
def test_a_folder_is_fetched_from_the_address_that_ipfs_id_prints(home: Home) -> None:
    cid = home.add_to_kubo("trip", 10)
    addresses = json.loads(home.kubo("id"))["Addresses"]
    (address,) = [
        each for each in addresses if each.startswith(f"/ip4/{home.lan.address(KUBO)}/tcp/") and "/ws/" not in each
    ]
    home.ralnode("add", "--from", address, cid, "--name", "trip")
    assert home.is_here("trip", "trip")


@pytest.mark.release(reason="it fills a pool for an outside program; CI runs other such programs")
@pytest.mark.needs_plugin("import")
def test_what_a_kubo_pins_here_comes_from_it(home: Home) -> None:
    cid = home.add_to_kubo("album", 10)
    token = (home.node[1].folder / "data/pinning.token").read_text().strip()
    home.kubo("pin", "remote", "service", "add", "nas", f"http://{home.node[1].address}:9097", token)
    assert b"pinned" in home.kubo("pin", "remote", "add", "--service=nas", "--name=album", cid)
    (name,) = [line["path"] for line in home.node[1].client.command("list", {"path": "pins"})["entries"]]
    assert home.is_here(f"pins/{name}", "album")


@pytest.mark.release(reason="it fills a pool for an outside program; CI runs other such programs")
@pytest.mark.needs_plugin("import")
def test_what_a_list_names_comes_from_whoever_has_it(home: Home) -> None:
    cid = home.add_to_kubo("films", 10)
    (home.folder / "list.json").write_text(json.dumps({"Name": "films", "Cid": cid, "Size": 4_000_000}))
    home.ralnode("sources", "follow", home.folder / "list.json", "--to", "all")
    wait_for(lambda: home.node[1].client.command("lists")["lists"][0]["here_count"], what="the films")
    assert home.is_here("all/films", "films")

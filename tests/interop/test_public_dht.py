"""The public DHT among Kubos that serve it on a network of their own: we find what they provide, and they find us."""

from __future__ import annotations

import json
import random
from pathlib import Path

import pytest
from interop.tools import tool
from lan.network import Lan, LanUnavailableError
from lan.nodes import LanNodes, Recipe
from lan.stock_kubo import StockKubo
from waits import wait_for

pytestmark = pytest.mark.release(reason="it fills a pool for an outside program; CI runs other such programs")

SERVERS = (2, 3, 4, 5)
MORE = """
[gateway.libp2p]
dht = "public"
bootstrap = ["/ip4/10.77.0.2/tcp/4001/p2p/{server}"]
announce = ["/ip4/10.77.0.1/tcp/4002"]
"""


def is_dialled_by_us(kubo: StockKubo) -> bool:
    """Ignore connections that Kubo made: it may dial back after our question, and keeps that connection."""
    lines = kubo("swarm", "peers", "--direction").decode().splitlines()
    return any("/10.77.0.1/" in line and not line.endswith("outbound") for line in lines)


@pytest.mark.needs_plugin("import")
def test_a_kubo_that_has_never_met_us_finds_a_file_and_we_find_its(tmp_path: Path) -> None:
    program = tool("ipfs")
    try:
        lan = Lan(5)
    except LanUnavailableError as reason:
        pytest.skip(f"network namespaces are not permitted here: {reason}")
    with lan:
        settings = {"Routing.Type": "dhtserver", "Discovery.MDNS.Enabled": False}
        kubos = [
            StockKubo(lan, number, program, tmp_path / f"kubo{number}", settings, TEST_DHT_STUB="1")
            for number in SERVERS
        ]
        for kubo in kubos:
            kubo.start()
        entry = f"/ip4/10.77.0.2/tcp/4001/p2p/{kubos[0].id}"
        for kubo in kubos[1:]:
            kubo("swarm", "connect", entry)

        recipe = Recipe(gateways=("libp2p",), more=MORE.format(server=kubos[0].id))
        nodes = LanNodes(lan, 1, tmp_path, recipe)
        nodes.start()
        nodes.await_whole()

        def ralnode(*arguments: str | Path) -> str:
            out = tmp_path / "out"
            out.unlink(missing_ok=True)
            pid = nodes[1].run(["ralnode", *map(str, arguments)], out)
            code = lan.wait(pid, 100)
            assert code == 0, out.read_text()
            return out.read_text()

        ralnode("share", "lan")
        ours = tmp_path / "ours"
        ours.write_bytes(random.Random(1).randbytes(3_000_000))
        ralnode("add", ours)
        cid = json.loads(ralnode("ls", "--json"))["entries"][0]["root"]
        reader = kubos[-1]
        wait_for(lambda: reader("routing", "findprovs", "-n", "1", cid).strip(), what="the file to be provided")
        wait_for(lambda: not any(map(is_dialled_by_us, kubos)), what="us to leave the DHT's servers")
        assert reader("cat", cid) == ours.read_bytes()

        theirs = tmp_path / "theirs"
        theirs.write_bytes(random.Random(2).randbytes(3_000_000))
        cid = kubos[1]("add", "--quieter", theirs).decode().split()[-1]
        kubos[1]("routing", "provide", cid)
        ralnode("add", "--from", "ipfs", cid, "--name", "theirs")
        ralnode("get", "theirs", "-o", tmp_path / "back")
        assert (tmp_path / "back").read_bytes() == theirs.read_bytes()

"""`ralnode share` on a LAN of two machines: the IPFS gateways open and close with it, and never serve whom the internet sends."""

from __future__ import annotations

import sys
import tempfile
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from lan.network import Lan, LanUnavailableError
from lan.nodes import LanNodes, Recipe
from samples.certificates import make_certificate
from waits import wait_for

pytestmark = pytest.mark.release(reason="it is a long run, and CI has a similar test of the feature")

STRANGER = "198.51.100.7"
"""In no subnet of the LAN."""
CONNECT = """
import socket, sys
source, host, port = sys.argv[1:]
try:
    with socket.create_connection((host, int(port)), 5, (source, 0)) as connection:
        connection.settimeout(1)
        sys.exit(2 if connection.recv(1) == b"" else 3)
except ConnectionRefusedError:
    sys.exit(1)
except TimeoutError:
    sys.exit(0)
"""
HEARD, REFUSED, CLOSED = range(3)
"""The gateway waits for what the client has to say; nobody listens there; it closes at once."""
HTTP, TLS = 8080, 8443


@pytest.fixture
def two(recipe: Recipe) -> Iterator[LanNodes]:
    folder = Path(tempfile.mkdtemp(prefix="ral-lan-", dir="/tmp"))
    try:
        lan = Lan(2, folder=folder)
    except LanUnavailableError as reason:
        folder.rmdir()
        pytest.skip(f"network namespaces are not permitted here: {reason}")
    with lan:
        program = ("env", "RALNODE_USE_GATEWAY=ipfs", *recipe.program)
        certificate, key = make_certificate(folder)
        tls = f'[gateway.ipfs]\ntls_certificate = "{certificate}"\ntls_key = "{key}"\n'
        nodes = LanNodes(lan, 2, folder, replace(recipe, program=program, more=tls))
        nodes.start()
        nodes.await_whole()
        yield nodes


def test_the_gateways_of_all_machines_follow_and_strangers_are_never_served(two: LanNodes) -> None:
    lan = two.lan

    def run(number: int, *argv: str) -> int:
        return lan.wait(lan.spawn(number, argv))

    def connect(source: str, to: int = 1, port: int = HTTP) -> int:
        return run(2, sys.executable, "-c", CONNECT, source, lan.address(to), str(port))

    home = lan.address(2)
    assert run(2, "ip", "addr", "add", f"{STRANGER}/32", "dev", "lo") == 0
    assert run(1, "ip", "route", "add", STRANGER, "via", home) == 0
    assert connect(home) == connect(home, port=TLS) == connect(STRANGER) == REFUSED
    two[2].client.command("share", {"readers": "lan"})
    wait_for(lambda: connect(home) == connect(home, port=TLS) == HEARD, what="the other machine's gateway to open")
    assert connect(STRANGER) == connect(STRANGER, port=TLS) == CLOSED
    two[1].client.command("share", {"readers": "members"})
    wait_for(lambda: connect(home) == connect(home, to=2) == REFUSED, what="both gateways to close")

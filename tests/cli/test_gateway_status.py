"""What people are told of the gateway: where others reach it, and why it is closed."""

import io
import socket
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from rich.console import Console
from waits import free_port

from ralnode.api import ClusterStatus, GatewayStatus, Health
from ralnode.cli.render.status import overview

STATUS = ClusterStatus(
    "All is well.",
    Health.HEALTHY,
    "me",
    "home",
    "rendezvous/1",
    "",
    True,
    (),
    (),
    0,
    0,
    None,
    (),
    1,
    "0.1",
)


def shown(*gateways: GatewayStatus, readers: str = "members") -> str:
    console = Console(width=300, file=io.StringIO(), record=True)
    console.print(overview(replace(STATUS, gateways=gateways, readers=readers)))
    return console.export_text()


def test_the_status_shows_where_a_gateway_listens() -> None:
    assert "IPFS gateway: http://192.168.1.5:8080\n" in shown(GatewayStatus("192.168.1.5", 8080))
    assert "IPFS gateway: http://[::1]:8080 and https://[::1]:8443" in shown(
        GatewayStatus("::1", 8080, 8443), readers="lan"
    )
    assert "gateway" not in shown(GatewayStatus("127.0.0.1"))


def test_the_status_leaves_out_ipfs_until_other_devices_can_use_it() -> None:
    for host in ("127.0.0.1", "::1"):
        text = shown(GatewayStatus(host, 8080))
        assert "IPFS" not in text and "can read files" not in text
    assert "Every device on your network can read" in shown(GatewayStatus("127.0.0.1", 8080), readers="lan")


@pytest.mark.slow
@pytest.mark.needs_plugin("doctor")
def test_a_gateway_whose_port_is_taken_says_so_and_opens_when_it_is_free(
    new_node: Callable[..., Any], tmp_path: Path
) -> None:
    port = free_port()
    with socket.create_server(("127.0.0.1", port)):
        config = tmp_path / "ralnode.toml"
        config.write_text(f'[use]\ngateway = ["ipfs"]\n[gateway.ipfs]\nport = {port}\n')
        node = new_node("--config", str(config), "--name", "attic", "--capacity", "100MB")
        for command in ("status", "doctor"):
            told = " ".join(node.cli(command).out.split())
            assert f"port {port}: Address already in use" in told and "[gateway.ipfs] port" in told, told
        assert "Browsers cannot read from attic now" in node.cli.ok("share", "lan").out
        told = " ".join(node.cli.ok("status").out.split())
        assert "not with a browser" in told and "Every device" not in told
    node.wait_for(lambda: node.ask("status")["gateways"][0]["port"] == port)
    assert f"\nThe address for browsers: http://127.0.0.1:{port}/ipfs/CID\n" in node.cli.ok("share").out

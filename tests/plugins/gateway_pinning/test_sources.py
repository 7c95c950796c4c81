"""Where a request may send this node, and where not."""

import asyncio
import socket

import ifaddr
import pytest

from ralnode_gateway_pinning.options import PinningOptions
from ralnode_gateway_pinning.sources import PullSource, pull_sources

PEER = "/p2p/12D3KooWA63MKLSkZ6TPyFWTNo41wJAtTxtSiwpmCE2ecWLHtH1m"
ANYONE = PullSource(("ipfs",))


@pytest.mark.parametrize(("origin", "lan", "anywhere"), [
    ("/ip4/192.168.1.5/tcp/8080/http", "http://192.168.1.5:8080", "http://192.168.1.5:8080"),
    ("/ip4/10.0.0.5/tcp/8443/tls/http" + PEER, "https://10.0.0.5:8443", "https://10.0.0.5:8443"),
    ("/ip6/fd00::5/tcp/443/https", "https://[fd00::5]:443", "https://[fd00::5]:443"),
    ("/ip6/::ffff:192.168.1.5/tcp/80/http", "http://[::ffff:192.168.1.5]:80", "http://[::ffff:192.168.1.5]:80"),
    ("/ip4/8.8.8.8/tcp/80/http", None, "http://8.8.8.8:80"),
    ("/ip6/2606:4700::1111/tcp/80/http", None, "http://[2606:4700::1111]:80"),
    ("/ip4/192.168.1.5/tcp/4001" + PEER, "/ip4/192.168.1.5/tcp/4001" + PEER, "/ip4/192.168.1.5/tcp/4001" + PEER),
    ("/ip4/8.8.8.8/tcp/4001" + PEER, None, "/ip4/8.8.8.8/tcp/4001" + PEER),
    ("/ip4/127.0.0.1/tcp/4001" + PEER, None, None),
    ("/ip4/192.168.1.5/tcp/4001", None, None),
    ("/ip4/192.168.1.5/tcp/4001/p2p/12D3,/x", None, None),
    ("/ip4/192.168.1.5/tcp/4001/p2p/12D3/p2p-circuit" + PEER, None, None),
    ("/ip4/192.168.1.5/udp/4001/quic-v1", None, None),
    ("/ip6/192.168.1.5/tcp/80/http", None, None),
    ("/ip4/192.168.1.5@evil/tcp/80/http", None, None),
    ("", None, None),
])  # fmt: skip
async def test_of_origins_only_allowed_addresses_are_asked(origin, lan, anywhere) -> None:
    for kind, expected in (("lan", lan), ("any", anywhere), ("none", None)):
        found = await pull_sources([origin], "", PinningOptions(origins=kind))
        assert {source.where for source in found} == {("ipfs",), *([(expected,)] if expected else [])}


@pytest.mark.parametrize("host", [
    "ip4/127.0.0.1", "ip4/0.0.0.0", "ip4/169.254.169.254", "ip4/168.63.129.16", "ip4/100.100.100.200", "ip4/224.0.0.1",
    "ip4/255.255.255.255", "ip6/::1", "ip6/::", "ip6/::ffff:127.0.0.1", "ip6/::ffff:0.0.0.0", "ip6/::ffff:169.254.169.254",
    "ip6/::127.0.0.1", "ip6/64:ff9b::7f00:1", "ip6/fe80::1", "ip6/fe80::1%lo", "ip6/ff02::1", "ip6/fd00:ec2::254",
    "dns/localhost", "dns4/127.1", "dns4/2130706433", "dns4/a..b", f"dns4/{'a' * 64}.lan", "dns4/",
])  # fmt: skip
async def test_this_machine_and_what_clouds_tell_their_machines_are_never_asked(host) -> None:
    for kind in ("lan", "any"):
        assert await pull_sources([f"/{host}/tcp/80/http"], "", PinningOptions(origins=kind)) == [ANYONE]


async def test_this_machine_is_not_asked_by_its_address_in_the_home_network(monkeypatch: pytest.MonkeyPatch) -> None:
    own = [ifaddr.IP("192.168.1.5", 24, "eth0"), ifaddr.IP(("fd00::5", 0, 0), 64, "eth0")]
    monkeypatch.setattr(ifaddr, "get_adapters", lambda: [ifaddr.Adapter("eth0", "eth0", own)])
    hosts = ("ip4/192.168.1.5", "ip6/fd00::5", "ip6/::ffff:192.168.1.5", "ip4/192.168.1.6")
    found = await pull_sources([f"/{host}/tcp/80/http" for host in hosts], "", PinningOptions())
    assert [source.address for source in found] == ["", "192.168.1.6"]


async def test_of_a_name_the_address_that_was_checked_is_dialled(monkeypatch: pytest.MonkeyPatch) -> None:
    async def two_answers(*_: object, **__: object) -> list[tuple[object, ...]]:
        return [(socket.AF_INET, 0, 0, "", (address, 0)) for address in ("127.0.0.1", "192.0.43.8")]

    monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", two_answers, raising=False)
    found = await pull_sources(["/dns4/turns.example/tcp/443/https"], "", PinningOptions(origins="any"))
    assert found == [ANYONE, PullSource(("https://turns.example:443",), "192.0.43.8")]
    found = await pull_sources([f"/dns4/turns.example/tcp/4001{PEER}"], "", PinningOptions(origins="any"))
    assert found == [PullSource((f"/ip4/192.0.43.8/tcp/4001{PEER}",)), ANYONE]


async def test_the_client_and_the_configured_gateways_come_after_the_origins_each_once() -> None:
    options = PinningOptions(gateways=("http://10.0.0.9:8080", "http://10.0.0.9:8080"))
    peers = tuple(f"/ip4/10.0.0.{n}/tcp/4001{PEER}" for n in (5, 6))
    assert await pull_sources(["/ip4/10.0.0.5/tcp/8080/http", *peers, *peers], "10.0.0.7", options) == [
        PullSource(peers),
        ANYONE,
        PullSource(("http://10.0.0.5:8080",), "10.0.0.5"),
        PullSource(("http://10.0.0.7:8080",), "10.0.0.7"),
        PullSource(("http://10.0.0.9:8080",)),
    ]
    assert (await pull_sources([], "fd00::7", PinningOptions(client_port=1)))[1].where == ("http://[fd00::7]:1",)

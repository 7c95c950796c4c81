"""Which addresses a node tells its peers."""

import ifaddr
import pytest

from ralnode.api import Address, lan
from ralnode.core.config import addresses as module
from ralnode.core.config.addresses import addresses_of


def adapter(name: str, *ips: str) -> ifaddr.Adapter:
    return ifaddr.Adapter(name, name, [ifaddr.IP((ip, 0, 0) if ":" in ip else ip, 24, name) for ip in ips])


ADAPTERS = [
    adapter("lo", "127.0.0.1", "::1"),
    adapter("docker0", "172.17.0.1"),
    adapter("br-4f1", "172.18.0.1"),
    adapter("wlan0", "192.168.1.20", "fe80::1", "fd00::20"),
    adapter("eth0", "192.168.1.7", "169.254.3.4"),
]


@pytest.fixture(autouse=True)
def _machine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ifaddr, "get_adapters", lambda: ADAPTERS)
    monkeypatch.setattr(lan, "_is_ethernet", lambda name: name not in ("lo", "wg0"))


CASES = [
    ("0.0.0.0", ["192.168.1.7", "192.168.1.20"]),
    ("::", ["192.168.1.7", "192.168.1.20", "fd00::20"]),
    ("192.168.1.7", ["192.168.1.7"]),
    ("127.0.0.1", ["127.0.0.1"]),
    ("attic.local", ["attic.local"]),
]


@pytest.mark.parametrize(("listen", "hosts"), CASES)
def test_what_peers_can_reach_is_reported(listen: str, hosts: list[str]) -> None:
    assert addresses_of(listen, 10) == tuple(Address(host, 10) for host in hosts)


@pytest.mark.parametrize(
    ("on_lan", "hosts"),
    [
        (["192.168.1.7", "fd00::7"], ["192.168.1.7", "10.8.0.7", "100.64.0.7"]),
        (["2001:db8::7", "fe80::7"], ["2001:db8::7", "10.8.0.7", "100.64.0.7"]),
    ],
)
def test_the_lan_comes_before_a_vpn_and_ipv6_is_published_only_where_it_is_needed(
    monkeypatch: pytest.MonkeyPatch, on_lan: list[str], hosts: list[str]
) -> None:
    adapters = [adapter("wg0", "10.8.0.7"), adapter("vpn", "100.64.0.7"), adapter("eth0", *on_lan)]
    monkeypatch.setattr(ifaddr, "get_adapters", lambda: adapters)
    assert [address.host for address in addresses_of("0.0.0.0", 10, is_dual_stack=True)] == hosts


def test_announced_addresses_come_first() -> None:
    assert addresses_of("192.168.1.7", 10, [Address("nat.example", 99)]) == (
        Address("nat.example", 99),
        Address("192.168.1.7", 10),
    )


def test_a_machine_without_a_network_still_names_its_port(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ifaddr, "get_adapters", lambda: ADAPTERS[:2])
    assert addresses_of("0.0.0.0", 10) == (Address("127.0.0.1", 10),)


def test_the_list_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ifaddr, "get_adapters", lambda: [adapter("e", *(f"10.0.0.{n}" for n in range(50)))])
    assert len(addresses_of("0.0.0.0", 10)) == module.ADDRESSES_MAX

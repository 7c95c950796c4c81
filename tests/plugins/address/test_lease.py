"""The addresses that root refuses, and the command that installs the unit. tests/net/test_address.py leases for real."""

from ipaddress import IPv4Address

import ifaddr
import pytest

from ralnode.api import RefusedError, UsageError, lan
from ralnode.util import kernel_routes
from ralnode_address import networks
from ralnode_address.lease import subnet
from ralnode_address.networks import Networks, find_networks
from ralnode_address.record import AddressRecord

ADDRESSES = {
    "eth0": [("192.168.1.20", 24), ("192.168.1.250", 32)],
    "docker0": [("172.17.0.1", 16)],
    "tap0": [("10.9.0.1", 24)],
}


@pytest.fixture(autouse=True)
def adapters(monkeypatch):
    adapters = [
        ifaddr.Adapter(name, name, [ifaddr.IP(ip, prefix, name) for ip, prefix in ips])
        for name, ips in ADDRESSES.items()
    ]
    routes = [kernel_routes.Route("eth0", IPv4Address("192.168.1.1"), is_default=True, metric=0)]
    monkeypatch.setattr(ifaddr, "get_adapters", lambda: adapters)
    monkeypatch.setattr(lan, "_flags_of", lambda _name: 0xFFFF)
    for module in (kernel_routes, subnet):
        monkeypatch.setattr(module, "gateway_routes", lambda: routes)
    return adapters


def add_card(adapters, name, ip):
    adapters.append(ifaddr.Adapter(name, name, [ifaddr.IP(ip, 24, name)]))


@pytest.mark.parametrize(
    ("ip", "words"),
    [
        ("192.168.1.1", "router"),
        ("192.168.1.0", "broadcast address"),
        ("192.168.1.255", "broadcast address"),
        ("192.168.1.20", "this machine itself"),
        *((ip, "in no subnet") for ip in ("192.168.2.9", "172.17.0.9", "10.9.0.9", "127.0.0.2", "224.0.0.251")),
    ],
)
def test_root_takes_only_a_host_address_of_its_own_lan(ip, words):
    with pytest.raises(RefusedError, match=words):
        subnet.find_device(IPv4Address(ip), may_be_here=True)


def test_an_address_that_is_here_without_a_lease_is_left_alone():
    assert subnet.find_device(IPv4Address("192.168.1.250"), may_be_here=True) == "eth0"
    with pytest.raises(RefusedError, match="this machine itself"):
        subnet.find_device(IPv4Address("192.168.1.250"), may_be_here=False)


def test_the_leased_address_is_published_nowhere_but_counts_as_this_machines():
    assert lan.published_hosts("") == ["192.168.1.20", "10.9.0.1"]
    assert lan.lan_networks() == ("192.168.1.0/24",)
    assert IPv4Address("192.168.1.250") in lan.own_addresses()


def test_the_family_is_on_the_network_of_the_pools_address_or_else_of_the_default_route(adapters, monkeypatch):
    add_card(adapters, "cable0", "10.1.1.1")
    assert find_networks("", "").addresses == {"eth0": ("192.168.1.20",), "cable0": ("10.1.1.1",)}
    hosts = [find_networks("", ip).family_host for ip in ("", "192.168.1.250", "10.1.1.250", "10.5.5.5")]
    assert hosts == ["192.168.1.20", "192.168.1.20", "10.1.1.1", "192.168.1.20"]
    monkeypatch.setattr(networks, "has_carrier", lambda device: device != "eth0")
    assert find_networks("", "192.168.1.250") == Networks()


@pytest.mark.parametrize("has_stale_route", [False, True])
def test_a_second_card_replaces_an_unplugged_one_only_if_the_kernel_sends_through_it(
    adapters, monkeypatch, has_stale_route
):
    add_card(adapters, "eth1", "192.168.1.21")
    monkeypatch.setattr(networks, "has_carrier", lambda device: device != "eth0")
    monkeypatch.setattr(networks, "_is_source", lambda _own: has_stale_route)
    assert find_networks("", "192.168.1.250").family_host == ("" if has_stale_route else "192.168.1.21")


def test_the_lease_stays_on_its_card_when_a_better_one_joins_the_network(adapters):
    add_card(adapters, "eth1", "192.168.1.21")
    assert subnet.find_device(IPv4Address("192.168.1.251"), may_be_here=True) == "eth0"
    assert subnet.find_device(IPv4Address("192.168.1.251"), may_be_here=True, present_device="eth1") == "eth1"


@pytest.mark.parametrize("text", ["192.168.1.250/24", "192.168.001.250", "fd00::1", "nas", "", "192.168.1.250\n"])
def test_anything_but_a_plain_ipv4_address_is_refused_from_the_owner_and_from_the_pool(text):
    with pytest.raises(UsageError):
        subnet.parse_ip(text)
    record = AddressRecord.parse({"name": "home.local:9080", "ip": text})
    assert not record.ip and bool(record.fault) == bool(text)

"""Errors and `doctor` name the units' address filter, and the command that lifts it."""

import socket
from ipaddress import ip_address
from unittest.mock import Mock

import pytest

from ralnode.api import UnavailableError
from ralnode.api.httpaddress import GatewayAddress
from ralnode.internal.http_client import BlockingClient
from ralnode_doctor.service import judge_filter

LIFT = "sudo systemctl set-property ralnode@disk-2 IPAddressAllow=any"


@pytest.mark.parametrize(
    ("host", "runtime", "is_named"),
    [
        ("lists.invalid", "/run/ralnode-disk-2", True),
        ("127.0.0.1", "/run/ralnode-disk-2", False),
        ("lists.invalid", "", False),
    ],
)
def test_a_timeout_names_the_filter_where_it_may_be_the_cause(
    monkeypatch: pytest.MonkeyPatch, host: str, runtime: str, is_named: bool
) -> None:
    monkeypatch.setattr(socket, "create_connection", Mock(side_effect=TimeoutError))
    monkeypatch.setenv("RUNTIME_DIRECTORY", runtime)
    with pytest.raises(UnavailableError) as caught:
        BlockingClient(GatewayAddress("http", host, 80)).document({}, 100)
    assert str(caught.value).endswith(LIFT if is_named else "for too long")


@pytest.mark.parametrize(
    ("own", "dht", "level"),
    [("10.0.0.2", False, "ok"), ("10.0.0.2", True, "warning"), ("2001:db8::2", False, "warning")],
)
def test_doctor_warns_when_the_node_needs_what_is_blocked(own: str, dht: bool, level: str) -> None:
    closed = judge_filter("ralnode@disk-2", ["10.0.0.0/8"], [ip_address(own)], has_public_dht=dht)
    assert closed.level == level and LIFT in closed.found + closed.remedy
    lifted = judge_filter("ralnode@disk-2", ["0.0.0.0/0", "::/0"], [ip_address(own)], has_public_dht=dht)
    assert lifted.level == "ok" and LIFT not in lifted.found

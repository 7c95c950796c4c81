"""Errors name the units' address filter, and the command that lifts it."""

import socket
from unittest.mock import Mock

import pytest

from ralnode.api import UnavailableError
from ralnode.api.httpaddress import GatewayAddress
from ralnode.internal.http_client import BlockingClient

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

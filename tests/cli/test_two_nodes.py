"""A second node on one computer: the manual's recipe, and the errors about ports that the first node has."""

import socket

import pytest
from spawned_node import LOOPBACK


@pytest.mark.slow
@pytest.mark.parametrize(
    ("flag", "kind"),
    [("--port", socket.SOCK_STREAM), ("--gossip-port", socket.SOCK_DGRAM)],
)
def test_the_error_about_a_port_in_use_names_its_flag(cli, flag, kind):
    options = list(LOOPBACK)
    with socket.socket(type=kind) as taken:
        taken.bind(("127.0.0.1", 0))
        options[options.index(flag) + 1] = taken.getsockname()[1]
        result = cli("--socket", "s", "run", "--data", "data", *options)
    assert result.code == 74 and flag in result.err

"""`ralnode install` lists the node's ports, and leaves the port of another program alone."""

import pytest

from ralnode.core.plugins.roles import DEFAULTS
from ralnode_gateway_ipfs.options import IpfsOptions
from ralnode_gateway_libp2p.options import Libp2pOptions
from ralnode_gateway_s3.options import S3Options
from ralnode_gateway_webdav.options import WebdavOptions
from ralnode_install import ports


def test_the_listed_defaults_are_those_of_the_gateways():
    defaults = [options().port for options in (IpfsOptions, Libp2pOptions, S3Options, WebdavOptions)]
    assert [ports.GATEWAYS[name][0] for name in DEFAULTS["gateway"]] == defaults


@pytest.mark.parametrize(
    ("setting", "in_use", "expected"), [("", [], 8080), ("", [8080, 9060], 9061), ("port = 8080", [8080], 8080)]
)
def test_only_an_unconfigured_gateway_moves_off_a_port_in_use(layout, monkeypatch, setting, in_use, expected):
    layout.config_dir.mkdir()
    layout.config.write_text(f"[gateway.ipfs]\n{setting}\n")
    monkeypatch.setattr(ports, "is_port_free", lambda _host, port, _kind: port not in in_use)
    for step in ports.gateway_port_steps(layout):
        step.do()
    assert ports.Port("TCP", expected, "the IPFS gateway") in ports.ports_of(layout)

"""Lists the ports of the service's main node for `ralnode install`, and moves a new IPFS gateway off a port in use."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from typing import Final

from ralnode.core.config.effective import load as load_config
from ralnode.internal.system.config_file import read_settings
from ralnode.internal.system.layout import Layout
from ralnode.internal.system.step import Step
from ralnode_install.config_editor import write_settings
from ralnode_install.disk_settings import is_port_free

GATEWAYS: Final = {
    "ipfs": (8080, "the IPFS gateway"),
    "libp2p": (4002, "IPFS peers"),
    "s3": (9070, "S3"),
    "webdav": (9071, "WebDAV"),
}
"""The default port and the purpose of each gateway that is on by default."""
_MDNS_PORT: Final = 5353
_SPARE_PORTS: Final = range(9060, 9070)
"""The ports for an IPFS gateway that cannot have 8080. Those just above 8080 are the defaults of many other programs."""
_IPFS_PORT: Final = ("gateway", "ipfs", "port")


@dataclass(frozen=True, slots=True)
class Port:
    """A port that the node will use, as `install --json` prints it."""

    protocol: str
    number: int
    purpose: str


def ports_of(layout: Layout) -> list[Port]:
    """List the fixed ports in the main node's configuration. Raises ConfigError."""
    config = load_config({}, path=layout.config)
    ports = [
        Port("TCP", config.node.transport_port, "other nodes"),
        Port("UDP", config.node.gossip_port, "other nodes"),
    ]
    if config.use.discovery is None or "mdns" in config.use.discovery:
        ports.append(Port("UDP", _MDNS_PORT, "mDNS"))
    if config.use.ui != ():
        ports.append(Port("TCP", config.node.page_port, "the page"))
    for name, (default, purpose) in GATEWAYS.items():
        if config.use.gateway is None or name in config.use.gateway:
            table = config.tables.get("gateway", {}).get(name, {})
            ports.append(Port("TCP", table.get("port", default), purpose))
    return [port for port in ports if port.number]


def describe_ports(ports: list[Port]) -> str:
    named = ", ".join(f"{port.protocol} {port.number} ({port.purpose})" for port in ports)
    return f"The node uses {named}. Between your machines, a firewall must open the ports for other nodes."


def gateway_port_steps(layout: Layout) -> Iterator[Step]:
    """Yield the step that gives the IPFS gateway another port, if its default is in use and no port is configured."""
    default = GATEWAYS["ipfs"][0]
    if _IPFS_PORT in read_settings(layout.config) or _is_free(default):
        return
    port = next(filter(_is_free, _SPARE_PORTS), None)
    if port is not None:
        what = f"set [gateway.ipfs] port = {port} in {layout.config}, because another program uses TCP {default}"
        yield Step(what, partial(write_settings, layout, {_IPFS_PORT: port}))


def _is_free(port: int) -> bool:
    return is_port_free("", port, socket.SOCK_STREAM)

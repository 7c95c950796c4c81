"""The lifecycle of the IPFS gateway: `IpfsGateway` is the object that the node starts and stops.

It serves the application from `app.py`. The gateway has no authentication, so it listens only on loopback unless the
pool lets the whole LAN read.
"""

from __future__ import annotations

from typing import Final

from ralnode.api import ConfigError, Context, GatewayStatus
from ralnode.api.lanserver import LanServer
from ralnode.api.serve import AsgiServer, BoundedBodyProtocol, BoundedProtocol, Limits
from ralnode_gateway_ipfs.app import App
from ralnode_gateway_ipfs.options import IpfsOptions

_LOOPBACK: Final = "127.0.0.1"
CLOSE_SECONDS: Final = 1.0


class GatewayProtocol(BoundedBodyProtocol):
    """A connection with the limits of `BoundedProtocol` that sends a head and its block in one write, so that the
    client wakes once.
    """

    taking_seconds = BoundedProtocol.taking_seconds


class IpfsGateway:
    """The IPFS gateway as a plugin. It implements `Gateway` and `Listening` of `ralnode.api`."""

    def __init__(self, context: Context, options: IpfsOptions) -> None:
        check_options(options)
        self._context = context
        limits = Limits(options.connections_max, CLOSE_SECONDS)
        server = AsgiServer(App(context, options, self.listening), limits, GatewayProtocol)
        self._server = LanServer("ipfs", options, server, self._host, context.log)
        self.start, self.wait, self.stop = self._server.start, self._server.wait, self._server.stop

    @property
    def url(self) -> str:
        return self._server.url

    def listening(self) -> GatewayStatus:
        return self._server.listening()

    def _host(self) -> str:
        return self._context.settings.dual_stack_host if self._context.node.readers() == "lan" else _LOOPBACK


def check_options(options: IpfsOptions) -> None:
    """Raise ConfigError if a limit in the options is too low."""
    if options.connections_max < 1 or options.requests_max < 1 or options.requests_waiting_max < 0:
        raise ConfigError(
            "[gateway.ipfs] connections_max and requests_max must be at least 1, requests_waiting_max at least 0"
        )

"""The gateway as a service: open while there is a key for a program."""

from __future__ import annotations

from typing import Final

from ralnode.api import Context, GatewayStatus, ProgramKey, SignIn
from ralnode.api.lanserver import LanServer
from ralnode.api.serve import AsgiServer, BoundedBodyProtocol, Limits
from ralnode_gateway_s3.app import App
from ralnode_gateway_s3.options import S3Options

_CLOSE_SECONDS: Final = 1.0
"""For answers under way when the node stops."""
_IDLE_SECONDS: Final = 90
"""Programs keep connections for later, and some do not notice that one was closed."""


class S3Gateway:
    """`Gateway` and `Door` of ralnode.api."""

    def __init__(self, context: Context, options: S3Options) -> None:
        node = context.node
        self._options = options
        self._server = LanServer(
            "s3",
            options,
            AsgiServer(
                App(node, context.log),
                Limits(options.connections_max, _CLOSE_SECONDS, _IDLE_SECONDS),
                BoundedBodyProtocol,
            ),
            lambda: context.settings.listen_host if node.program_keys() else "",
            context.log,
        )
        self.start, self.wait, self.stop = self._server.start, self._server.wait, self._server.stop

    @property
    def url(self) -> str:
        """Empty while it is closed."""
        return self._server.url

    @property
    def ports(self) -> GatewayStatus:
        """0 where it does not listen."""
        return self._server.listening()

    def sign_in(self, host: str, key: ProgramKey) -> SignIn:
        options, open_at = self._options, self._server.listening()
        endpoint = f"http://{host}:{open_at.port or options.port}"
        if options.tls_certificate:
            endpoint = f"https://{host}:{open_at.tls_port or options.tls_port}"
        fields = {"Endpoint": endpoint, "Region": "ralnode", "Access key": key.name, "Secret key": key.secret}
        if key.folder:
            fields["Bucket"], _, prefix = key.folder.partition("/")
            fields |= {"Prefix": f"{prefix}/"} if prefix else {}
        return SignIn("S3, for restic, rclone, JuiceFS and others", fields)

"""The plugin that serves the pool's content to IPFS tools and browsers over HTTP.

It implements three IPFS specifications: Trustless Gateway, Path Gateway and Routing V1. It has its own port, so that
stored web pages do not share an origin with the status page. Start reading at `app.py`.
"""

from __future__ import annotations

from ralnode.api import Gateway, Provider, hookimpl
from ralnode_gateway_ipfs.options import IpfsOptions
from ralnode_gateway_ipfs.server import IpfsGateway


@hookimpl
def provide_gateway() -> Provider[Gateway]:
    return Provider("ipfs", IpfsGateway, IpfsOptions, "IPFS gateway for browsers, Kubo, Helia, curl and rclone")

"""The plugin that implements the IPFS Pinning Service API, so that IPFS Desktop and `ipfs pin remote` can pin content
to the pool.

`app.py` accepts pins, `pin_store.py` stores them, and `worker.py` pulls their content from IPFS nodes or HTTP gateways. See
https://ipfs.github.io/pinning-services-api-spec/ (version 1.0.0, frozen).
"""

from __future__ import annotations

from ralnode.api import Gateway, Provider, hookimpl
from ralnode_gateway_pinning.options import PinningOptions
from ralnode_gateway_pinning.server import PinningGateway


@hookimpl
def provide_gateway() -> Provider[Gateway]:
    return Provider("pinning", PinningGateway, PinningOptions, "pinning service for IPFS Desktop and ipfs pin remote")

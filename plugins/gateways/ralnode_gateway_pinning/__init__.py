"""The plugin that implements the IPFS Pinning Service API, so that IPFS Desktop and `ipfs pin remote` can pin content
to the pool.

`app.py` accepts pins, `pin_store.py` stores them, and `worker.py` pulls their content from IPFS nodes or HTTP gateways. See
https://ipfs.github.io/pinning-services-api-spec/ (version 1.0.0, frozen).
"""

from __future__ import annotations

from ralnode.api import Context, Gateway, Provider, hookimpl
from ralnode.util.late_imports import check_installed
from ralnode_gateway_pinning.options import PinningOptions

check_installed("aiosqlite")


@hookimpl
def provide_gateway() -> Provider[Gateway]:
    return Provider("pinning", _build, PinningOptions, "pinning service for IPFS Desktop and ipfs pin remote")


def _build(context: Context, options: PinningOptions) -> Gateway:
    """Import and build the service, which is off by default."""
    from ralnode_gateway_pinning.server import PinningGateway

    return PinningGateway(context, options)

"""Lets a node that is stopping find out which of its peers stay on.

Gossip takes seconds to notice that a peer has stopped, and a pool is often shut down faster than that.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from ralnode.api import Peer, Transport
from ralnode.catch_up.summary import request_summary

_ANSWER_SECONDS: Final = 0.3
"""The wait for each of the two questions. Together they must fit into `GOODBYE_SECONDS`."""


async def stays_on(transport: Transport, peer: Peer) -> bool:
    """Ask a peer that gossip shows as online. A silent peer stays on, since this machine's network may have gone first."""
    with suppress(TimeoutError):
        async with asyncio.timeout(_ANSWER_SECONDS):
            summary = await request_summary(transport, peer)
        if summary is not None:
            return not summary.is_stopping
    return not await _is_port_closed(peer)


async def _is_port_closed(peer: Peer) -> bool:
    """Tell whether the peer's machine says that nothing listens. The transport's errors do not tell the causes apart."""
    if not peer.addresses:
        return False
    address = peer.addresses[0]
    try:
        async with asyncio.timeout(_ANSWER_SECONDS):
            _, writer = await asyncio.open_connection(address.host, address.port)
    except (OSError, ValueError) as error:  # ValueError: the host name may be invalid
        return isinstance(error, ConnectionRefusedError)
    writer.close()
    return False

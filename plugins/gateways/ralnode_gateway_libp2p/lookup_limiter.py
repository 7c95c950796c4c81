"""The rate limit on each peer's Bitswap and DHT requests.

The stream handlers call `LookupLimiter.wait` after each message. A peer that asks too fast is simply read more slowly, so its
requests do not pile up in memory.
"""

from __future__ import annotations

import asyncio
from typing import Final

from ralnode.api.buckets import Buckets
from ralnode_gateway_libp2p.limits import LOOKUPS_BURST, LOOKUPS_PER_SECOND, WANT_BYTES
from ralnode_gateway_libp2p.peerid import PeerId
from ralnode_gateway_libp2p.tcp import now

_POLL_SECONDS: Final = 0.1


class LookupLimiter:
    """A token bucket for each peer, counted in wants."""

    def __init__(self) -> None:
        self._buckets = Buckets(LOOKUPS_PER_SECOND, LOOKUPS_BURST)

    async def wait(self, peer: PeerId, size_bytes: int) -> None:
        """Charge a peer for a message, and wait until its bucket allows that. `size_bytes` excludes any blocks, and
        serves to estimate the number of wants.
        """
        count = min(1 + size_bytes // WANT_BYTES, int(LOOKUPS_BURST))
        while not self._buckets.take(peer.hex(), now(), count):  # noqa: ASYNC110 - no event: time fills it
            await asyncio.sleep(_POLL_SECONDS)

"""The Bitswap want list of one peer, as this node's server keeps it. `serving.py` uses it to decide which blocks to
look up and send next. The module does no IO.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from heapq import nlargest

from ralnode_gateway_libp2p.limits import WANTS_PER_PEER_MAX
from ralnode_gateway_libp2p.message import Want


class Ledger:
    """One peer's wants. A want is *new* until it has been looked up. It is then *ready* if the block can be sent, or
    *remembered* in case the block arrives later.
    """

    def __init__(self) -> None:
        self._new: dict[bytes, Want] = {}
        self._ready: dict[bytes, Want] = {}
        self._remembered: dict[bytes, Want] = {}

    def __len__(self) -> int:
        return len(self._new) + len(self._ready) + len(self._remembered)

    def take(self, wants: Iterable[Want], *, is_full: bool = False) -> None:
        """Apply a peer's wants and cancellations; `is_full` replaces the whole list. Beyond the limit the oldest wants
        are dropped, which is safe because peers repeat what they still lack.
        """
        if is_full:
            for each in (self._new, self._ready, self._remembered):
                each.clear()
        for want in wants:
            for each in (self._new, self._ready, self._remembered):
                each.pop(want.cid, None)
            if not want.is_cancel:
                self._new[want.cid] = want
                while len(self) > WANTS_PER_PEER_MAX:
                    oldest = self._remembered or self._ready or self._new
                    del oldest[next(iter(oldest))]

    def new(self) -> Sequence[Want]:
        """Remove and return the new wants. Pass each back to `ready` or `remember`, or else it is forgotten."""
        new, self._new = self._new, {}
        return list(new.values())

    def ready(self, want: Want) -> None:
        self._ready[want.cid] = want

    def next(self, count: int) -> Sequence[Want]:
        """Remove and return up to `count` ready wants, highest priority first."""
        chosen = nlargest(count, self._ready.values(), key=lambda want: want.priority)
        for want in chosen:
            del self._ready[want.cid]
        return chosen

    def remember(self, want: Want) -> None:
        """Keep a want whose block is missing now, but may arrive."""
        self._remembered[want.cid] = want

    def look_again(self) -> None:
        """Make the remembered wants new again. The peer already knows that the blocks were missing, so it gets no
        second refusal.
        """
        self._new |= {cid: want._replace(wants_refusal=False) for cid, want in self._remembered.items()}
        self._remembered.clear()

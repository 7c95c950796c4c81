"""`NullCipher` stands in for the gossip plugin's cipher in simulations of a thousand nodes."""

from ralnode.api import Identity, NodeId

_TAG_BYTES = 16


class NullCipher:
    """A cipher that keeps the packet sizes, but neither encrypts nor authenticates."""

    __slots__ = ()

    def __init__(self, identity: Identity, sender: NodeId, boot: int) -> None: ...

    def seal(self, nonce: bytes, body: bytes, bound: bytes) -> bytes:
        return body + bytes(_TAG_BYTES)

    def open(self, nonce: bytes, sealed: bytes, bound: bytes) -> bytes | None:
        return sealed[:-_TAG_BYTES]

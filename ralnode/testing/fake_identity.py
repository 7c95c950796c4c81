"""A cheap, deterministic `Identity` for simulations, with hashes in place of real cryptography.

It offers no security: anybody can sign as anybody. As with the real one, a signature fits only one author and text, and
different secrets, labels and salts derive different keys. It has no TLS, since simulated nodes have no sockets.
"""

from __future__ import annotations

import hashlib
import hmac
import ssl

from ralnode.api.errors import LocalError, PeerError
from ralnode.api.model import NodeId


class FakeIdentity:
    """An identity whose node id depends on `name`, and whose cluster depends on `secret`."""

    def __init__(self, name: str, secret: bytes = b"test cluster") -> None:
        self._id = hashlib.blake2b(name.encode(), digest_size=32, person=b"fake node id").digest()
        self._secret = secret

    @property
    def id(self) -> NodeId:
        return self._id

    def sign(self, data: bytes) -> bytes:
        return _signature(self._id, data)

    def verify(self, author: NodeId, signature: bytes, data: bytes) -> bool:
        return len(author) == 32 and hmac.compare_digest(signature, _signature(author, data))

    def derive(self, label: str, salt: bytes = b"", length: int = 32) -> bytes:
        parts = (self._secret, label.encode(), salt)
        return hashlib.shake_256(b"".join(len(part).to_bytes(4, "big") + part for part in parts)).digest(length)

    def server_tls(self) -> ssl.SSLContext:
        raise LocalError("a simulated node has no TLS: use ralnode.identity.identity.NodeIdentity")

    def client_tls(self) -> ssl.SSLContext:
        raise LocalError("a simulated node has no TLS: use ralnode.identity.identity.NodeIdentity")

    def node_of_certificate(self, der: bytes) -> NodeId:
        raise PeerError("a simulated node has no certificates")


def _signature(author: NodeId, data: bytes) -> bytes:
    return hashlib.blake2b(data, digest_size=64, key=author, person=b"fake signature").digest()

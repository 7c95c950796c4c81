"""libp2p peer ids: their derivation from public keys, their text form, and the verification of peers' signatures.

In this plugin a peer id is the multihash of a public key, as bytes. A node's own key is Ed25519; peers may also use
RSA, secp256k1 or ECDSA. See https://github.com/libp2p/specs/blob/master/peer-ids/peer-ids.md
"""

from __future__ import annotations

import hashlib
from typing import Final, TypeAlias

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import load_der_public_key

from ralnode.api import NodeId
from ralnode.dag import base58
from ralnode.dag import cid as cids
from ralnode_gateway_libp2p.fields import Fields, WireError
from ralnode_gateway_libp2p.limits import KEY_BYTES_MAX

PeerId: TypeAlias = bytes

_ED25519_KEY: Final = bytes.fromhex("08011220")
_INLINE_BYTES_MAX: Final = 42
"""An encoded key up to this size is inlined in the peer id instead of being hashed."""
_RSA, _ED25519, _SECP256K1, _ECDSA = range(4)
_RSA_BITS: Final = range(2048, 8193)


def key_message(node: NodeId) -> bytes:
    """Return a node's Ed25519 public key in libp2p's protobuf encoding."""
    return _ED25519_KEY + node


def of_node(node: NodeId) -> PeerId:
    return of_key(key_message(node))


def of_key(message: bytes) -> PeerId:
    if len(message) <= _INLINE_BYTES_MAX:
        return bytes((cids.IDENTITY, len(message))) + message
    return bytes((cids.SHA2_256, 32)) + hashlib.sha256(message).digest()


def to_text(peer: PeerId) -> str:
    return base58.encode(peer)


def parse(text: str) -> PeerId:
    """Parse a peer id from base58 (`12D3Koo…`, `Qm…`) or a CID. Raises ValueError if the text is neither."""
    if text.startswith(("1", "Qm")):
        return check(base58.decode(text))
    cid = cids.parse(text)
    return check(cid[2:] if cid[:2] == b"\x01\x72" else b"")


def check(peer: bytes) -> PeerId:
    """Return the bytes as a peer id. Raises WireError if they are not a valid one."""
    is_inline = peer[:1] == b"\0" and 2 <= len(peer) <= _INLINE_BYTES_MAX + 2 and peer[1] == len(peer) - 2
    if not is_inline and not (peer[:2] == bytes((cids.SHA2_256, 32)) and len(peer) == 34):
        raise WireError("this is no peer id")
    return bytes(peer)


def verify(message: bytes, signature: bytes, signed: bytes) -> None:
    """Raise WireError unless `signature` is a valid signature of `signed` by the encoded public key in `message`."""
    if len(message) > KEY_BYTES_MAX:
        raise WireError(f"a key of {len(message)} bytes")
    fields = Fields(message)
    kind, key = fields.number(1), fields.part(2)
    try:
        if kind == _ED25519:
            ed25519.Ed25519PublicKey.from_public_bytes(key).verify(signature, signed)
        elif kind == _SECP256K1:
            curve = ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256K1(), key)
            curve.verify(signature, signed, ec.ECDSA(SHA256()))
        elif kind in (_RSA, _ECDSA):
            _verify_der(kind, load_der_public_key(key), signature, signed)
        else:
            raise WireError(f"a key of kind {kind}")
    except (InvalidSignature, UnsupportedAlgorithm, ValueError) as error:
        raise WireError(f"the peer does not prove its key: {str(error) or 'a wrong signature'}") from None


def _verify_der(kind: int, key: object, signature: bytes, signed: bytes) -> None:
    if kind == _RSA and isinstance(key, rsa.RSAPublicKey) and key.key_size in _RSA_BITS:
        key.verify(signature, signed, padding.PKCS1v15(), SHA256())
    elif kind == _ECDSA and isinstance(key, ec.EllipticCurvePublicKey):
        key.verify(signature, signed, ec.ECDSA(SHA256()))
    else:
        raise WireError("a key of another kind than it says")

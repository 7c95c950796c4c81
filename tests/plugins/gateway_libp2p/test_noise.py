"""Noise XX: the public vector's transcript, and what must be refused."""

from __future__ import annotations

from hashlib import sha256

import pytest
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from stand_ins.libp2p_lab import identity

from ralnode_gateway_libp2p.connection import LocalPeer
from ralnode_gateway_libp2p.fields import WireError
from ralnode_gateway_libp2p.noise import Handshake, check_payload


def key(number: int) -> X25519PrivateKey:
    return X25519PrivateKey.from_private_bytes(bytes([number]) * 32)


def both() -> tuple[Handshake, Handshake]:
    return Handshake(key(1), key(2), is_dialer=True), Handshake(key(3), key(4), is_dialer=False)


def test_the_transcript_is_that_of_other_implementations() -> None:
    dialer, listener = both()
    messages = [dialer.write()]
    assert listener.read(messages[0]) == b""
    messages.append(listener.write(b"responder"))
    assert dialer.read(messages[1]) == b"responder"
    messages.append(dialer.write(b"initiator"))
    assert listener.read(messages[2]) == b"initiator"
    digest = "565df1d455b700bb58ca18a2e52ff51d5781f844ce6814c7c9c360d67cb0c2ba"
    assert sha256(b"".join(messages)).hexdigest() == digest
    sending, receiving = dialer.split()
    theirs_sending, theirs_receiving = listener.split()
    assert theirs_receiving.open(sending.seal(b"there")) == b"there"
    assert receiving.open(theirs_sending.seal(b"and back")) == b"and back"
    with pytest.raises(WireError):
        receiving.open(theirs_sending.seal(b"changed")[:-1] + b"\0")


@pytest.mark.parametrize("message", [b"", b"\0" * 31, b"\0" * 32], ids=["nothing", "cut off", "a key of low order"])
def test_a_first_message_that_is_wrong(message: bytes) -> None:
    _, listener = both()
    with pytest.raises(WireError):
        listener.read(message)
        listener.write(b"")


def test_a_peer_proves_its_key_for_this_connection_alone() -> None:
    me = LocalPeer(identity("attic"))
    static = me.static.public_key().public_bytes_raw()
    proof = check_payload(me.payload, static)
    assert proof.peer == me.id
    assert proof.muxers == (b"/yamux/1.0.0",)
    with pytest.raises(WireError):
        check_payload(me.payload, key(9).public_key().public_bytes_raw())

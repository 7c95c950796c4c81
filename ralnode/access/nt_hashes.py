"""Computes the NT hashes that Samba needs, and encrypts them to the key of a machine that serves SMB.

An NT hash signs in to SMB as it is, and is cheap to crack. The pool therefore stores it only sealed with HPKE
(RFC 9180), and only root on the serving machine has the private key. Keys and sealed hashes are hexadecimal text.
"""

from __future__ import annotations

import hashlib
import re
import struct
import unicodedata
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hpke
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey

_SUITE: Final = hpke.Suite(hpke.KEM.X25519, hpke.KDF.HKDF_SHA256, hpke.AEAD.CHACHA20_POLY1305)
_HASH_BYTES: Final = 16
_FINGERPRINT_DIGITS: Final = 24
_WORD_MASK: Final = 0xFFFFFFFF
_MD4_ROUNDS: Final = (
    (0, (3, 7, 11, 19), tuple(range(16))),
    (0x5A827999, (3, 5, 9, 13), (0, 4, 8, 12, 1, 5, 9, 13, 2, 6, 10, 14, 3, 7, 11, 15)),
    (0x6ED9EBA1, (3, 9, 11, 15), (0, 8, 4, 12, 2, 10, 6, 14, 1, 9, 5, 13, 3, 11, 7, 15)),
)
"""The constant, the rotations and the order of the words in each round of MD4."""


def new_private_key() -> str:
    return X25519PrivateKey.generate().private_bytes_raw().hex()


def public_key_of(private_key: str) -> str:
    """Return the public half of a key. Raise ValueError if the key is malformed."""
    return X25519PrivateKey.from_private_bytes(bytes.fromhex(private_key)).public_key().public_bytes_raw().hex()


def is_public_key(text: str) -> bool:
    """Tell whether hashes can be sealed to this key."""
    try:
        X25519PrivateKey.generate().exchange(X25519PublicKey.from_public_bytes(bytes.fromhex(text)))
    except ValueError:
        return False
    return True


def fingerprint_of(public_key: str) -> str:
    """Return the word by which the owner names a key. Its 96 bits keep anybody from making a second key for it."""
    return hashlib.sha256(public_key.encode(errors="replace")).hexdigest()[:_FINGERPRINT_DIGITS]


def is_fingerprint(word: str) -> bool:
    return re.fullmatch(f"[0-9a-f]{{{_FINGERPRINT_DIGITS}}}", word) is not None


def nt_hash(password: str) -> bytes:
    """Return the NT hash of a password, with its accents composed as keyboards type them."""
    return md4(unicodedata.normalize("NFC", password).encode("utf-16-le", "surrogatepass"))


def seal(public_key: str, password: str, user_id: str, password_digest: str) -> str:
    """Encrypt a password's NT hash, so that it opens only with this user id and this `passwords.record_digest`."""
    return seal_hash(public_key, nt_hash(password), user_id, password_digest)


def seal_hash(public_key: str, opened_hash: bytes, user_id: str, password_digest: str) -> str:
    key = X25519PublicKey.from_public_bytes(bytes.fromhex(public_key))
    return _SUITE.encrypt(opened_hash, key, _binding(user_id, password_digest)).hex()


def unseal(private_key: str, sealed_hash: str, user_id: str, password_digest: str) -> bytes:
    """Return an NT hash. Raise ValueError if it is damaged, or was sealed for another key, user or password."""
    key = X25519PrivateKey.from_private_bytes(bytes.fromhex(private_key))
    try:
        opened = _SUITE.decrypt(bytes.fromhex(sealed_hash), key, _binding(user_id, password_digest))
    except InvalidTag:
        raise ValueError("the NT hash was not sealed for this machine, user and password") from None
    if len(opened) != _HASH_BYTES:
        raise ValueError("the sealed value is not an NT hash")
    return opened


def _binding(user_id: str, password_digest: str) -> bytes:
    return f"ralnode NT hash v1 {user_id} {password_digest}".encode()


def md4(data: bytes) -> bytes:
    """Return the digest of RFC 1320. `hashlib` lacks it, because OpenSSL 3 turns MD4 off by default."""
    padded = data + b"\x80" + bytes((55 - len(data)) % 64) + struct.pack("<Q", 8 * len(data))
    state = [0x67452301, 0xEFCDAB89, 0x98BADCFE, 0x10325476]
    for words in struct.iter_unpack("<16I", padded):
        a, b, c, d = state
        for number, (constant, rotations, order) in enumerate(_MD4_ROUNDS):
            for index, rotation in zip(order, rotations * 4, strict=True):
                # These are the functions F, G and H of RFC 1320.
                mixed = (b & c | ~b & d, b & c | b & d | c & d, b ^ c ^ d)[number]
                total = (a + mixed + words[index] + constant) & _WORD_MASK
                a, b, c, d = d, (total << rotation | total >> 32 - rotation) & _WORD_MASK, b, c
        state = [(old + new) & _WORD_MASK for old, new in zip(state, (a, b, c, d), strict=True)]
    return struct.pack("<4I", *state)

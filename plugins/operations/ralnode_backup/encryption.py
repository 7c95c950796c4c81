"""Encrypts and decrypts a backup in memory. scrypt (RFC 7914) derives the key from a passphrase, and the cipher is
ChaCha20-Poly1305 (RFC 8439).

An encrypted ("sealed") backup consists of a magic line, a line of JSON with the parameters, and the ciphertext. Both
lines are authenticated too.
"""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

from ralnode.api import UsageError

MAGIC: Final = b"ralnode backup, sealed 1\n"
_LOG_N: Final = 16
"""scrypt's cost parameter. Each guess takes 64 MiB and a quarter of a second, which a small machine can still
afford.
"""

_LOG_N_MAX: Final = 20
_R, _P = 8, 1
_HEADER_BYTES_MAX: Final = 1024


def is_sealed(data: bytes) -> bool:
    return data.startswith(MAGIC)


def seal(data: bytes, passphrase: str) -> bytes:
    """Encrypt an archive. Raises UsageError for an empty passphrase."""
    if not passphrase:
        raise UsageError("the passphrase is empty. Nothing was written")
    salt, nonce = os.urandom(16), os.urandom(12)
    table = {"kdf": "scrypt", "log_n": _LOG_N, "salt": salt.hex(), "cipher": "chacha20-poly1305", "nonce": nonce.hex()}
    header = json.dumps(table).encode() + b"\n"
    return MAGIC + header + ChaCha20Poly1305(_key(passphrase, salt, _LOG_N)).encrypt(nonce, data, MAGIC + header)


def unseal_with_any(sealed: bytes, passphrases: Sequence[str]) -> bytes:
    """Decrypt a backup with the first of these passphrases that fits. Raises as `unseal` does."""
    for passphrase in passphrases[:-1]:
        with suppress(UsageError):
            return unseal(sealed, passphrase)
    return unseal(sealed, passphrases[-1])


def unseal(sealed: bytes, passphrase: str) -> bytes:
    """Decrypt a backup. Raises UsageError for a wrong passphrase or a damaged file, which cannot be told apart."""
    end = sealed.find(b"\n", len(MAGIC), len(MAGIC) + _HEADER_BYTES_MAX) + 1
    header = sealed[:end]
    try:
        table = json.loads(header[len(MAGIC) :])
        salt, nonce, log_n = _parse_parameters(table)
    except (ValueError, KeyError, TypeError) as error:
        raise UsageError(f"this encrypted backup is damaged, or made by a newer ralnode: {error}") from error
    try:
        return ChaCha20Poly1305(_key(passphrase, salt, log_n)).decrypt(nonce, sealed[end:], header)
    except InvalidTag:
        raise UsageError("the passphrase is wrong, or the backup is damaged. Nothing was changed") from None


def _parse_parameters(table: Any) -> tuple[bytes, bytes, int]:
    """Return the salt, the nonce and scrypt's cost from the header. Raises ValueError for an unknown algorithm or a
    value out of bounds.
    """
    salt, nonce, log_n = bytes.fromhex(table["salt"]), bytes.fromhex(table["nonce"]), table["log_n"]
    if (table["kdf"], table["cipher"]) != ("scrypt", "chacha20-poly1305"):
        raise ValueError("another way of sealing")
    if not isinstance(log_n, int) or not 10 <= log_n <= _LOG_N_MAX or len(nonce) != 12 or not 8 <= len(salt) <= 64:
        raise ValueError("parameters out of bounds")
    return salt, nonce, log_n


def _key(passphrase: str, salt: bytes, log_n: int) -> bytes:
    return Scrypt(salt, 32, 1 << log_n, _R, _P).derive(passphrase.encode())

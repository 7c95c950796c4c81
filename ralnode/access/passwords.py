"""Hashes and verifies passwords with scrypt. Only the resulting records are ever stored."""

from __future__ import annotations

import hashlib
import hmac
import secrets
import unicodedata
from collections.abc import Mapping
from typing import Any, Final

from ralnode.api import UsageError
from ralnode.api.errors import concerning
from ralnode.core.typed_secrets import check_typable

PASSWORD_CHARS_MIN: Final = 8
PASSWORD_BYTES_MAX: Final = 1024

_N, _R, _P = 1 << 14, 8, 5
"""16 MiB and a third of a second; OWASP's low-memory equivalent of N = 2^17, p = 1."""

_MEMORY_BYTES_MAX: Final = 512 * 1024 * 1024
_N_MAX, _R_MAX, _P_MAX = 1 << 18, 16, 16
"""Records with higher parameters are rejected."""


@concerning("password")
def check_new_password(password: str) -> None:
    """Raise UsageError if a new password is not text, too short or too long."""
    check_typable(password, "password")
    if len(password) < PASSWORD_CHARS_MIN or len(password.encode()) > PASSWORD_BYTES_MAX:
        raise UsageError(
            f"a password needs at least {PASSWORD_CHARS_MIN} characters (at most {PASSWORD_BYTES_MAX} bytes). "
            "Nothing was changed"
        )


def encode_password(password: str) -> bytes:
    """Return the bytes to hash. They are the same however a keyboard composes accents."""
    return unicodedata.normalize("NFC", password).encode("utf-8", "surrogatepass")


def password_hash(password: str) -> dict[str, Any]:
    """Return the record to store for a password: scrypt's parameters, a new salt and the hash. This takes a third of a
    second, so call it in a thread.
    """
    salt = secrets.token_bytes(16)
    return {"n": _N, "r": _R, "p": _P, "salt": salt.hex(), "hash": _scrypt(password, salt, _N, _R, _P).hex()}


def is_password(password: str, known: Mapping[str, Any]) -> bool:
    """Tell whether a password matches a stored record. This takes a third of a second, so call it in a thread. Raises
    ValueError for an invalid record.
    """
    n, r, p, salt, wanted = parse_record(known)
    return hmac.compare_digest(_scrypt(password, salt, n, r, p), wanted)


def record_digest(stored: str) -> str:
    """Return a value that identifies one `User.password_hash`. It is of no use for guessing, since it hides the salt."""
    return hashlib.sha256(stored.encode()).hexdigest()[:32]


def parse_record(known: Mapping[str, Any]) -> tuple[int, int, int, bytes, bytes]:
    """Return scrypt's n, r and p, the salt and the hash. Raises ValueError if the record is malformed or its parameters
    are out of range.
    """
    try:
        n, r, p = (int(known[key]) for key in "nrp")
        salt, wanted = bytes.fromhex(known["salt"]), bytes.fromhex(known["hash"])
    except (KeyError, TypeError, OverflowError) as error:
        raise ValueError("this is not the hash of a password") from error
    if not (1 < n <= _N_MAX and n.bit_count() == 1 and 0 < r <= _R_MAX and 0 < p <= _P_MAX):
        raise ValueError(f"scrypt with n = {n}, r = {r}, p = {p}")
    return n, r, p, salt, wanted


DUMMY_RECORD: Final = {"n": _N, "r": _R, "p": _P, "salt": "00" * 16, "hash": "00" * 32}
"""A dummy record that is checked for an unknown name, so that the response time does not reveal this."""


def _scrypt(password: str, salt: bytes, n: int, r: int, p: int) -> bytes:
    return hashlib.scrypt(encode_password(password), salt=salt, n=n, r=r, p=p, maxmem=_MEMORY_BYTES_MAX, dklen=32)

"""Creates and hashes the page's random secrets, such as tokens and session ids. `accounts.py` and `sessions.py` store
only these hashes.
"""

from __future__ import annotations

import hashlib
import hmac
import secrets
from typing import Final

_SECRET_BYTES: Final = 32


def new_secret(prefix: str = "") -> str:
    """Return 256 random bits as text that is safe in a URL or a header."""
    return prefix + secrets.token_urlsafe(_SECRET_BYTES)


def digest(secret: str) -> str:
    """Return the hash under which a random secret is stored."""
    return hashlib.sha256(secret.encode("utf-8", "surrogatepass")).hexdigest()


def same(one: str, other: str) -> bool:
    """Tell in constant time whether two strings are equal. They need not be ASCII."""
    return hmac.compare_digest(one.encode("utf-8", "surrogatepass"), other.encode("utf-8", "surrogatepass"))

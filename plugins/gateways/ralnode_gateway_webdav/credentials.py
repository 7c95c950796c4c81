"""Identifies the sender of a WebDAV request by HTTP Basic, as an access key or as a user.

Clients send the password with every request, and checking a user's password takes a third of a second. The results are
therefore remembered, and only new guesses count against the rate limit.
"""

from __future__ import annotations

import asyncio
import base64
import hmac
import secrets
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from ralnode.access.attempt_limit import ATTEMPTS_PER_MINUTE, AttemptLimit
from ralnode.access.smb_passwords import KEYS_OWNER
from ralnode.access.user_names import find_name
from ralnode.api import NodeApi, ProgramKey
from ralnode.api.access import User
from ralnode.util.bounded import drop_oldest
from ralnode_gateway_webdav.documents import DavError

_REMEMBERED_MAX: Final = 1024
"""The most results that are remembered, which is far more than a household has devices."""
_BLOCK_SECONDS: Final = 60 / ATTEMPTS_PER_MINUTE
_SMB_KEYS_SECONDS: Final = 1.0
"""The time for which the keys of the machines that serve SMB are cached."""


class Credentials:
    """The checker of Authorization headers. `clock` returns the time in seconds."""

    def __init__(self, node: NodeApi, clock: Callable[[], float]) -> None:
        self._node = node
        self._clock = clock
        self._attempts = AttemptLimit()
        self._hash_key = secrets.token_bytes(32)
        self._results: dict[bytes, asyncio.Task[bool]] = {}
        """Whether each attempt succeeded. The key is an HMAC of the address, name, password and stored hash."""
        self._blocked_until: dict[tuple[str, str], float] = {}
        """The time until which a name is refused from an address that exceeded the limit. The right password is
        refused too, because a remembered success would otherwise confirm guesses without limit.
        """
        self._smb_keys: frozenset[str] = frozenset()
        self._smb_keys_read_at = float("-inf")
        self._offered_to: dict[str, frozenset[str]] = {}
        """The value of `_smb_keys` when each user's password was last passed to the node, by user id."""

    async def identify(self, authorization: str, address: str) -> ProgramKey | User | None:
        """Return the key or user that a header proves, or None. Raises DavError after too many wrong passwords."""
        name, password = _parse_basic(authorization)
        if not password:
            return None
        key = self._node.program_keys().get(name)
        if key and hmac.compare_digest(password.encode(), key.secret.encode()):
            return key
        if not self._node.access.users():
            return None
        return await self._identify_user(find_name(self._node.access.users(), name[:128]), password, address)

    def explain_failure(self, authorization: str) -> str:
        """Say for the log why a header proves nobody. An unknown name is left out, because it may be a password."""
        name, password = _parse_basic(authorization)
        if not password:
            return "no password was sent"
        users = self._node.access.users()
        named = self._node.program_keys().get(name) or users.get(find_name(users, name[:128]))
        if named is None:
            return "no user or key has the name that was sent"
        return f"the password for {identity_of(named)} is wrong"

    async def _identify_user(self, name: str, password: str, address: str) -> User | None:
        user = self._node.access.users().get(name)
        attempt = hmac.digest(
            self._hash_key, ascii((address, name, password, user and user.password_hash)).encode(), "sha256"
        )
        result, now = self._results.get(attempt), self._clock()
        is_known_as_wrong = result is not None and result.done() and not result.result()
        if not is_known_as_wrong and now < self._blocked_until.get((address, name), now):
            raise _too_many_attempts()
        if result is None:  # a client that opens many connections at once makes only one attempt
            self._count_attempt(address, name, now)
            result = self._results[attempt] = asyncio.create_task(self._check_password(name, password, address))
            drop_oldest(self._results, _REMEMBERED_MAX)
        if not await asyncio.shield(result) or user is None:
            return None
        await self._offer_for_smb(user, password, now)
        return user

    async def _offer_for_smb(self, user: User, password: str, now: float) -> None:
        """Authenticate once more after SMB was enabled, since the node cannot seal a password that it is not given."""
        if now - self._smb_keys_read_at >= _SMB_KEYS_SECONDS:
            self._smb_keys_read_at = now
            self._smb_keys = frozenset((await self._node.pool_settings(KEYS_OWNER)).values())
        if self._smb_keys != self._offered_to.get(user.id, frozenset()):
            self._offered_to[user.id] = self._smb_keys
            await self._node.access.authenticate(user.name, password)

    def _count_attempt(self, address: str, name: str, now: float) -> None:
        """Count a new guess. If it passes the limit, block the name for this address and raise DavError."""
        if not self._attempts.take(address, now):
            self._blocked_until = {each: until for each, until in self._blocked_until.items() if until > now}
            if name in self._node.access.users():  # other names need no entry, so a client cannot fill the table
                self._blocked_until[address, name] = now + _BLOCK_SECONDS
            raise _too_many_attempts()

    async def _check_password(self, name: str, password: str, address: str) -> bool:
        user = await self._node.access.authenticate(name, password)
        if user is None or user.name != name:  # after a removal, the name may lead to a user with a similar one
            return False
        self._attempts.note_success(address)
        return True


def is_still_valid(node: NodeApi, client: ProgramKey | User) -> bool:
    """Tell whether a key or user that was identified earlier has kept its password and all its rights."""
    if isinstance(client, ProgramKey):
        return node.program_keys().get(client.name) == client
    return client.is_still_valid(node.access.users())


def identity_of(client: ProgramKey | User) -> str:
    """Return the words by which the log names a key or user."""
    return f"the key {client.name}" if isinstance(client, ProgramKey) else client.name


def _parse_basic(authorization: str) -> tuple[str, str]:
    """Return the name and password in a header. Both are empty unless it is valid HTTP Basic."""
    scheme, _, encoded = authorization.partition(" ")
    if scheme.lower() != "basic":
        return "", ""
    try:
        name, _, password = _decode(base64.b64decode(encoded, validate=True)).partition(":")
    except ValueError:
        return "", ""
    return name, password


def _too_many_attempts() -> DavError:
    return DavError(429, "too many wrong passwords came from this address; try again in a minute")


def _decode(raw: bytes) -> str:
    """Decode a name and password as UTF-8. Some clients send Windows-1252 or Latin-1 whatever the server asks for."""
    for encoding in ("utf-8", "cp1252"):
        with suppress(UnicodeDecodeError):
            return raw.decode(encoding)
    return raw.decode("latin-1")

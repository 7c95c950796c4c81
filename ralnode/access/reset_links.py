"""Makes and checks the links with which users choose a new password themselves.

A user has at most one link. Its row holds a keyed hash of the link's code, its expiry and the user's stored password.
So the link works on every machine, and ends with any new password and with `ralnode rotate`.
"""

from __future__ import annotations

import hmac
import secrets
from functools import partial
from typing import Final

from ralnode.access.sign_ins import RESET_LINKS_OWNER
from ralnode.api import Identity, NotFoundError
from ralnode.api.access import Right, User
from ralnode.files.tree.access import NamespaceAccess
from ralnode.namespace.model.pool_settings import read_settings, write_settings
from ralnode.namespace.model.users import users_in
from ralnode.namespace.query.queries import ReadTransaction

RESET_HOURS: Final = 24


async def add_link(namespace: NamespaceAccess, identity: Identity, user: User, now_ms: int) -> tuple[str, int]:
    """Replace a user's link. Return its code, and its expiry in Unix milliseconds."""
    code, expires_ms = secrets.token_urlsafe(24), now_ms + RESET_HOURS * 3_600_000
    value = f"{expires_ms} {_proof(identity, user, code, str(expires_ms))}"
    await namespace.change(partial(write_settings, owner=RESET_LINKS_OWNER, changes={user.id: value}))
    return code, expires_ms


def user_of_link(txn: ReadTransaction, identity: Identity, code: str, now_ms: int) -> User:
    """Return the user whose password a link may set. Raise NotFoundError if the link is unknown or has ended."""
    links = read_settings(txn, RESET_LINKS_OWNER)
    for user in users_in(txn.table).values():
        expiry, _, proof = links.get(user.id, "").partition(" ")
        is_genuine = hmac.compare_digest(proof.encode(), _proof(identity, user, code, expiry).encode())
        if is_genuine and expiry.isdecimal() and now_ms < int(expiry):
            return user
    raise NotFoundError(
        f"this link was used or replaced, or it is more than {RESET_HOURS} hours old. Ask for a new one"
    )


def _proof(identity: Identity, user: User, code: str, expiry: str) -> str:
    # A link that was sent to an ordinary user must not open the account after it has become an admin's.
    bound = (code, expiry, user.id, user.password_hash, user.grant.has(Right.ADMIN))
    return identity.derive("reset link", ascii(bound).encode()).hex()

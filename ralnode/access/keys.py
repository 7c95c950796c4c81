"""Manages the keys with which programs sign in to gateways such as S3 and WebDAV.

Each key is a hidden row with a name, a scope, a folder and a salt, so every node knows it. Its secret is derived from
the cluster's secret and is never stored. `ralnode rotate` therefore changes the secrets of all keys.
"""

from __future__ import annotations

import base64
import re
import secrets
from collections.abc import Mapping
from functools import partial
from typing import Final, cast

from ralnode.api import Identity, KeyScope, ProgramKey, UsageError
from ralnode.api.access import User
from ralnode.api.errors import concerning
from ralnode.engine.events import GivenKey
from ralnode.engine.pool_view import PoolView
from ralnode.files.tree.access import NamespaceAccess
from ralnode.namespace.model.access_keys import add_key, is_allowed, remove_key
from ralnode.namespace.model.rows import check_path

SCOPES: Final = ("read", "write")
_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
_SECRET_BYTES: Final = 20


class ProgramKeys:
    """Lists, adds and removes the pool's keys for programs."""

    def __init__(self, identity: Identity, engine: PoolView, namespace: NamespaceAccess) -> None:
        self._identity = identity
        self._engine = engine
        self._namespace = namespace
        self._given: Mapping[str, GivenKey] = {}
        self._users: Mapping[str, User] = {}
        self._derived: Mapping[str, ProgramKey] = {}
        """The valid keys of `_given` with their derived secrets. They are cached until the keys or the users change."""

    def all(self) -> Mapping[str, ProgramKey]:
        """Return the keys by name. Leave out those with an invalid name, an unknown scope, or more rights than their
        owner.
        """
        given, users = self._engine.content_set.keys, self._engine.content_set.users
        if given is not self._given or users is not self._users:
            self._given, self._users = given, users
            self._derived = {
                name: self._key(name, key)
                for name, key in given.items()
                if _NAME.fullmatch(name) and key.scope in SCOPES and is_allowed(key, users)
            }
        return self._derived

    def _key(self, name: str, given: GivenKey) -> ProgramKey:
        # A release that ignores the owner derives another secret, so it cannot accept a removed user's key.
        raw = self._identity.derive("key for programs", f"{name} {given.salt}{given.owner_id}".encode(), _SECRET_BYTES)
        owner = next((user.name for user in self._engine.content_set.users.values() if user.id == given.owner_id), "")
        secret = base64.b32encode(raw).decode().lower()
        return ProgramKey(name, secret, cast("KeyScope", given.scope), given.folder, owner)

    async def add(self, name: str, scope: KeyScope, folder: str, owner: User | None = None) -> ProgramKey:
        """Create a key for a folder, which need not exist yet. The key works on each node as soon as the row arrives
        there.

        Raise UsageError for an invalid name or folder, and RefusedError if the namespace does not accept the key.
        """
        if not _NAME.fullmatch(name):
            raise UsageError(
                f"{name[:80]!r} cannot be the name of a key for programs: it needs 1 to 64 letters, digits, dots, hyphens or underscores, "
                "a letter or digit first. Nothing was changed"
            )
        folder = await self._namespace.reader.resolve(folder.strip("/"))
        try:
            check_path(folder or name)
        except ValueError as error:
            with concerning("folder"):
                raise UsageError(f"{folder[:200]!r} cannot be a folder: {error}. Nothing was changed") from None
        given = GivenKey(scope, folder, secrets.token_hex(8), owner.id if owner else "")
        await self._namespace.change(partial(add_key, name=name, key=given))
        return self._key(name, given)

    async def remove(self, name: str) -> None:
        """Revoke a key. Raise NotFoundError if there is none of this name, and RefusedError if this node may not change
        the namespace now.
        """
        await self._namespace.remove(partial(remove_key, name=name))

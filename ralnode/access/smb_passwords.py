"""Keeps the users' sealed NT hashes (nt_hashes.py) for the machines that serve SMB, as settings of the pool.

Each serving machine has a row with its public key. A hash's row is named after that key, the user's id and the stored
password. So a hash that a cut-off machine makes from an old password can neither replace the current hash nor be
taken for it.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from ralnode.access import nt_hashes
from ralnode.access.passwords import record_digest
from ralnode.api import NodeApi, NodeId
from ralnode.api.access import User
from ralnode.engine.pool_view import PoolView
from ralnode.namespace.model.pool_settings import read_settings, write_settings
from ralnode.namespace.model.users import users_in
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.write.batch import WriteBatch

KEYS_OWNER: Final = "smb-keys"
_HASHES_OWNER: Final = "smb-hashes"


@dataclass(frozen=True, slots=True)
class SmbPasswords:
    """The stored keys and hashes at one moment."""

    public_keys: Mapping[str, str]
    """The key of each serving machine, by its node id in hexadecimal."""
    hashes: Mapping[str, str]

    @classmethod
    def read(cls, txn: ReadTransaction) -> SmbPasswords:
        return cls(read_settings(txn, KEYS_OWNER), read_settings(txn, _HASHES_OWNER))

    @classmethod
    async def fetch(cls, node: NodeApi) -> SmbPasswords:
        """Read the keys and hashes through `NodeApi`, for a plugin that has no transaction."""
        return cls(await node.pool_settings(KEYS_OWNER), await node.pool_settings(_HASHES_OWNER))

    def has_password(self, machine: NodeId, user: User) -> bool:
        """Tell whether a machine serves SMB and has the user's current password."""
        public_key = self.public_keys.get(machine.hex(), "")
        return bool(public_key and self.sealed_hash(public_key, user))

    def sealed_hash(self, public_key: str, user: User) -> str:
        """Return the hash of a user's current password, or "" if none is sealed to this key."""
        return self.hashes.get(_row_name(public_key, user), "")

    def keys_without_hash(self, user: User, machines: Iterable[NodeId]) -> list[str]:
        """Return the usable keys of those `machines` that serve SMB and lack the user's current password."""
        keys = filter(None, (self.public_keys.get(each.hex()) for each in machines))
        return [key for key in keys if not self.sealed_hash(key, user) and nt_hashes.is_public_key(key)]


def trusted_machines(engine: PoolView) -> dict[NodeId, str]:
    """Return the names, by id, of the machines that may get hashes. A forgotten machine gets none."""
    return {each.id: each.name for each in engine.nodes()}


def write_public_key(batch: WriteBatch, machine: NodeId, public_key: str | None) -> None:
    """Register a machine's key, or withdraw it with None. The hashes for its former key are deleted."""
    write_settings(batch, KEYS_OWNER, {machine.hex(): public_key})
    delete_stale_hashes(batch)


def write_hashes(batch: WriteBatch, user: User, password: str, machines: Iterable[NodeId]) -> None:
    """Seal a user's password for those `machines` that lack it. `user` must have the record of this password."""
    keys = SmbPasswords.read(ReadTransaction(batch.table)).keys_without_hash(user, machines)
    digest = record_digest(user.password_hash)
    write_settings(
        batch, _HASHES_OWNER, {_row_name(key, user): nt_hashes.seal(key, password, user.id, digest) for key in keys}
    )
    delete_stale_hashes(batch)


def write_sealed_hashes(batch: WriteBatch, public_key: str, sealed: Mapping[tuple[str, str], str]) -> list[str]:
    """Store hashes that are sealed to a key, and given by the user's id and the password's digest.

    Return the names of their users. A hash is dropped if its user or its password has gone meanwhile.
    """
    rows, names = {}, []
    for user in users_in(batch.table).values():
        if sealed_hash := sealed.get((user.id, record_digest(user.password_hash))):
            rows[_row_name(public_key, user)] = sealed_hash
            names.append(user.name)
    write_settings(batch, _HASHES_OWNER, rows)
    return sorted(names)


def delete_stale_hashes(batch: WriteBatch) -> None:
    """Delete the hashes of former passwords, removed users and withdrawn keys."""
    stored = SmbPasswords.read(ReadTransaction(batch.table))
    current = {_row_name(key, user) for user in users_in(batch.table).values() for key in stored.public_keys.values()}
    write_settings(batch, _HASHES_OWNER, dict.fromkeys(stored.hashes.keys() - current))


def _row_name(public_key: str, user: User) -> str:
    return hashlib.sha256(f"{public_key} {user.id} {record_digest(user.password_hash)}".encode()).hexdigest()

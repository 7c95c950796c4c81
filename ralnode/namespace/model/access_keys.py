"""Stores the access keys with which programs use the gateways.

Each key is a hidden row, so keys and their removal replicate to all nodes as files do. The rows contain no secrets.
`NamespaceStore` passes the current keys to the engine whenever they change.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import islice
from typing import TYPE_CHECKING, Final

from ralnode.api import Facts, NotFoundError, RefusedError
from ralnode.api.access import FULL_CONTROL, Grant, User
from ralnode.api.errors import concerning
from ralnode.engine.events import GivenKey
from ralnode.namespace.model.encodings import KEYS
from ralnode.namespace.model.rows import Content, Kind, decode_facts, encode_facts
from ralnode.namespace.model.table import Table
from ralnode.namespace.model.users import owner_allows, users_in
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.util.folders import joined

if TYPE_CHECKING:
    from ralnode.namespace.write.batch import WriteBatch

KEYS_MAX: Final = 256
USER_KEYS_MAX: Final = 16
"""The most keys of a user who is not an admin, so that one user cannot take them all."""


def keys_in(table: Table) -> dict[str, GivenKey]:
    """Return the first `KEYS_MAX` keys by name, skipping rows that lack a field."""
    found: dict[str, GivenKey] = {}
    for name, row in islice(sorted(ReadTransaction(table).files_in(KEYS).items()), KEYS_MAX):
        meta = decode_facts(row.facts).meta
        if meta.keys() >= {"scope", "folder", "salt"}:
            found[name] = GivenKey(meta["scope"], meta["folder"], meta["salt"], meta.get("owner_id", ""))
    return found


def add_key(batch: WriteBatch, name: str, key: GivenKey) -> None:
    """Store a new key. Raises RefusedError if it exceeds its owner's rights, its name is taken, or there are too many."""
    users = users_in(batch.table)
    if not is_allowed(key, users):
        with concerning("folder"):
            raise RefusedError(f"you may not {key.scope} this folder, so neither may your key. Nothing was changed")
    delete_disallowed_keys(batch)
    there = keys_in(batch.table)
    owned_count = sum(each.owner_id == key.owner_id for each in there.values())
    if owned_count >= USER_KEYS_MAX and not owner_allows(users, key.owner_id, FULL_CONTROL):
        raise RefusedError(f"you have {USER_KEYS_MAX} keys already; remove one first. Nothing was changed")
    if name in there:
        raise RefusedError(f"there is a key {name!r} already. Nothing was changed. To replace it, remove it first")
    if len(there) >= KEYS_MAX:
        raise RefusedError(f"there are {KEYS_MAX} keys already; remove one first. Nothing was changed")
    batch.put(joined(KEYS, name), Content(Kind.FOLDER), encode_facts(Facts(meta=key._asdict())))


def is_allowed(key: GivenKey, users: Mapping[str, User]) -> bool:
    """Tell whether a key has no owner, or an owner who may do all that the key does."""
    grant = Grant(read=(key.folder,)) if key.scope == "read" else Grant(write=(key.folder,))
    return owner_allows(users, key.owner_id, grant)


def delete_disallowed_keys(batch: WriteBatch) -> int:
    """Delete the keys whose owner is gone or has lost the right, and return their number."""
    users = users_in(batch.table)
    names = [name for name, key in keys_in(batch.table).items() if not is_allowed(key, users)]
    for name in names:
        batch.delete(joined(KEYS, name))
    return len(names)


def remove_key(batch: WriteBatch, name: str) -> None:
    """Remove a key. Raises NotFoundError if no key has this name."""
    if name not in keys_in(batch.table):
        raise NotFoundError(f"there is no key {name[:80]!r}; see: ralnode key list")
    batch.delete(joined(KEYS, name))

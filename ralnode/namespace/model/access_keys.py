"""Stores the access keys with which programs use the gateways.

Each key is a hidden row, so keys and their removal replicate to all nodes as files do. The rows contain no secrets.
`NamespaceStore` passes the current keys to the engine whenever they change.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from ralnode.api import Facts, NotFoundError, RefusedError
from ralnode.engine.events import GivenKey
from ralnode.namespace.model.encodings import KEYS
from ralnode.namespace.model.rows import Content, Kind, decode_facts, encode_facts, joined
from ralnode.namespace.model.table import Table
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.write.batch import WriteBatch

KEYS_MAX: Final = 256


def keys_in(table: Table) -> dict[str, GivenKey]:
    """Return the first `KEYS_MAX` keys by name, skipping rows that lack a field."""
    found: dict[str, GivenKey] = {}
    for name, row in islice(sorted(ReadTransaction(table).files_in(KEYS).items()), KEYS_MAX):
        meta = decode_facts(row.facts).meta
        if meta.keys() >= set(GivenKey._fields):
            found[name] = GivenKey(**{field: meta[field] for field in GivenKey._fields})
    return found


def add_key(batch: WriteBatch, name: str, key: GivenKey) -> None:
    """Store a new key. Raises RefusedError if the name is taken or the pool has `KEYS_MAX` keys."""
    there = keys_in(batch.table)
    if name in there:
        raise RefusedError(f"there is a key {name!r} already. Nothing was changed. To replace it, remove it first")
    if len(there) >= KEYS_MAX:
        raise RefusedError(f"there are {KEYS_MAX} keys already; remove one first. Nothing was changed")
    batch.put(joined(KEYS, name), Content(Kind.FOLDER), encode_facts(Facts(meta=key._asdict())))


def remove_key(batch: WriteBatch, name: str) -> None:
    """Remove a key. Raises NotFoundError if no key has this name."""
    if name not in keys_in(batch.table):
        raise NotFoundError(f"there is no key {name[:80]!r}; see: ralnode key list")
    batch.delete(joined(KEYS, name))

"""Stores the names of the users' shares as settings of the pool. smb/share_names.py chooses them.

Each folder that is or was shared has one row. A row outlasts its share, so that its name never passes to another folder.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Mapping
from typing import Final

from ralnode.namespace.model.encodings import USERS
from ralnode.namespace.model.moved_rights import rows_in_force
from ralnode.namespace.model.pool_settings import read_settings, write_settings
from ralnode.namespace.model.rows import decode_facts
from ralnode.namespace.model.shares import shares_in
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.write.batch import WriteBatch
from ralnode_smb.messages import PoolNames
from ralnode_smb.share import comparable

OWNER: Final = "smb-names"
_FOLDER_CHARS_MAX: Final = 400
"""The length at which a row's value cuts off its folder. The row's key is a hash of the whole path."""


def read_pool_names(txn: ReadTransaction, servers: Collection[str]) -> PoolNames:
    """Return the pool's names. `servers` has the ids, in hexadecimal, of the machines that serve SMB to the users."""
    granted_ms: dict[str, int] = {}
    for row in rows_in_force(txn.table, USERS).values():
        folder = decode_facts(row.facts).meta.get("folder")
        if folder is not None:
            granted_ms[folder] = min(row.born, granted_ms.get(folder, row.born))
    granted_by_key = {_key(folder): folder for folder in granted_ms}
    by_folder = {}
    seen_names = set()
    # Machines that were apart can have given one name to two folders. A folder that is still granted keeps it.
    rows = sorted(read_settings(txn, OWNER).items(), key=lambda row: (row[0] not in granted_by_key, row[0]))
    for key, value in rows:
        name, _, folder = value.partition("/")
        if comparable(name) not in seen_names:
            seen_names.add(comparable(name))
            by_folder[granted_by_key.get(key, folder)] = name
    reserved = {share.name for share in shares_in(txn.table).values() if share.node in servers}
    return PoolNames(by_folder, granted_ms, tuple(sorted(reserved)))


def write_pool_names(batch: WriteBatch, names_by_folder: Mapping[str, str]) -> None:
    """Record names. A name that another folder had is taken from it, as after the rename of a folder above the share."""
    new_names = set(map(comparable, names_by_folder.values()))
    stored = read_settings(ReadTransaction(batch.table), OWNER)
    changes: dict[str, str | None] = {}
    for key, value in stored.items():
        if comparable(value.partition("/")[0]) in new_names:
            changes[key] = None
    for folder, name in names_by_folder.items():
        changes[_key(folder)] = f"{name}/{folder[:_FOLDER_CHARS_MAX]}"
    write_settings(batch, OWNER, {key: value for key, value in changes.items() if stored.get(key) != value})


def _key(folder: str) -> str:
    return hashlib.sha256(folder.encode(errors="replace")).hexdigest()[:32]

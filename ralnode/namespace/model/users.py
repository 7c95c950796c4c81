"""Stores the pool's users as hidden rows. `NamespaceStore` passes them to the engine whenever they change.

A user has one row for the account, one for the password, and one for each right. In the namespace, a write outlives a
concurrent deletion. With a single row, a user who changed their password on a machine that was cut off would therefore
undo their own removal. The rows of accounts and rights are never rewritten, so their removal is final.

An admin's rows for folders stay, and count again when the row of the right `admin` ends. So they follow a rename, and a
revocation on another machine still ends them.
"""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from ralnode.api import NotFoundError, RefusedError, UsageError
from ralnode.api.access import FULL_CONTROL, Grant, Right, User
from ralnode.dag import cid
from ralnode.namespace.model.encodings import USERS
from ralnode.namespace.model.moved_rights import delete_row, put_row, rows_in_force
from ralnode.namespace.model.rows import decode_facts
from ralnode.namespace.model.table import Table
from ralnode.text.times import parse_time
from ralnode.util.folders import joined

if TYPE_CHECKING:
    from ralnode.namespace.write.batch import WriteBatch

USERS_MAX: Final = 64
"""The most users that a pool may have. They are always read together."""

_Fields = Mapping[str, str]


def user_grant(read: tuple[str, ...], write: tuple[str, ...], *, is_admin: bool) -> Grant:
    """Return the grant of a user with these folders, or that of an admin."""
    if is_admin:
        return FULL_CONTROL
    return Grant(tuple(sorted(set(read) - set(write))), tuple(sorted(set(write))), frozenset({Right.SHARE}))


def make_user(
    user_id: str, name: str, password_hash: str, read: tuple[str, ...], write: tuple[str, ...], *, is_admin: bool
) -> User:
    """Return a user with these folders. An admin only keeps them for later."""
    member = user_grant(read, write, is_admin=False)
    if is_admin:
        return User(user_id, name, FULL_CONTROL, password_hash, kept=Grant(member.read, member.write))
    return User(user_id, name, member, password_hash)


def own_folders(user: User) -> Grant:
    """Return the grant that lists a user's folders, which for an admin are the kept ones."""
    return user.kept if user.grant.has(Right.ADMIN) else user.grant


def users_in(table: Table) -> dict[str, User]:
    """Return the users by name. Rows that lack a field or belong to no account are skipped."""
    rows = _rows(table)
    folders: defaultdict[tuple[str, str], tuple[str, ...]] = defaultdict(tuple)
    for fields in rows.values():
        if fields.keys() >= {"user", "right", "folder"}:
            folders[fields["user"], fields["right"]] += (fields["folder"],)
    users = {}
    for name, fields in sorted(rows.items()):
        if user_id := fields.get("account"):
            read, write, admin = (folders[user_id, right] for right in ("read", "write", "admin"))
            password_hash = rows.get(f"{user_id}.password", {}).get("hash", "")
            users[name] = make_user(user_id, name, password_hash, read, write, is_admin=bool(admin))
    return users


def owner_allows(users: Mapping[str, User], owner_id: str, grant: Grant) -> bool:
    """Tell whether a key or link with this grant is valid: it has no owner, or its owner still has these rights."""
    return not owner_id or any(user.id == owner_id and user.grant.covers(grant) for user in users.values())


def check_room(users: Mapping[str, User]) -> None:
    """Raise RefusedError if the pool has `USERS_MAX` users."""
    if len(users) >= USERS_MAX:
        raise RefusedError(f"there are {USERS_MAX} users already; remove one first. Nothing was changed")


def write_user(batch: WriteBatch, user: User) -> None:
    """Store a new or changed user. Only the rows that differ are written."""
    wanted: dict[str, _Fields] = {
        user.name: {"account": user.id},
        f"{user.id}.password": {"user": user.id, "hash": user.password_hash},
    }
    own = own_folders(user)
    rights = {"admin": ("",) if user.grant.has(Right.ADMIN) else (), "read": own.read, "write": own.write}
    for right, folders in rights.items():
        for folder in folders:
            wanted[right_row_name(user.id, right, folder)] = {"user": user.id, "right": right, "folder": folder}
    _replace_rows(batch, user, wanted)


def right_row_name(user_id: str, right: str, folder: str) -> str:
    """Return the name of the row that holds one right of a user."""
    return f"{user_id}.{right}.{hashlib.sha256(folder.encode()).hexdigest()[:16]}"


def delete_user(batch: WriteBatch, user: User) -> None:
    """Delete a user's account, password and rights."""
    _replace_rows(batch, user, {})


def _replace_rows(batch: WriteBatch, user: User, wanted: Mapping[str, _Fields]) -> None:
    stored = _rows(batch.table)
    for name, fields in sorted(stored.items()):
        if name not in wanted and user.id in (fields.get("account"), fields.get("user")):
            delete_row(batch, joined(USERS, name))
    for name, fields in wanted.items():
        if stored.get(name) != fields:
            put_row(batch, joined(USERS, name), fields)


def _rows(table: Table) -> dict[str, _Fields]:
    return {name: decode_facts(row.facts).meta for name, row in rows_in_force(table, USERS).items()}


def check_unambiguous(folder: str) -> None:
    """Raise UsageError if a path in this folder could also be read as `PATH@TIME` or as an IPFS address. Either could
    lead out of the folder.
    """
    if is_ambiguous_folder(folder):
        raise UsageError(f"{folder!r} looks like PATH@TIME or an IPFS address. Nothing was changed. Rename it first")


def is_ambiguous_folder(folder: str) -> bool:
    after_at_sign = folder.rpartition("@")[2] if "@" in folder else ""
    is_ambiguous = after_at_sign[:1].isdigit() or cid.from_address(folder + "/") != folder
    with suppress(NotFoundError):
        parse_time(after_at_sign, 0)
        is_ambiguous |= bool(after_at_sign)
    return is_ambiguous

"""Adds, changes, removes and authenticates the pool's users. namespace/model/users.py stores them.

A key or link that a user has made is valid only while the user's grant covers it, which every machine checks on each
use. A change of rights also deletes the keys and links that the grant no longer covers, so that restoring the right
does not revive them.
"""

from __future__ import annotations

import asyncio
import json
import logging
import secrets
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, NamedTuple

from ralnode.access import passwords, sign_ins, smb_passwords
from ralnode.access.user_names import NAME_CHARS_MAX, find_name, is_user_name, names_like, normalize_name
from ralnode.api import NotFoundError, RalnodeError, RefusedError, Tree, UsageError
from ralnode.api.access import Grant, Right, User
from ralnode.api.errors import concerning
from ralnode.api.paths import check_path
from ralnode.engine.cluster import features
from ralnode.engine.pool_view import PoolView
from ralnode.files.tree.access import NamespaceAccess, check_not_hidden
from ralnode.namespace.model import users as rows
from ralnode.namespace.model.access_keys import delete_disallowed_keys
from ralnode.namespace.model.rows import folders_above
from ralnode.namespace.model.shared_links import delete_disallowed_links
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.write.batch import WriteBatch

FOLDERS_MAX: Final = 32
"""The most folders that one user may have. Every request is compared with each of them."""
_SEAL_SECONDS: Final = 5.0
"""The longest time for which a sign-in waits to store an NT hash. A stalled disk must not keep people out."""
_LOG: Final = logging.getLogger("ralnode.users")
_ROLE_NAMES: Final = ("admin", "viewer")
"""The names with which people sign in when they use one of the page's two shared passwords."""


@dataclass(frozen=True, slots=True)
class RightsChange:
    """The rights to give to a user and to take away. Folders are as they were typed, and "/" is the whole pool."""

    read: tuple[str, ...] = ()
    write: tuple[str, ...] = ()
    revoke: tuple[str, ...] = ()
    is_admin: bool | None = None


class Ended(NamedTuple):
    """The number of keys and links that ended with a change of rights."""

    key_count: int
    link_count: int


class Users:
    """The pool's users. A change is in force on this node when its call returns, and on each other node as soon as the
    rows arrive there.
    """

    def __init__(
        self,
        engine: PoolView,
        namespace: NamespaceAccess,
        tree: Tree,
        require_feature: Callable[[str, str], Awaitable[None]],
    ) -> None:
        self._engine = engine
        self._namespace = namespace
        self._tree = tree
        self._require_feature = require_feature
        self._hashing = asyncio.Lock()
        """Held during each password hash, because every one takes 16 MiB and a core."""

    def all(self) -> Mapping[str, User]:
        """Return the users by name."""
        return self._engine.content_set.users

    def named(self, name: str) -> User:
        """Return the user with this name. Raise NotFoundError if there is none."""
        return _require_user(self.all(), name)

    def have_ever_existed(self) -> bool:
        """Tell whether the pool has or had a user. The answer holds even while this node's namespace is incomplete."""
        return features.USERS in self._engine.active_features or bool(self.all())

    async def authenticate(self, name: str, password: str) -> User | None:
        """Return the user with this name and password, or None. An unknown name takes as long as a known one.

        A right password is also sealed for the machines that serve SMB and lack it.
        """
        async with self._hashing:
            user = self.all().get(find_name(self.all(), name))
            try:
                record = json.loads(user.password_hash) if user else passwords.DUMMY_RECORD
                is_right = await asyncio.to_thread(passwords.is_password, password, record)
            except ValueError, RecursionError:  # the stored hash is missing or malformed
                return None
        if not is_right or user is None:
            return None
        await self._seal_for_smb(user, password)
        return user if user.is_still_valid(self.all()) else None

    async def _seal_for_smb(self, user: User, password: str) -> None:
        """Store the NT hashes that a user lacks. After a failure, the next sign-in tries again."""
        machines = smb_passwords.trusted_machines(self._engine)
        try:
            async with asyncio.timeout(_SEAL_SECONDS):
                stored = await self._namespace.read(smb_passwords.SmbPasswords.read)
                if stored.keys_without_hash(user, machines):
                    await self._namespace.change(
                        lambda batch: smb_passwords.write_hashes(batch, user, password, machines)
                    )
        except (RalnodeError, TimeoutError) as error:
            _LOG.warning("the password of %s may not work for SMB yet: %s", user.name, str(error) or "timed out")

    async def add(self, name: str, password: str, change: RightsChange) -> User:
        """Create a user, and any missing folder that the user may write to.

        Raise UsageError for a bad name, password or folder, and RefusedError if the name is taken or a machine's
        release has no users.
        """
        name = _checked_name(name)
        _check_new_name(self.all(), name)
        change = await self._resolved(change, Grant())
        user = _changed_user(User(secrets.token_hex(8), name, Grant()), change)
        if not user.grant.folders:
            raise UsageError("a user needs a folder to read or write, or must be an admin. Nothing was changed")
        user = replace(user, password_hash=await self._hash(password))
        await self._require_feature(features.USERS, "adding a user")
        await self._make_folders(change.write)
        machines = smb_passwords.trusted_machines(self._engine)

        def work(batch: WriteBatch) -> None:
            _check_new_name(rows.users_in(batch.table), name)
            rows.write_user(batch, user)
            smb_passwords.write_hashes(batch, user, password, machines)

        await self._namespace.change(work)
        return user

    async def change(
        self,
        name: str,
        password: str | None,
        change: RightsChange,
        precondition: Callable[[ReadTransaction], object] | None = None,
        *,
        keeps_an_admin: bool = False,
    ) -> tuple[User, Ended]:
        """Change a user's rights, and the password unless it is None. Raise NotFoundError and UsageError.

        `precondition` runs within the change, and refuses it by raising an error. With `keeps_an_admin`, the demotion
        of the last admin raises RefusedError.
        """

        def changed(users: Mapping[str, User]) -> User:
            old = _require_user(users, name)
            if keeps_an_admin and change.is_admin is False:
                _check_is_not_last_admin(users, old)
            return _changed_user(old, change)

        change = await self._resolved(change, rows.own_folders(self.named(name)))
        changed(self.all())  # refuse a bad change before any folder is made
        password_hash = None if password is None else await self._hash(password)
        await self._make_folders(change.write)
        machines = smb_passwords.trusted_machines(self._engine)

        def work(batch: WriteBatch) -> tuple[User, Ended]:
            if precondition is not None:
                precondition(ReadTransaction(batch.table))
            # A machine that was cut off may have made keys with a right that was already revoked. They must not revive.
            _delete_disallowed(batch)
            users = rows.users_in(batch.table)
            old = _require_user(users, name)
            user = replace(changed(users), password_hash=password_hash or old.password_hash)
            rows.write_user(batch, user)
            _end_revoked_sign_ins(batch, old)
            if password is not None:
                smb_passwords.write_hashes(batch, user, password, machines)
            return user, _delete_disallowed(batch)

        return await self._namespace.remove(work)  # `remove` works on a full disk too

    async def remove(self, name: str, *, keeps_an_admin: bool = False) -> tuple[User, Ended]:
        """Remove a user with their keys and links, but none of their files.

        Raise NotFoundError for an unknown name, and with `keeps_an_admin` RefusedError for the last admin.
        """

        def work(batch: WriteBatch) -> tuple[User, Ended]:
            users = rows.users_in(batch.table)
            user = _require_user(users, name)
            if keeps_an_admin:
                _check_is_not_last_admin(users, user)
            return user, _delete_user(batch, user)

        return await self._namespace.remove(work)

    async def restore(
        self, name: str, password_hash: str, grant: Grant, *, overwrite: bool, kept: Grant | None = None
    ) -> bool:
        """Create a user from a backup, and tell whether the pool now has that user. Raise as `add` does.

        A user of this name with another password or other rights stays, or is removed first with `overwrite`. The
        restored user has a new id, and so inherits no key, link or sign-in. The folders need not exist. `kept` has those
        that an admin has again as a member.
        """
        user = User(secrets.token_hex(8), _checked_name(name), grant, password_hash, kept or Grant())
        _check_restorable(user)
        await self._require_feature(features.USERS, "restoring a user")

        def work(batch: WriteBatch) -> bool:
            others = rows.users_in(batch.table)
            if present := others.pop(user.name, None):
                is_equal = replace(present, id=user.id) == user
                if is_equal or not overwrite:
                    return is_equal
            rows.check_room(others)
            if present:
                _delete_user(batch, present)
            rows.write_user(batch, user)
            return True

        return await self._namespace.change(work)

    async def _hash(self, password: str) -> str:
        passwords.check_new_password(password)
        async with self._hashing:
            return json.dumps(await asyncio.to_thread(passwords.password_hash, password))

    async def _resolved(self, change: RightsChange, present: Grant) -> RightsChange:
        """Return a change of the `present` folders in their stored spelling.

        Raise UsageError if a folder cannot be granted. Each lookup costs time, so the folders are counted first.
        """
        _check_folder_count(len({*change.read, *change.write}))
        _check_folder_count(len(set(change.revoke)), present)
        with concerning("read"):
            read = [await self._grantable_folder(each) for each in dict.fromkeys(change.read)]
        with concerning("write"):
            write = [await self._grantable_folder(each) for each in dict.fromkeys(change.write)]
        revoke = [await self._resolve_folder(each) for each in dict.fromkeys(change.revoke)]
        if twice := set(read) & set(write) | set(revoke) & {*read, *write}:
            raise UsageError(f"{min(twice) or '/'} is given two different rights. Nothing was changed")
        with concerning("read"):
            for folder in read:
                is_to_be_made = any(folder in folders_above(each) for each in write)
                if not (is_to_be_made or await self._tree.is_folder(folder)):
                    raise UsageError(f"there is no folder {folder!r} to read. Nothing was changed. Create it first")
        return RightsChange(tuple(read), tuple(write), tuple(revoke), change.is_admin)

    async def _grantable_folder(self, typed: str) -> str:
        folder = await self._resolve_folder(typed)
        if not folder:
            return folder
        rows.check_unambiguous(folder)
        for path in (*folders_above(folder), folder):
            entry = await self._namespace.read(partial(ReadTransaction.stat, path=path))
            if entry is not None and not entry.is_folder:
                raise UsageError(f"{path} is a file, and rights are given on folders. Nothing was changed")
        return folder

    async def _resolve_folder(self, typed: str) -> str:
        if typed == "/":
            return ""
        folder = await self._namespace.reader.resolve(typed.strip("/"))
        try:
            check_path(folder)
        except ValueError as error:
            raise UsageError(f"{typed[:200]!r} cannot be a folder: {error}. Nothing was changed") from None
        check_not_hidden(folder)
        return folder

    async def _make_folders(self, folders: tuple[str, ...]) -> None:
        for folder in folders:
            if not await self._tree.is_folder(folder):
                await self._tree.make_folder(folder)


def _require_user(users: Mapping[str, User], typed: str) -> User:
    """Return the user with this name, ignoring case. Raise NotFoundError if there is none.

    Only a sign-in accepts other spellings. Here they would let a repeated `user remove` strike a second user.
    """
    if user := users.get(normalize_name(typed)):
        return user
    alike = " or ".join(map(repr, names_like(users, typed)))
    hint = f"did you mean {alike}?" if alike else "see: ralnode user list"
    raise NotFoundError(f"there is no user {typed[:80]!r}; {hint}")


@concerning("name")
def _check_new_name(users: Mapping[str, User], name: str) -> None:
    """Raise RefusedError if a user has this name in any spelling, or if the pool has no room for another user."""
    if taken := names_like(users, name):
        raise RefusedError(f"there is a user {taken[0]!r} already. Nothing was changed. See: ralnode user set --help")
    rows.check_room(users)


@concerning("admin")
def _check_is_not_last_admin(users: Mapping[str, User], user: User) -> None:
    if [each.id for each in users.values() if each.grant.has(Right.ADMIN)] == [user.id]:
        raise RefusedError(f"{user.name} is the last admin. Nothing was changed. Make another user an admin first")


def _check_folder_count(count: int, present: Grant | None = None) -> None:
    """Raise UsageError for too many folders. Machines that were apart can have given a user more, and those may stay."""
    present_count = len(present.read) + len(present.write) if present else 0
    if count > max(FOLDERS_MAX, present_count):
        raise UsageError(f"a user can have at most {FOLDERS_MAX} folders. Nothing was changed")


@concerning("name")
def _checked_name(typed: str) -> str:
    name = normalize_name(typed)
    if not is_user_name(name):
        raise UsageError(
            f"{typed[:80]!r} cannot be a user's name: it needs 1 to {NAME_CHARS_MAX} letters, digits, hyphens or "
            "underscores, with a letter or digit first. Nothing was changed"
        )
    if name in _ROLE_NAMES:
        raise UsageError(f"{name} is the name of a shared password of the page; choose another. Nothing was changed")
    return name


def _check_restorable(user: User) -> None:
    """Raise UsageError or RefusedError for a password record or a folder that no user can have."""
    own = rows.own_folders(user)
    _check_folder_count(len(own.read) + len(own.write))
    try:
        passwords.parse_record(json.loads(user.password_hash))
        for folder in filter(None, (*own.read, *own.write)):
            check_path(folder)
            check_not_hidden(folder)
            rows.check_unambiguous(folder)
    except (ValueError, RecursionError) as error:
        raise UsageError(f"the saved password or a folder is invalid: {error}. Nothing was changed") from None


def _changed_user(user: User, change: RightsChange) -> User:
    """Return a user after a change of rights. Raise UsageError if a part of the change would have no effect."""
    was_admin, old = user.grant.has(Right.ADMIN), rows.own_folders(user)
    is_admin = was_admin if change.is_admin is None else change.is_admin
    if is_admin and (change.read or change.write):
        raise UsageError("an admin may read and write everything, so has no folders to gain. Nothing was changed")
    revoked = {old.respell(each) for each in change.revoke}
    if unknown := revoked - {*old.read, *old.write}:
        raise UsageError(f"{min(unknown) or '/'} is not one of the folders of {user.name}. Nothing was changed")
    ending = {*change.read, *change.write, *revoked}
    if was_admin:  # a peer without this check lets a kept folder follow a rename to any name
        ending |= set(filter(rows.is_ambiguous_folder, filter(None, (*old.read, *old.write))))
    read = (*set(old.read) - ending, *change.read)
    write = (*set(old.write) - ending, *change.write)
    new = rows.make_user(user.id, user.name, user.password_hash, read, write, is_admin=is_admin)
    if writable := [each for each in change.read if new.grant.may_write_in(each)]:
        raise UsageError(
            f"{writable[0]} cannot be read-only, because {user.name} may write to a folder above it. Nothing was changed"
        )
    _check_folder_count(len({*read, *write}), old)
    return new


def _delete_user(batch: WriteBatch, user: User) -> Ended:
    rows.delete_user(batch, user)
    _end_revoked_sign_ins(batch, user)
    smb_passwords.delete_stale_hashes(batch)
    return _delete_disallowed(batch)


def _end_revoked_sign_ins(batch: WriteBatch, old: User) -> None:
    """End the sign-ins and the reset link of a user who was removed, has a new password, or has lost a right."""
    users = rows.users_in(batch.table)
    if not old.is_still_valid(users):
        sign_ins.end_sign_ins(batch, old.id)
        # A stored link may not list the admins who could have made it (reset_links.py).
        sign_ins.end_reset_links(batch, "" if old.grant.has(Right.ADMIN) else old.id)


def _delete_disallowed(batch: WriteBatch) -> Ended:
    return Ended(delete_disallowed_keys(batch), delete_disallowed_links(batch))

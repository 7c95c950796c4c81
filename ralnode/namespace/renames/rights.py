"""Decides what a move means for access, and lets rights follow a renamed folder. access/move_notes.py reports it.

Users' rights follow a folder that stays in its parent, if the new name has neither rights nor another folder's history.
Nobody then gains anything: inherited rights are the same, and the new name opens no other files. Keys and shares follow
too if an admin asks for the rename, since their devices have saved the path. After any other move, every right stays
with its path. The entrances have checked that the renamer may write in the parent.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import TYPE_CHECKING, Literal, NamedTuple
from unicodedata import normalize

from ralnode.api import UsageError
from ralnode.api.access import Grant, Right
from ralnode.namespace.model import spelling
from ralnode.namespace.model.access_keys import delete_disallowed_keys, is_allowed, keys_in
from ralnode.namespace.model.encodings import KEYS, USERS
from ralnode.namespace.model.moved_rights import move_row, rows_in_force
from ralnode.namespace.model.rows import Kind, check_path, decode_facts, split
from ralnode.namespace.model.shared_links import delete_disallowed_links
from ralnode.namespace.model.shares import shares_in, write_share
from ralnode.namespace.model.table import Table
from ralnode.namespace.model.users import check_unambiguous, right_row_name, users_in
from ralnode.namespace.query.published import may_exist
from ralnode.namespace.renames.records import Followers as Followers
from ralnode.namespace.renames.records import moves_in, present_paths
from ralnode.util.folders import is_within, moved_path

if TYPE_CHECKING:
    from ralnode.namespace.write.batch import WriteBatch


class Grantee(NamedTuple):
    """A user, key or share, with what it may do."""

    kind: Literal["user", "key", "share"]
    name: str
    grant: Grant

    def folders_within(self, path: str) -> list[str]:
        return [each for each in (*self.grant.read, *self.grant.write) if is_within(each, path)]


class Level(IntEnum):
    """The access that a grant gives to one path."""

    NONE = 0
    READ = 1
    WRITE = 2


class AccessChange(NamedTuple):
    """A grantee's gain or loss. `path` is the moved path or a folder in it, as it was called before the move."""

    grantee: Grantee
    path: str
    before: Level
    after: Level


@dataclass(frozen=True, slots=True)
class MoveEffect:
    """The effect of one move on access."""

    old: str
    new: str
    takes_history: bool = False
    """Whether a folder's move gets a record: it changes nobody's access, or takes the rights along."""
    takes_rights: bool = False
    """Whether the folder has rights, and they follow this rename."""
    takes_keys: bool = False
    """Whether keys and shares follow together with the users' rights."""
    followers: Sequence[Grantee] = ()
    obstacle: str = ""
    """The reason why the rights on a folder do not follow it, or "" if they do or there are none."""
    changes: Sequence[AccessChange] = ()
    """With `takes_rights`, these are the losses of the keys and shares that do not follow."""

    @property
    def history_readers(self) -> list[Grantee]:
        """Those who lose the files, but can still read their versions at the old path."""
        if self.takes_history:
            return []
        return [each.grantee for each in self.changes if each.after is Level.NONE]


def grantees_in(table: Table, machines: Mapping[str, str] | None = None) -> list[Grantee]:
    """List the users except admins, the valid keys and the shares.

    `machines` has the members' names by id in hex. Without it, the shares of former members count too.
    """
    users = users_in(table)
    found = [Grantee("user", name, user.grant) for name, user in users.items() if not user.grant.has(Right.ADMIN)]
    for name, key in keys_in(table).items():
        if is_allowed(key, users):
            grant = Grant(read=(key.folder,)) if key.scope == "read" else Grant(write=(key.folder,))
            found.append(Grantee("key", name, grant))
    for share in sorted(shares_in(table).values()):
        if machines is None or share.node in machines:
            name = share.name if machines is None else f"{share.name} on {machines[share.node]}"
            found.append(Grantee("share", name, Grant(write=(share.folder,))))
    return found


def is_folder_at(table: Table, path: str) -> bool:
    """Tell whether an existing path is a folder, which may have been imported by its CID."""
    return table.kind_at(path) in (None, Kind.FOLDER, Kind.DAG)


def effect_of(
    table: Table, grantees: Sequence[Grantee], old: str, new: str, followers: Followers = Followers.USERS
) -> MoveEffect:
    """Return the effect of a move that is yet to be made. Both paths are in their stored spelling."""
    # An admin's earlier folders count again if the admin becomes a member.
    kept_grants = [user.kept for user in users_in(table).values()]
    grants = [each.grant for each in grantees] + kept_grants
    attached = [each for each in grantees if each.folders_within(old)]
    has_rights = any(is_within(folder, old) for folder in _folders_of(grants))
    obstacle = ""
    if is_folder_at(table, old) and has_rights:
        takes_keys = followers is Followers.EVERYBODY
        following = [each for each in attached if takes_keys or each.kind == "user"]
        moving_grants = [each.grant for each in following] + kept_grants
        obstacle = _obstacle(table, grants, moving_grants, old, new) if followers else "they were to be left"
        if not obstacle:
            left = _changes(table, [each for each in attached if each not in following], old, new)
            return MoveEffect(
                old,
                new,
                takes_history=True,
                takes_rights=True,
                takes_keys=takes_keys,
                followers=following,
                changes=left,
            )
    is_neutral = not any(any(_differences(grant, old, new)) for grant in grants)
    changes = _changes(table, grantees, old, new)
    return MoveEffect(old, new, takes_history=is_neutral, obstacle=obstacle if attached else "", changes=changes)


def _folders_of(grants: Sequence[Grant]) -> list[str]:
    return [folder for grant in grants for folder in (*grant.read, *grant.write)]


def _obstacle(table: Table, grants: Sequence[Grant], moving_grants: Sequence[Grant], old: str, new: str) -> str:
    if split(old)[0] != split(new)[0]:
        return "it moves to another folder"
    granted = {folder for folder in _folders_of(grants) if is_within(folder, old)}
    moving = {old, *granted.intersection(_folders_of(moving_grants))}  # a key that stays opens nothing at the new name
    # A lookup of the past also finds a name in another Unicode form.
    for name in {new, spelling.resolve(table, new, with_trash=True)} - {old}:
        if any(_has_foreign_history(table, moved_path(folder, old, name), folder) for folder in moving):
            return f"the name {new} has a history of its own"
    for folder in _folders_of(grants):
        if folder in granted:
            try:
                check_unambiguous(check_path(moved_path(folder, old, new)))
            except UsageError, ValueError:
                return f"{new} is too long for a right, or looks like PATH@TIME or an IPFS address"
        elif is_within(normalize("NFC", folder), normalize("NFC", new)):
            return f"the name {new} has rights of its own"
    return ""


def _has_foreign_history(table: Table, path: str, own: str) -> bool:
    """Tell whether a right on a path would open a row that is not part of the history of the folder `own`.

    A folder that is renamed back finds only its own rows under its former name.
    """
    moves = moves_in(table)
    if any(not is_within(present, own) for present in present_paths(table, moves, path)):
        return True
    earlier_rows = (present for name in moves.earlier_names(path) for present in present_paths(table, moves, name))
    return any(is_within(present, path) for present in earlier_rows)


def _changes(table: Table, grantees: Sequence[Grantee], old: str, new: str) -> list[AccessChange]:
    """List what some grantees gain or lose of the present files."""
    return [
        AccessChange(grantee, path, before, after)
        for grantee in grantees
        for path, before, after in _differences(grantee.grant, old, new)
        if may_exist(table, path)
    ]


def _differences(grant: Grant, old: str, new: str) -> Iterator[tuple[str, Level, Level]]:
    """Compare the access to the moved path, and to each granted folder below its old or new name, also if that folder
    holds only trash. Yield each old path whose level changes, with both levels.
    """
    tails = {""}
    for top in (old, new):
        tails.update(folder.removeprefix(top) for folder in _folders_of([grant]) if is_within(folder, top))
    for tail in sorted(tails):
        before, after = _level(grant, old + tail), _level(grant, new + tail)
        if before != after:
            yield old + tail, before, after


def _level(grant: Grant, path: str) -> Level:
    if grant.may_write_in(path):
        return Level.WRITE
    return Level.READ if grant.may_read(path) else Level.NONE


def move_rights(batch: WriteBatch, old: str, new: str, *, with_keys: bool = True) -> None:
    """Move the users' rights at and below a folder, and `with_keys` the keys and shares, for a move that `takes_rights`."""
    delete_disallowed_keys(batch)  # a moved right must not revive a key or link that has ended
    delete_disallowed_links(batch)
    for parent in (USERS, KEYS) if with_keys else (USERS,):
        for name, row in rows_in_force(batch.table, parent).items():
            fields = decode_facts(row.facts).meta
            if is_within(fields.get("folder", ""), old):
                folder = new + fields["folder"][len(old) :]
                is_right = fields.keys() >= {"user", "right"}
                new_name = right_row_name(fields["user"], fields["right"], folder) if is_right else name
                move_row(batch, row, new_name, folder)
    for row_path, share in shares_in(batch.table).items():
        if with_keys and is_within(share.folder, old):
            write_share(batch, row_path, share._replace(folder=new + share.folder[len(old) :]))
    if not with_keys:
        batch.touched.notes += _describe_staying(batch.table, old, new)


def _describe_staying(table: Table, old: str, new: str) -> Iterator[str]:
    """Yield a line for the event log on each key and share that has stayed while the users' rights followed."""
    users = users_in(table)
    staying = [(f"key {name}", key.folder, is_allowed(key, users)) for name, key in keys_in(table).items()]
    staying += [(f"SMB share {share.name}", share.folder, True) for share in shares_in(table).values()]
    for name, folder, is_valid in staying:
        if not is_within(folder, old):
            continue
        present = moved_path(folder, old, new)
        if is_valid:
            yield f"the {name} stays with the folder {folder}, although that is now {present}"
        else:
            yield f"the {name} has stopped working, because its folder {folder} is now {present}. Make a new key"

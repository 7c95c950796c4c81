"""Decides what a move means for access, and lets rights follow a renamed folder. move_notes.py reports it.

Users' rights, keys and shares follow an admin's rename of a folder if it stays in its parent, and the new name has
neither history nor rights. Nobody then gains or loses anything: inherited rights are the same, and the new name opens
no other files. After any other move, every right stays with its path.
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
from ralnode.namespace.model.rows import Kind, check_path, decode_facts, folders_above, split
from ralnode.namespace.model.shared_links import delete_disallowed_links
from ralnode.namespace.model.shares import shares_in, write_share
from ralnode.namespace.model.table import Table
from ralnode.namespace.model.users import check_unambiguous, right_row_name, users_in
from ralnode.namespace.query import by_path
from ralnode.util.folders import is_within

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
    takes_rights: bool = False
    """Whether rights follow this rename. It may be true although nobody has a right on the folder."""
    followers: Sequence[Grantee] = ()
    obstacle: str = ""
    """The reason why the rights on a folder do not follow it, or "" if they do or there are none."""
    changes: Sequence[AccessChange] = ()

    @property
    def history_readers(self) -> list[Grantee]:
        """Those who lose the files, but can still read their versions at the old path."""
        return [each.grantee for each in self.changes if each.after is Level.NONE]


def grantees_in(table: Table, machines: Mapping[str, str]) -> list[Grantee]:
    """List the users except admins, the valid keys and the shares. `machines` has the members' names by id in hex."""
    users = users_in(table)
    found = [Grantee("user", name, user.grant) for name, user in users.items() if not user.grant.has(Right.ADMIN)]
    for name, key in keys_in(table).items():
        if is_allowed(key, users):
            grant = Grant(read=(key.folder,)) if key.scope == "read" else Grant(write=(key.folder,))
            found.append(Grantee("key", name, grant))
    for share in sorted(shares_in(table).values()):
        if share.node in machines:
            name = f"{share.name} on {machines[share.node]}"
            found.append(Grantee("share", name, Grant(write=(share.folder,))))
    return found


def effect_of(table: Table, grantees: Sequence[Grantee], old: str, new: str, *, is_by_admin: bool) -> MoveEffect:
    """Return the effect of a move that is yet to be made. Both paths are in their stored spelling."""
    is_folder = table.kind_at(old) in (None, Kind.FOLDER, Kind.DAG)
    attached = [each for each in grantees if each.folders_within(old)]
    obstacle = ""
    if is_folder:
        obstacle = _obstacle(table, grantees, old, new) if is_by_admin else "only an admin can move rights"
        if not obstacle:
            return MoveEffect(old, new, takes_rights=True, followers=attached)
    changes = [change for each in grantees for change in _changes(table, each, old, new)]
    return MoveEffect(old, new, obstacle=obstacle if attached else "", changes=changes)


def _obstacle(table: Table, grantees: Sequence[Grantee], old: str, new: str) -> str:
    if split(old)[0] != split(new)[0]:
        return "it moves to another folder"
    # A lookup of the past also finds a name in another Unicode form.
    for path in {new, spelling.resolve(table, new, with_trash=True)} - {old}:
        if by_path.has_history(table, path):
            return f"the name {new} has a history of its own"
    grants = [each.grant for each in grantees] + [user.kept for user in users_in(table).values()]
    for folder in (folder for grant in grants for folder in (*grant.read, *grant.write)):
        if is_within(folder, old):
            try:
                check_unambiguous(check_path(new + folder[len(old) :]))
            except UsageError, ValueError:
                return f"{new} is too long for a right, or looks like PATH@TIME or an IPFS address"
        elif is_within(normalize("NFC", folder), normalize("NFC", new)):
            return f"the name {new} has rights of its own"
    return ""


def _changes(table: Table, grantee: Grantee, old: str, new: str) -> Iterator[AccessChange]:
    """Compare a grantee's access to the moved path, and to each granted folder below its old or new name."""
    tails = {folder[len(top) :] for top in (old, new) for folder in grantee.folders_within(top)}
    for tail in sorted({"", *tails}):
        path = old + tail
        before, after = _level(grantee.grant, path), _level(grantee.grant, new + tail)
        if before != after and (table.exists(path) or Kind.DAG in map(table.kind_at, folders_above(path))):
            yield AccessChange(grantee, path, before, after)


def _level(grant: Grant, path: str) -> Level:
    if grant.may_write_in(path):
        return Level.WRITE
    return Level.READ if grant.may_read(path) else Level.NONE


def move_rights(batch: WriteBatch, old: str, new: str) -> None:
    """Move the rights, keys and shares at and below a folder, for a move that `takes_rights`."""
    delete_disallowed_keys(batch)  # a moved right must not revive a key or link that has ended
    delete_disallowed_links(batch)
    for parent in (USERS, KEYS):
        for name, row in rows_in_force(batch.table, parent).items():
            fields = decode_facts(row.facts).meta
            if is_within(fields.get("folder", ""), old):
                folder = new + fields["folder"][len(old) :]
                is_right = fields.keys() >= {"user", "right"}
                new_name = right_row_name(fields["user"], fields["right"], folder) if is_right else name
                move_row(batch, row, new_name, folder)
    for row_path, share in shares_in(batch.table).items():
        if is_within(share.folder, old):
            write_share(batch, row_path, share._replace(folder=new + share.folder[len(old) :]))
    delete_disallowed_links(batch)

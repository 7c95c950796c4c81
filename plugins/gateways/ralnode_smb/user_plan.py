"""Works out the accounts and shares that the pool's users get, from the node's list of users. This module is pure.

Root does not trust that list, because any member of the pool can write it. A user or folder that Samba could misread is
left out with a note, so it cannot keep the others from being served.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice, product
from typing import Final

from ralnode.access import nt_hashes
from ralnode.access.user_names import SPELLINGS, find_name, fold_name, is_user_name, names_like
from ralnode.api import PeerError
from ralnode.api.paths import check_path
from ralnode_smb.messages import PoolNames, SmbAccount
from ralnode_smb.share import OWNER, comparable, covers
from ralnode_smb.share_names import find_conflict, find_unrecorded, name_shares

SIGN_IN: Final = "a new sign-in on the page, or `sudo ralnode user set NAME --password`"
"""The remedy for a user whose password no machine has."""
# These bound root's work. They exceed a pool's own limits, because machines that were apart can each have reached those.
_USERS_MAX: Final = 256
_RIGHTS_MAX: Final = 4096
_INTERPRETED: Final = re.compile(r'%[A-Za-z$]|["\\]\Z')
"""Samba replaces variables such as %U, drops a value's last quote, and continues a line that ends in a backslash."""
_COMBINATIONS_MAX: Final = 256
"""The most combinations of letters for one name. It covers every name with up to five letters i."""
_LETTER: Final = re.compile("|".join([*SPELLINGS, "."]))
"""Matches one letter of a folded name, or several that have other spellings as a group."""


@dataclass(frozen=True, slots=True)
class Login:
    """A user whom Samba lets in."""

    name: str
    account: str
    """The name of the system account. It comes from the user's id, so a new user of an old name inherits nothing."""
    read: tuple[str, ...]
    """The folders that the user may read, including those of `write`."""
    write: tuple[str, ...]
    password_digest: str
    nt_hash: str = field(repr=False)
    spellings: tuple[str, ...] = ()
    """The ways to type the name, which Samba maps to the account."""

    def keeps_all_of(self, earlier: Login, shared: Collection[str]) -> bool:
        """Tell whether sessions that began with the `earlier` password and rights may go on.

        If no right is missing, one may have moved with its folder. Then only the folders that are still `shared` count,
        because the clients of a share that has gone are disconnected from that share anyway.
        """

        def keeps(old: Sequence[str], new: Sequence[str]) -> bool:
            folders = old if len(new) < len(old) else [each for each in shared if covers(old, each)]
            return all(covers(new, folder) for folder in folders)

        has_same_password = (self.password_digest, self.nt_hash) == (earlier.password_digest, earlier.nt_hash)
        return has_same_password and keeps(earlier.read, self.read) and keeps(earlier.write, self.write)


@dataclass(frozen=True, slots=True)
class SambaPlan:
    """The state that Samba should have. The default lets nobody in."""

    logins: tuple[Login, ...] = ()
    folders: Mapping[str, str] = field(default_factory=dict)
    """The folder of each share, by the share's name."""
    notes: tuple[str, ...] = ()
    holders: Mapping[str, str] = field(default_factory=dict)
    """The ids of the users to whom each folder is granted, as one text."""
    conflict: str = ""
    """The way in which these shares differ from the pool's, or "" if they do not; see share_names.py."""
    unrecorded: Mapping[str, str] = field(default_factory=dict)
    """The names that the pool should record, by folder."""

    def readers(self, folder: str) -> list[Login]:
        return [login for login in self.logins if covers(login.read, folder)]

    def writers(self, folder: str) -> list[Login]:
        return [login for login in self.logins if covers(login.write, folder)]


def make_plan(
    users: Sequence[SmbAccount],
    private_key: str,
    *,
    other_users: Mapping[str, str],
    other_shares: Collection[str],
    earlier_folders: Mapping[str, str],
    earlier_holders: Mapping[str, str],
    pool_names: PoolNames,
    is_only_server: bool,
) -> SambaPlan:
    """Return a plan that leaves Samba's other users and shares alone. Raise PeerError if the list is too long.

    `other_users` maps the name of each of those users to the shell command that frees the name.
    """
    right_count = sum(len(user.read) + len(user.write) for user in users)
    if len(users) > _USERS_MAX or right_count > _RIGHTS_MAX:
        raise PeerError("the node lists more users or rights than a pool can have")
    logins, user_notes = _plan_logins(users, private_key, other_users)
    if not all(user.sealed_hash for user in users):
        user_notes += _describe_remedy(private_key, is_only_server=is_only_server)
    folders, folder_notes = _shareable_folders(users)
    holders = {folder: _holders_of(folder, users) for folder in folders}

    taken_names = {comparable(name) for name in other_shares}
    if "homes" in taken_names:  # Samba then has a share in the name of each of its users
        taken_names.update(comparable(name) for name in other_users)
    # A share keeps its name when a folder above it is renamed.
    new_paths = _renamed_above(earlier_holders, holders)
    earlier_shares = {name: new_paths.get(folder, folder) for name, folder in earlier_folders.items()}
    shares = name_shares(folders, taken_names, earlier_shares, pool_names)
    conflict = find_conflict(shares, taken_names, pool_names, is_only_server=is_only_server)
    own_names = () if is_only_server else taken_names
    unrecorded = {} if conflict else find_unrecorded(shares, earlier_shares, pool_names, own_names=own_names)
    return SambaPlan(tuple(logins), shares, (*user_notes, *folder_notes), holders, conflict, unrecorded)


def _describe_remedy(private_key: str, *, is_only_server: bool) -> list[str]:
    """Say how this machine gets the passwords that it lacks. The fingerprint comes from root's key, not from the pool."""
    if is_only_server:
        return [f"Each user without a password here needs {SIGN_IN}."]
    fingerprint = nt_hashes.fingerprint_of(nt_hashes.public_key_of(private_key))
    command = f"  sudo ralnode smb send-passwords {fingerprint}"  # on a line of its own, which no terminal wraps
    return ["To send the passwords here, run this on a machine that has them:", command]


def _plan_logins(
    users: Sequence[SmbAccount], private_key: str, other_users: Mapping[str, str]
) -> tuple[list[Login], list[str]]:
    """Return the logins of the users who can use SMB, and a note on each user who cannot."""
    logins: list[Login] = []
    notes = []
    names = [user.name for user in users if is_user_name(user.name)]
    freeing_commands = {comparable(name): command for name, command in other_users.items()}
    for user in users:
        try:
            login = _login(user, private_key, freeing_commands, logins)
            spellings = [each for each in spellings_of(user.name, names) if comparable(each) not in freeing_commands]
            logins.append(replace(login, spellings=tuple(spellings)))
        except ValueError as error:
            notes.append(f"The user {user.name[:40]!r} cannot use SMB: {error}.")
    return logins, notes


def _shareable_folders(users: Sequence[SmbAccount]) -> tuple[list[str], list[str]]:
    """Return the granted folders that Samba can share, in order, and a note on each folder that it cannot."""
    granted: set[str] = set()
    for user in users:
        granted.update(user.read, user.write)
    folders = []
    notes = []
    for folder in sorted(granted):
        try:
            folders.append(_check_folder(folder))
        except ValueError as error:
            notes.append(f"The folder {folder[:200]!r} has no share of its own: {error}.")
    return folders, notes


def _holders_of(folder: str, users: Sequence[SmbAccount]) -> str:
    """Return the sorted ids of the users to whom exactly this folder is granted, as one text."""
    ids = [user.id for user in users if folder in user.read or folder in user.write]
    return " ".join(sorted(ids))


def _renamed_above(before: Mapping[str, str], holders: Mapping[str, str]) -> dict[str, str]:
    """Map each folder that has gone to a new one with the same holders, whose path differs in one of its parents."""

    def patterns(folder: str) -> list[str]:
        parts = folder.split("/")
        return ["/".join([*parts[:at], "", *parts[at + 1 :]]) for at in range(len(parts) - 1)]

    new = {(each, holders[folder]): folder for folder in holders if folder not in before for each in patterns(folder)}
    gone = {(each, before[folder]): folder for folder in before if folder not in holders for each in patterns(folder)}
    return {folder: new[key] for key, folder in gone.items() if key in new}


def _login(user: SmbAccount, private_key: str, freeing_commands: Mapping[str, str], earlier: Sequence[Login]) -> Login:
    """Return a user's login. Raise ValueError with the reason why there is none."""
    name, account = comparable(user.name), f"{OWNER}-{user.id}"
    if not re.fullmatch("[0-9a-f]{16}", user.id) or not is_user_name(user.name) or name.startswith(OWNER):
        raise ValueError("that name or its id is not allowed")
    if any(name == comparable(each.name) or account == each.account for each in earlier):
        raise ValueError("Samba cannot tell this user from another")
    if name in freeing_commands:
        raise ValueError(
            "Samba has an account of that name, which keeps its own password and shares. To free the name, run "
            f"`{freeing_commands[name]}`"
        )
    if not user.sealed_hash:
        raise ValueError("this machine lacks their password")
    nt_hash = nt_hashes.unseal(private_key, user.sealed_hash, user.id, user.password_digest).hex().upper()
    return Login(user.name, account, (*user.read, *user.write), user.write, user.password_digest, nt_hash)


def _check_folder(folder: str) -> str:
    """Return a folder if Samba's configuration, which has no escapes, can name it. Raise ValueError."""
    if not folder:
        return folder
    check_path(folder)  # this also refuses line breaks and other control characters
    if found := _INTERPRETED.search(folder):
        raise ValueError(f"Samba would misread its {found[0]}. Rename the folder")
    if "  " in folder or folder.endswith(" "):
        raise ValueError("Samba would drop some of its spaces. Rename the folder")
    if ".snapshots" in folder.split("/") or "@GMT-" in folder:
        raise ValueError("Samba would take it for an earlier version. Rename the folder")
    return folder


def spellings_of(name: str, all_names: Collection[str]) -> list[str]:
    """Return ways to type a stored name. Each of them signs in this user on the page too, and no other.

    Samba cannot fold names as ralnode does. It ignores case only by an old table, which lacks the Turkish and Romanian
    capitals, among others.
    """
    choices = [(unit, *SPELLINGS.get(unit, ())) for unit in _LETTER.findall(fold_name(name))]
    # The choices are reversed so that the first letter, which may be a capital, varies first.
    combinations = islice(product(*reversed(choices)), _COMBINATIONS_MAX)
    words = [name, *("".join(reversed(each)) for each in combinations)]
    cased = []
    for word in words:
        cased += [word, word.capitalize(), word.title(), word.upper()]
    composed = [unicodedata.normalize("NFC", each) for each in cased]
    decomposed = [unicodedata.normalize("NFD", each) for each in (name, name.title())]
    alike = names_like(all_names, name)
    return [each for each in dict.fromkeys(composed + decomposed) if find_name(alike, each) == name]

"""Names the shares of the pool's users, so that a name means the same folder on every machine. This module is pure.

Network drives remember names. So a machine never changes the name of a share that it has, and never gives a former name
to another folder. A new share takes the name that the pool has recorded for its folder. If there is none, every machine
derives the same name, unless it has a share of its own with that name. The first to derive it records it.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import count
from typing import Final

from ralnode.api import UsageError
from ralnode_smb.messages import PoolNames
from ralnode_smb.share import OWNER, check_name, comparable, default_name

_RENAME: Final = (
    "run `sudo ralnode smb disable && sudo ralnode smb enable` there, which changes its shares' names; "
    "then run the `smb send-passwords` that it prints"
)


def name_shares(
    folders: Sequence[str], taken: Collection[str], earlier_folders: Mapping[str, str], pool: PoolNames
) -> dict[str, str]:
    """Return the folder of each share, by the share's name.

    `taken` has the comparable names of Samba's other shares, and `earlier_folders` this machine's present and former shares.
    """
    earlier_names = {folder: name for name, folder in earlier_folders.items()}
    own_owners = {comparable(name): folder for name, folder in earlier_folders.items()}
    pool_owners = {comparable(name): folder for folder, name in pool.by_folder.items()}
    reserved = set(map(comparable, pool.reserved))
    unavailable = set(taken)

    def may_have(folder: str, name: str) -> bool:
        key = comparable(name)
        if not _is_free(name, unavailable):
            return False
        owner = own_owners.get(key, pool_owners.get(key))
        return key not in reserved if owner is None else owner == folder

    def priority(folder: str) -> tuple[bool, int, int]:
        """Rank older folders first, so that it does not matter how many new ones a machine sees at once."""
        return folder not in earlier_names, pool.granted_ms.get(folder, 0), folder.count("/")

    named = {}
    for folder in sorted(folders, key=priority):
        known_names = filter(None, (earlier_names.get(folder), pool.by_folder.get(folder)))
        choices = (each for group in (known_names, _new_names(folder)) for each in group)
        name = next(each for each in choices if may_have(folder, each))
        unavailable.add(comparable(name))
        named[name] = folder
    return dict(sorted(named.items()))


def _new_names(folder: str) -> Iterator[str]:
    """Yield names for a folder's share without end, the best first."""
    short = default_name(folder)
    yield short
    yield default_name(folder.replace("/", "-") if "/" in folder else f"pool-{short}")
    unique = f"folder-{hashlib.sha256(folder.encode()).hexdigest()[:8]}"
    yield unique
    for number in count():
        yield f"{unique}-{number}"


def find_conflict(shares: Mapping[str, str], taken: Collection[str], pool: PoolNames, *, is_only_server: bool) -> str:
    """Say why clients of the pool's drive must not reach these shares, with the remedy, or return "".

    A name that leads to another folder is always a conflict. A share that merely has another name is none if no other
    machine serves SMB, because this machine's names then become the pool's.
    """
    pool_owners = {comparable(name): folder for folder, name in pool.by_folder.items()}
    granted = set(shares.values())
    for name, folder in shares.items():
        other = pool_owners.get(comparable(name), folder)
        was_renamed = other not in granted and folder not in pool.by_folder and _differ_in_one_parent(other, folder)
        if other != folder and not was_renamed:
            return f"its share {name!r} is {_describe(folder)}, but the pool's is {_describe(other)}; {_RENAME}"
    for name, folder in shares.items():
        wanted = pool.by_folder.get(folder, name)
        if is_only_server or comparable(wanted) == comparable(name):
            continue
        if comparable(wanted) in taken:
            return f"it has a share {wanted[:80]!r} of its own; remove that share, and then {_RENAME}"
        return f"its share {name!r} is called {wanted[:80]!r} in the pool; {_RENAME}"
    return ""


def find_unrecorded(
    shares: Mapping[str, str], earlier_folders: Mapping[str, str], pool: PoolNames, *, own_names: Collection[str]
) -> dict[str, str]:
    """Return the names that the pool should record for a machine without a conflict, by folder.

    Former names are among them, so that no other machine gives one to a new folder. A share that has avoided one of
    `own_names`, which only this machine has, is left out: the other machines derive another name for it.
    """
    recorded = set(map(comparable, (*pool.by_folder.values(), *shares)))
    former = {
        folder: name
        for name, folder in earlier_folders.items()
        if comparable(name) not in recorded and folder not in pool.by_folder
    }
    present = {
        folder: name
        for name, folder in shares.items()
        if comparable(pool.by_folder.get(folder, "")) != comparable(name)
        and comparable(default_name(folder)) not in own_names
    }
    return former | present


def _differ_in_one_parent(folder: str, other: str) -> bool:
    """Tell whether the rename of one folder above `folder` can have made it `other`."""
    parts, other_parts = folder.split("/"), other.split("/")
    if len(parts) != len(other_parts) or parts[-1] != other_parts[-1]:
        return False
    return sum(part != other_part for part, other_part in zip(parts, other_parts, strict=True)) == 1


def _describe(folder: str) -> str:
    return f"the folder {folder[:100]!r}" if folder else "the whole pool"


def _is_free(name: str, taken: Collection[str]) -> bool:
    try:
        return comparable(check_name(name)) not in taken and not comparable(name).startswith(OWNER)
    except UsageError:
        return False

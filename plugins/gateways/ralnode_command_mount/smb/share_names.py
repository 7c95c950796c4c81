"""Names the shares of the pool's users. This module is pure."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Mapping, Sequence

from ralnode.api import UsageError
from ralnode_command_mount.smb.share import OWNER, check_name, comparable, default_name


def name_shares(folders: Sequence[str], taken: set[str], earlier_folders: Mapping[str, str]) -> dict[str, str]:
    """Give each folder a free name. Network drives remember names, so an earlier name never passes to another folder."""
    earlier_names = {folder: name for name, folder in earlier_folders.items()}
    owners = {comparable(name): folder for name, folder in earlier_folders.items()}
    named = {}
    for folder in sorted(folders, key=lambda each: (each not in earlier_names, each.count("/"))):
        short = default_name(folder)
        long = default_name(folder.replace("/", "-") if "/" in folder else f"pool-{short}")
        unique = f"folder-{hashlib.sha256(folder.encode()).hexdigest()[:8]}"
        numbered = (f"{unique}-{number}" for number in range(len(taken) + len(owners)))
        choices = (earlier_names.get(folder, short), short, long, unique)
        free = (each for group in (choices, numbered) for each in group if _is_free(each, taken))
        name = next(each for each in free if owners.get(comparable(each), folder) == folder)
        taken.add(comparable(name))
        named[name] = folder
    return dict(sorted(named.items()))


def _is_free(name: str, taken: Collection[str]) -> bool:
    try:
        return comparable(check_name(name)) not in taken and not comparable(name).startswith(OWNER)
    except UsageError:
        return False

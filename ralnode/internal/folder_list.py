"""This module reads and writes `watched.json`, the list of watched folders in the data folder, and checks that two
watched folders do not overlap. `FolderRegistry` is its main user.
"""

from __future__ import annotations

import json
import os
import shlex
from collections.abc import Iterable
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any, Final

from ralnode.api import ConfigError, LocalError, RefusedError, UsageError
from ralnode.api.filenames import escape_typed, unescape_path
from ralnode.api.files import atomic_write
from ralnode.api.paths import check_path
from ralnode.namespace.model.rows import is_within
from ralnode_watch.model import WatchedFolder

FILE: Final = "watched.json"
_PRIVACY_FIELDS: Final = ("includes_private_keys", "includes_other_users")
"""These are saved beside the folders, because release 0.2.0 refuses a folder with a field that it does not know."""


def read_folders(data_dir: Path) -> list[WatchedFolder] | None:
    """Return the saved folders, or None if there is no list yet. An unreadable list raises ConfigError or LocalError,
    because a node that ignored it would seem healthy.
    """
    try:
        document = json.loads((data_dir / FILE).read_bytes())
        return [_decode(each | document.get("privacy", {}).get(each["id"], {})) for each in document["folders"]]
    except FileNotFoundError:
        return None
    except OSError as error:
        raise LocalError(f"cannot read {data_dir / FILE}: {error.strerror}. Nothing was changed") from error
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        raise ConfigError(
            f"cannot read the list of watched folders, {data_dir / FILE}: {error}. Correct it, or delete it and repeat "
            "`ralnode watch add` for each folder. Stored files do not depend on it"
        ) from error


def _decode(table: dict[str, Any]) -> WatchedFolder:
    folder = WatchedFolder(**table)
    texts = [folder.id, table["path"], folder.to, *folder.excludes]
    if not (isinstance(table["excludes"], list) and all(isinstance(each, str) for each in texts)):
        raise ValueError("a value has the wrong type")
    if not table["path"].startswith("/"):
        raise ValueError("a path is not absolute")
    return replace(folder, path=Path(folder.path), excludes=tuple(folder.excludes))


def write_folders(data_dir: Path, folders: Iterable[WatchedFolder]) -> None:
    """Replace the list durably. Raises LocalError."""
    tables = [asdict(each) for each in folders]
    privacy = {each["id"]: {name: each.pop(name) for name in _PRIVACY_FIELDS} for each in tables}
    text = json.dumps({"folders": tables, "privacy": privacy}, default=str, indent=1)
    try:
        atomic_write(data_dir / FILE, text.encode())
    except OSError as error:
        raise LocalError(f"cannot write {data_dir / FILE}: {error.strerror}. The list is unchanged") from error


def parse_target(text: str) -> str:
    """Return the folder of the pool that a user means; `/` is the top. Raises UsageError."""
    try:
        return "" if text == "/" else check_path(escape_typed(text.strip("/")))
    except ValueError as error:
        raise UsageError(f"{text[:200]!r} cannot be a folder in the pool: {error}. Name another with --to") from None


def real_path(path: Path) -> Path:
    """Resolve the links in a path as far as possible. Blocking."""
    return Path(os.path.realpath(path))


def check_apart(folder: WatchedFolder, others: Iterable[WatchedFolder]) -> None:
    """Raise RefusedError if a folder overlaps another, on the disk or in the pool. Blocking."""
    for other in others:
        mine, theirs = real_path(folder.path), real_path(other.path)
        move = shlex.join(["ralnode", "watch", "move", str(other.path), str(folder.path)])
        if mine.is_relative_to(theirs):
            raise RefusedError(f"{folder.path} is part of {other.path}, which is already watched")
        if theirs.is_relative_to(mine):
            raise RefusedError(
                f"{folder.path} contains the watched folder {other.path}. First run: "
                f"ralnode watch remove {shlex.quote(str(other.path))}"
            )
        if _fills(other, folder.to) or _fills(folder, other.to):
            raise RefusedError(
                f"{folder.path} and {other.path} would both go to /{max(folder.to, other.to)} in the pool. Choose "
                f"another place with `ralnode watch add FOLDER --to PATH`. If the folder has moved: {move}"
            )


def _fills(folder: WatchedFolder, pool_path: str) -> bool:
    """Tell whether a watched folder's target is this pool path, or the folder has a local entry that maps to it."""
    below = unescape_path(pool_path.removeprefix(folder.to).lstrip("/"))
    return is_within(pool_path, folder.to) and (not below or os.path.lexists(folder.local(below)))

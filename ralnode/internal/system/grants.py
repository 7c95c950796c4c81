"""This module reads and writes grants, which list the folders that root allows the reader to open for a service. They
are kept in `/etc/ralnode/UNIT.grants`, which `sudo ralnode watch add` writes and the service cannot.
"""

from __future__ import annotations

import json
import os
import stat
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from pathlib import Path

from ralnode.api import ConfigError
from ralnode.api.files import atomic_write


@dataclass(frozen=True, slots=True)
class ReaderGrant:
    """Root's permission to read one folder: as which user, and which of its entries."""

    user: str
    """The name of the folder's owner, for messages."""
    uid: int
    gid: int
    groups: list[int]
    includes_private_keys: bool = False
    includes_other_users: bool = False
    overrides_permissions: bool = False
    """Whether other users' files are read even where the folder's owner may not read them."""
    mounts: list[str] | None = None
    """The mount points below the folder that may be entered, relative to it. None allows all."""


def read_grants(file: Path, *, must_be_roots: bool = False) -> dict[Path, ReaderGrant]:
    """Read the grants of one unit; a missing file has none. This blocks on the disk. Raises ConfigError if the file is
    damaged, or if `must_be_roots` is set and a user other than root may write it.
    """
    try:
        with file.open("rb") as opened:
            status = os.fstat(opened.fileno())
            if must_be_roots and (status.st_uid or status.st_mode & (stat.S_IWGRP | stat.S_IWOTH)):
                raise ValueError("others than root may write it")
            return {Path(folder): ReaderGrant(**table) for folder, table in json.load(opened).items()}
    except FileNotFoundError:
        return {}
    except (OSError, ValueError, TypeError, AttributeError) as error:
        raise ConfigError(f"cannot use {file}: {error}. Delete it, and repeat `sudo ralnode watch add`") from error


def write_grants(file: Path, grants: Mapping[Path, ReaderGrant]) -> None:
    """Replace the grants of one unit. Raises OSError."""
    if grants:
        table = {str(folder): asdict(grant) for folder, grant in grants.items()}
        atomic_write(file, json.dumps(table, indent=1).encode(), 0o644)
    else:
        file.unlink(missing_ok=True)

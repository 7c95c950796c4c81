"""Checks or creates a restic repository from inside the nightly unit's sandbox, and so with the nightly run's rights."""

from __future__ import annotations

import os
import re
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Final

from ralnode.api import LocalError, RefusedError, UsageError
from ralnode.api.files import atomic_write
from ralnode.internal.system.access import configured_path
from ralnode.internal.system.devices import is_in_fstab, mount_of
from ralnode.internal.system.layout import Layout
from ralnode.internal.system.unit_copy import TIMEOUT_SECONDS, Output, run_in_copy, service_settings
from ralnode.util.filesystem import file_system_type
from ralnode_offsite.restic import RETRYING
from ralnode_offsite.setup.credentials import Credentials, save
from ralnode_offsite.variables import SetupFiles, hide_secrets, is_local_path

UNIT: Final = "ralnode-offsite"
_OWN_VARIABLE: Final = re.compile(
    r"^[ \t]*Environment(File=.|=.*\bRESTIC_(REPOSITORY|PASSWORD(?!_FILE=/etc/ralnode/offsite\.password$)))",
    re.MULTILINE,
)
_EXPORTED_VARIABLES: Final = "EnvironmentFile=-/run/ralnode.offsite/environment"
"""The unit's line for the variables of a running copy. The trial must not inherit those."""
_STAGING_FOLDER: Final = "/run"
"""The place for the secrets during the trial. It is in memory, and unlike /tmp, the sandbox sees it."""
_ERROR_LINES_MAX: Final = 4
_NO_REPOSITORY: Final = re.compile(
    rf"(unable to open config file|<config/.*{RETRYING}).*"
    r"((not|n't) exist(?! in our records)|no such file|not found|is no folder| 404\b)",
    re.IGNORECASE,
)
"""The answers of disks and providers which say that the repository or its bucket is missing. restic's exit code cannot
tell: 0.14 has none for this, and 0.18 retries a missing bucket. "In our records" is S3's answer to an unknown key.
"""


def local_folder(repository: str, layout: Layout) -> Path | None:
    """Return the folder of a repository on a local disk, or None for an address. Raises RalnodeError for a bad place."""
    if not repository or not repository.isprintable():
        raise UsageError("the repository must be a path or an address. Nothing was changed")
    if not (is_local_path(repository) or repository.startswith(("local:", "/", ".", "~"))):
        return None
    path = repository.removeprefix("local:")
    if not path.startswith("/"):
        raise UsageError("the repository needs an absolute path such as /mnt/usb/pool. Nothing was changed")
    folder = Path(path).resolve()
    if re.search(r'[:"\\]', str(folder)):
        raise UsageError(
            "the repository's path cannot have a colon, a double quote or a backslash. Nothing was changed"
        )
    for point in (folder, *folder.parents[:-1]):
        if is_in_fstab(point) and mount_of(point).point != point:
            raise RefusedError(f"{point} is not mounted. Nothing was changed. Mount it, then run this again")
    if not _has_own_disk(folder, layout):
        raise RefusedError(
            f"{folder} is not on a disk of its own. Nothing was changed. Mount a disk for the copy, and name a folder on it"
        )
    if not folder.parent.is_dir():
        raise UsageError(f"there is no folder {folder.parent}. Nothing was changed")
    return folder


def _has_own_disk(folder: Path, layout: Layout) -> bool:
    """Tell whether a folder is on a disk that holds neither the system nor a node's data."""
    data_folders = filter(None, (configured_path(config, "data_dir") for config in layout.configs))
    disks = mount_of(folder).disks
    is_shared = any(disks & mount_of(other).disks for other in (Path("/"), *layout.data_dirs, *data_folders))
    return not is_shared and file_system_type(folder) not in ("tmpfs", "devtmpfs", "ramfs")


def unit_settings(layout: Layout) -> str:
    """Return the nightly unit's settings. Raises RefusedError if it is missing, or if a drop-in sets it up otherwise."""
    settings = service_settings(layout, UNIT)
    if not settings:
        raise RefusedError(
            "ralnode is not installed as a service. Nothing was changed. To do without it, see: ralnode manual offsite"
        )
    settings = settings.replace(_EXPORTED_VARIABLES, "")
    if _OWN_VARIABLE.search(settings):
        raise RefusedError(
            f"a drop-in of {UNIT} may name a repository or a password. Nothing was changed. To see it: systemctl cat {UNIT}"
        )
    return settings


def open_or_create(layout: Layout, settings: str, credentials: Credentials, folder: Path | None) -> bool:
    """Open the repository, or create it if there is none. Return whether it is new. Raises LocalError."""
    has_made_folder = folder is not None and not folder.exists()
    if folder:
        folder.mkdir(mode=0o700, exist_ok=True)
        settings += f"\n{_access_setting(folder)}"
    try:
        opened = _run_restic(layout, settings, credentials, "cat", "config")  # its lock also tests write access
        if not opened.has_failed:
            return False
        if "wrong password" in opened.errors:
            raise LocalError(
                "the repository exists, and this password does not open it. Nothing was changed. If an interrupted attempt "
                "has created it, type the password of that attempt, or choose another place"
            )
        if not _NO_REPOSITORY.search(opened.errors):
            raise _failure("open", opened, credentials)
        created = _run_restic(layout, settings, credentials, "init")  # restic refuses to overwrite a repository
        if created.has_failed:
            raise _failure("create", created, credentials)
        return True
    finally:
        if folder and has_made_folder:
            with suppress(OSError):  # it is not empty
                folder.rmdir()


def allow_folder(layout: Layout, folder: Path) -> None:
    """Write the drop-in that lets the nightly unit write to a local repository."""
    drop_in = layout.offsite_drop_in
    drop_in.parent.mkdir(mode=0o755, exist_ok=True)
    text = f"# Made by `ralnode offsite setup`.\n[Service]\n{_access_setting(folder)}\n"
    atomic_write(drop_in, os.fsencode(text), mode=0o644)


def _access_setting(folder: Path) -> str:
    """Return the unit's setting for a folder. The `-` lets the unit start if it is missing, so that the run reports that."""
    return f'BindPaths="-{str(folder).replace("%", "%%")}"'


def _run_restic(layout: Layout, settings: str, credentials: Credentials, *arguments: str) -> Output:
    program = layout.program if layout.program.exists() else layout.debian_program
    with tempfile.TemporaryDirectory(prefix="ralnode.setup-", dir=_STAGING_FOLDER) as name:
        config = Path(name, "ralnode.toml")
        config.touch()
        files = SetupFiles.beside(config)
        save(credentials, files)
        settings += f"\nEnvironment=RESTIC_PASSWORD_FILE={files.password}"
        command = [str(program), "--config", str(config), "offsite", "trial", "--", *arguments]
        return run_in_copy(UNIT, settings, command, Path(name))


def _failure(verb: str, output: Output, credentials: Credentials) -> LocalError:
    error = LocalError(f"restic cannot {verb} the repository from the service's sandbox. No setting was changed")
    lines = hide_secrets(output.errors, credentials.variables).strip().splitlines()
    if len(lines) <= 1:  # the sandbox's own complaint is all there is
        error.add_note(f"It did not start, or got no answer within {TIMEOUT_SECONDS} s.")
    for line in lines[-_ERROR_LINES_MAX - 1 :]:
        error.add_note(line)
    if "permission denied" in output.errors:
        error.add_note("A local repository must belong to root. For a new one, name a folder that does not exist yet.")
    return error

"""Checks or creates a restic repository from inside the nightly unit's sandbox, so that a success holds at night too."""

from __future__ import annotations

import os
import re
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Final

from ralnode.api import LocalError, RefusedError, UsageError
from ralnode.api.files import atomic_write
from ralnode.internal.system.devices import is_in_fstab, mount_of
from ralnode.internal.system.layout import Layout
from ralnode.internal.system.unit_copy import TIMEOUT_SECONDS, Output, run_in_copy, service_settings
from ralnode_offsite.setup.secrets import Secrets, save
from ralnode_offsite.variables import SetupFiles, hide_secrets, is_local_path

UNIT: Final = "ralnode-offsite"
_OWN_VARIABLE: Final = re.compile(
    r"^[ \t]*Environment=.*\bRESTIC_(REPOSITORY|PASSWORD(?!_FILE=/etc/ralnode/offsite\.password$))", re.MULTILINE
)
_STAGING_FOLDER: Final = "/run"
"""The place for the secrets during the trial. It is in memory, and unlike /tmp, the sandbox sees it."""
_ERROR_LINES_MAX: Final = 4


def local_folder(repository: str) -> Path | None:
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
    mount = mount_of(folder)
    if mount.point == Path("/run") or mount.disks & mount_of(Path("/")).disks:
        raise RefusedError(
            f"{folder} is not on a disk of its own. Nothing was changed. Mount the disk for the copy, then run this again"
        )
    if not folder.parent.is_dir():
        raise UsageError(f"there is no folder {folder.parent}. Nothing was changed")
    return folder


def unit_settings(layout: Layout) -> str:
    """Return the nightly unit's settings. Raises RefusedError if it is missing, or if a drop-in sets it up otherwise."""
    settings = service_settings(layout, UNIT)
    if not settings:
        raise RefusedError("this needs the service. Nothing was changed. To do without it, see: ralnode manual offsite")
    if _OWN_VARIABLE.search(settings):
        raise RefusedError(
            f"a drop-in of {UNIT} names a repository or a password. Nothing was changed. To see it: systemctl cat {UNIT}"
        )
    return settings


def open_or_create(layout: Layout, settings: str, found: Secrets, folder: Path | None) -> bool:
    """Open the repository, or create it if there is none. Return whether it is new. Raises LocalError."""
    has_made_folder = folder is not None and not folder.exists()
    if folder:
        folder.mkdir(mode=0o700, exist_ok=True)
        settings += f"\n{_access_setting(folder)}"
    try:
        opened = _run_restic(layout, settings, found, "cat", "config")  # it writes a lock, which tests that right too
        if not opened.has_failed:
            return False
        if "wrong password" in opened.errors:
            raise LocalError("the repository exists, and this password does not open it. Nothing was changed")
        if "unable to open config file" not in opened.errors:
            raise _failure("open", opened, found)
        created = _run_restic(layout, settings, found, "init")  # restic refuses to overwrite a repository
        if created.has_failed:
            raise _failure("create", created, found)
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
    """Return the unit's setting for a folder. The unit also starts without it, so that the status can name the fault."""
    return f'BindPaths="-{str(folder).replace("%", "%%")}"'


def _run_restic(layout: Layout, settings: str, found: Secrets, *arguments: str) -> Output:
    program = layout.program if layout.program.exists() else layout.debian_program
    with tempfile.TemporaryDirectory(prefix="ralnode.setup-", dir=_STAGING_FOLDER) as name:
        config = Path(name, "ralnode.toml")
        config.touch()
        files = SetupFiles.beside(config)
        save(found, files)
        settings += f"\nEnvironment=RESTIC_PASSWORD_FILE={files.password}"
        command = [str(program), "--config", str(config), "offsite", "restic", "--", *arguments]
        return run_in_copy(UNIT, settings, command, Path(name))


def _failure(verb: str, output: Output, found: Secrets) -> LocalError:
    error = LocalError(f"restic cannot {verb} the repository from the service's sandbox. No setting was changed")
    lines = hide_secrets(output.errors, found.variables).strip().splitlines()
    if len(lines) <= 1:  # the sandbox's own complaint is all there is
        error.add_note(f"It did not start, or got no answer within {TIMEOUT_SECONDS} s.")
    for line in lines[-_ERROR_LINES_MAX - 1 :]:
        error.add_note(line)
    return error

"""Builds the steps of `ralnode uninstall`, which uninstall_command.py carries out. They stop the units and remove the
program. Blocks, keys and configuration are removed only with `--purge-data`.
"""

from __future__ import annotations

import shutil
from functools import partial
from pathlib import Path

import typer

from ralnode.api import LocalError, RefusedError
from ralnode.cli import system
from ralnode.identity.fscrypt import is_locked
from ralnode.identity.move_marker import is_occupied
from ralnode.internal.system import data_folder_dropin, units
from ralnode.internal.system.access import configured_path, read_acl_grants
from ralnode.internal.system.layout import USER, Layout
from ralnode.internal.system.service_grants import Service
from ralnode.internal.system.step import Step
from ralnode.upgrade.acls import remove_acls
from ralnode_install import node_units
from ralnode_install.config_editor import chosen_disk_comment
from ralnode_install.program_steps import leftovers_step


def check(layout: Layout) -> None:
    """Raise RefusedError if `ralnode install` has installed nothing here."""
    if layout.program_dir.exists() or any(place.exists() for place in layout.texts().values()):
        return
    if layout.debian_program.exists():
        raise RefusedError(
            "ralnode was installed by its Debian package; nothing was changed. Remove it with: apt remove ralnode"
        )
    raise RefusedError(f"`ralnode install` was not used here (there is no {layout.program_dir}); nothing was changed")


def uninstall_steps(layout: Layout, *, purge_data: bool) -> list[Step]:
    """List the steps that stop the units and remove the installation, and with `purge_data` its data and configuration
    too.
    """
    steps = []
    if layout.is_running_system:
        if shares := sorted(unit.stem for unit in layout.at("/etc/systemd/system").glob(node_units.SHARES)):
            steps.append(Step(f"remove the SMB shares and their units ({', '.join(shares)})", _remove_shares))
        if layout.lease_unit.exists():
            steps.append(Step("give up the pool's IP address", partial(units.remove, layout.lease_unit)))
        steps.append(Step("stop the off-site copy and its timer", node_units.stop_offsite))
        steps.append(Step("stop the nodes, now and at every boot", node_units.stop_for_good))
        steps.append(Step("stop the reader of watched folders", node_units.stop_reader))
        steps.append(Step("stop watching the disks", node_units.stop_disk_helpers))
    steps += [_file(place) for place in (*layout.texts().values(), layout.link)]
    steps += [data_folder_dropin.removal_step(place) for place in data_folder_dropin.installed(layout)]
    if layout.is_running_system:
        steps.append(Step("reload systemd", units.reload_units))
    if purge_data:
        steps += [
            _revoke_step(Service(layout, each), folder) for each in layout.configs for folder in read_acl_grants(each)
        ]
        steps += [_folder(folder) for folder in purged_folders(layout)]
        steps.append(_folder(layout.at("/var/cache/ralnode-offsite")))
        if layout.offsite_drop_in.exists():
            steps.append(_file(layout.offsite_drop_in))
        steps.append(_folder(layout.smart_dir))
        steps.append(_folder(layout.record_dir))
    # The program is removed last, because it may be the executable that runs these steps.
    return [*steps, leftovers_step(layout), _folder(layout.program_dir)]


def _remove_shares() -> None:
    """Run the bundled `ralnode smb`, even if a plugin has taken that word. Raise LocalError."""
    for arguments in (["disable"], ["remove", "--all"]):
        done = system.run(["env", "RALNODE_PLUGINS=", *system.program(), "smb", *arguments])
        if done.returncode:
            raise LocalError(" ".join(done.stderr.split()))


def _revoke_step(service: Service, folder: Path) -> Step:
    """Return the step that removes the service's ACLs in a watched folder. A failure to remove them is
    only a warning.
    """

    def revoke() -> None:
        try:
            notes = remove_acls(service, folder)
        except LocalError as error:
            notes = [str(error)]
        for note in notes:
            typer.echo(f"! {note}", err=True)

    return Step(f"end the service's access to {folder}", revoke)


def _file(path: Path) -> Step:
    return Step(f"remove {path}", path.unlink, lambda: not (path.is_symlink() or path.exists()))


def _folder(folder: Path) -> Step:
    return Step(f"remove {folder} and everything in it", lambda: shutil.rmtree(folder), lambda: not folder.exists())


def purged_folders(layout: Layout) -> list[Path]:
    """List the folders that `--purge-data` deletes: the service's own folders, and the data folders that `ralnode disk
    add` and `install --disk` have made. A locked folder is kept, since nothing shows what it holds.
    """
    configs = layout.disk_configs
    main = configured_path(layout.config, "data_dir")
    if main and chosen_disk_comment(main).encode() in layout.config.read_bytes():
        configs.append(layout.config)
    disks = [folder for folder in _data_dirs(layout, configs) if not is_locked(folder)]
    own = [folder for folder in disks if folder.name == USER and is_occupied(folder) and not folder.is_mount()]
    return [folder for folder in dict.fromkeys((*own, *layout.data_dirs, layout.config_dir)) if folder.exists()]


def kept_folders(layout: Layout, *, purge_data: bool = False) -> list[Path]:
    """List the folders with data or settings that are left, also on disks that are not mounted."""
    purged = purged_folders(layout)
    others = [each for each in _data_dirs(layout, layout.configs) if not any(map(each.is_relative_to, purged))]
    return others if purge_data else [*others, *purged]


def _data_dirs(layout: Layout, configs: list[Path]) -> list[Path]:
    return [layout.at(str(folder)) for config in configs if (folder := configured_path(config, "data_dir"))]

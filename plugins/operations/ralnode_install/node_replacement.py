"""Plans `ralnode install --new-node` for a service that has a node, as on a cloned machine. The nodes of all disks are
set aside by renaming, and the machine gets a host of its own.

The order of the steps makes an interruption harmless. The units are disabled first, so that no old node starts with the
new host. The main node is set aside last, so that a repeated command finds it and plans the remaining steps. If the
command is interrupted just after that, the service refuses to start. A repeated command then forgets the missing node
through node_migration.py.
"""

from __future__ import annotations

import os
import re
import secrets
import shlex
import time
from functools import partial
from itertools import count
from pathlib import Path
from typing import Final

import typer

from ralnode.api import ConfigError, LocalError, RefusedError
from ralnode.api.files import sync_folder
from ralnode.cli.output import show_notes
from ralnode.core.config.disk_host import read_host_setting
from ralnode.core.config.host import COPY_PREFIX, is_chosen_by_owner
from ralnode.identity.data_dir_record import FOLDER
from ralnode.identity.fscrypt import describe_lock, is_encrypted, is_locked
from ralnode.identity.identity import KEY_FILE
from ralnode.identity.move_marker import is_occupied, read_marker
from ralnode.internal.system import account
from ralnode.internal.system.devices import mount_of
from ralnode.internal.system.held_folder import hold_folder
from ralnode.internal.system.layout import Layout
from ralnode.internal.system.step import Step
from ralnode_install import node_migration, node_units
from ralnode_install.config_editor import chosen_disk_comment, write_settings
from ralnode_install.disk_checks import check_disk, check_no_other_files, data_folder
from ralnode_install.disks import MAIN
from ralnode_install.encryption import key_file
from ralnode_install.node_migration import Choice
from ralnode_install.plan import Plan
from ralnode_install.purge_guard import find_local_nodes
from ralnode_install.purge_warning import describe_setting_aside
from ralnode_install.relocation import check_stopped, make_data_folder
from ralnode_install.user_settings import DATA_DIR

_CLONE_CAUTION: Final = (
    "Nothing is deleted, but the new node has none of the old one's files. First save the files that only this machine "
    "has, with `ralnode get`. If this machine was cloned, run this on the copy and not on the original."
)
_LOCKED_CAUTION: Final = (
    "Nothing is deleted, but the new node has none of the locked one's files. If you still have the disk key, run "
    "`sudo ralnode disk unlock` instead."
)
_LOCKED_WARNING: Final = "ralnode cannot tell which files only the locked node has. Any such file stays unreadable."
_ASIDE_PREFIX: Final = "before-join-"
"""The prefix of a subfolder that holds a former node. `ralnode join` uses the same prefix."""
_UNFINISHED: Final = f"{_ASIDE_PREFIX}unfinished"
"""The subfolder of a mount point that collects a node's files until all of them have arrived."""
_HOST_VARIABLE: Final = re.compile(r"^\s*Environment=.*\bRALNODE_HOST=", re.MULTILINE)


def plan_replacement(layout: Layout, choice: Choice) -> Plan | None:
    """Plan to replace the service's nodes by one empty node. Return None if there is nothing to set aside.

    Print which files would suffer, also with `--yes`. Raises RalnodeError before anything is changed.
    """
    folder = _find_node(layout, layout.config)
    if folder is None or is_locked(folder):
        return _plan_giving_up(layout, choice)
    show_notes(describe_setting_aside(layout, find_local_nodes(layout)))
    if not choice.may_replace:
        raise RefusedError(
            f"the service already has a node, in {folder}. Nothing was changed. To set the nodes of all its disks aside, "
            "repeat this command in a terminal, or add --yes"
        )
    _check_drop_ins(layout)
    all_units = list(map(layout.unit_of, layout.configs))
    plan = Plan(located=[MAIN], set_aside=all_units, gives_up_node=True, caution=_CLONE_CAUTION)
    if layout.is_running_system:
        plan.steps.append(Step("stop the nodes, now and at every boot", _stop_nodes))
    disk_folders = {config: _find_node(layout, config) for config in layout.instances}
    for config, disk_folder in disk_folders.items():
        _plan_disk(layout, config, disk_folder, plan)
    _plan_host(layout, plan)
    plan.steps.append(_aside_step(folder))
    _plan_new_node(layout, choice, folder, list(filter(None, disk_folders.values())), plan)
    plan.notes.append(
        "nothing was deleted, and the old folders may have files of their own. If this machine still has the original's "
        f"name, change its host name or the name in {layout.config}, and restart the service"
    )
    return plan


def _plan_giving_up(layout: Layout, choice: Choice) -> Plan | None:
    """Plan to set aside a locked folder that is in the way of the new main node. Return None if there is none.

    The machine is no clone, so it keeps its host, and its further disks keep their nodes.
    """
    target = data_folder(choice.disk) if choice.disk else node_migration.configured_folder(layout, layout.config)
    if not is_locked(target):
        return None
    typer.echo(_LOCKED_WARNING, err=True)
    if not choice.may_replace:
        raise RefusedError(
            f"{target} is locked, and may hold a node. Nothing was changed. To set it aside, repeat this command in a "
            "terminal, or add --yes"
        )
    _check_drop_ins(layout)
    plan = Plan(located=[MAIN], set_aside=[MAIN], gives_up_node=True, caution=_LOCKED_CAUTION)
    for unit, folder in key_file.service_folders(layout).items():
        if unit != MAIN and is_locked(folder):
            plan.faults[unit] = ConfigError(describe_lock(folder))
    plan.steps.append(_aside_step(target.resolve(), "the locked node"))
    _plan_new_node(layout, choice, target.resolve(), [], plan)
    plan.notes.append("nothing was deleted. Join the pool again, and take the former node out with `ralnode forget`")
    return plan


def is_service_in_use(layout: Layout) -> bool:
    """Tell whether the main service runs, has failed, or starts at boot. Its new node is then started too."""
    return layout.is_running_system and f"{MAIN}.service" in (*node_units.running(), *node_units.enabled())


def _find_node(layout: Layout, config: Path) -> Path | None:
    """Return the folder of a unit's node, or None if it has none or its disk is missing. Raises ConfigError for a damaged
    configuration, and RefusedError during a move.
    """
    configured = node_migration.configured_folder(layout, config)
    if (configured / _UNFINISHED).exists():
        return configured.resolve()
    try:
        found = node_migration.find_service_node(layout, config, configured)
    except ConfigError, LocalError:
        found = configured.resolve() if is_occupied(configured) and read_marker(configured) is None else None
    marker = read_marker(configured)
    if found and marker and marker.is_incoming:
        raise RefusedError(
            f"the node's move to {configured} is not finished. Nothing was changed. First run: sudo ralnode install"
        )
    return found


def _check_drop_ins(layout: Layout) -> None:
    """Raise RefusedError if a drop-in may give a unit another data folder, or would override the new host."""
    advice = "Nothing was changed. Remove that setting, run `sudo systemctl daemon-reload`, and repeat this command"
    for unit in map(layout.unit_of, layout.configs):
        if file := node_migration.overriding_drop_in(layout, unit):
            raise RefusedError(f"{file} changes how {unit} starts, so its node cannot be found. {advice}")
    for folder in (layout.drop_in_dir(MAIN), layout.drop_in_dir(f"{MAIN}@")):
        for file in sorted(folder.glob("*.conf")):
            if _HOST_VARIABLE.search(file.read_text(errors="replace")):
                raise RefusedError(
                    f"{file} sets RALNODE_HOST, so this machine would keep the original's host. {advice}"
                )


def _stop_nodes() -> None:
    node_units.stop_for_good()
    for folder in Path("/etc/systemd/system").glob("*.wants"):
        sync_folder(folder)


def _plan_disk(layout: Layout, config: Path, folder: Path | None, plan: Plan) -> None:
    """Add the steps that set aside a further disk's node, records and settings.

    The disk gets no new node yet. That needs the pool's secret, which this machine gets only when it joins.
    """
    unit = layout.unit_of(config)
    state = layout.state_dir(unit).resolve()
    configured = node_migration.configured_folder(layout, config)
    if folder is None:
        plan.notes.append(
            f"{unit} has no node in {configured} now. If that disk is only unmounted, its node is still a clone: "
            "rename that folder before you add the disk again"
        )
    else:
        plan.steps.append(_aside_step(folder))
    if state != folder and state.exists():
        plan.steps.append(_aside_step(state, "the records"))
    for file in (layout.reader_grants(config), config):  # the configuration is last, since it names the disk
        if file.exists():
            aside = _unused_path(file.with_name(f"old-{file.name}-"))
            plan.steps.append(
                Step(f"set {file} aside as {aside}", partial(_rename, file.parent.resolve() / file.name, aside.name))
            )
    if configured.resolve() == state:
        plan.notes.append(f"{unit} was set up by hand. To use it again, set it up anew once this machine has joined")
    else:
        place = configured if configured.is_mount() else configured.parent
        words = ["disk", "add", str(place)]
        if is_encrypted(configured):
            words.append("--encrypt")
        plan.notes.append(f"once this machine has joined, add its disk again: sudo ralnode {shlex.join(words)}")


def _plan_host(layout: Layout, plan: Plan) -> None:
    """Add the step that sets a random host. A copy with the original's host name and machine id would derive the
    original's host, and the copy cannot tell whether either was changed.
    """
    host = COPY_PREFIX + secrets.token_hex(8)
    write = partial(write_settings, layout, {("node", "host"): host})
    plan.steps.append(Step(f"set host to {host} in {layout.config}, so that this counts as another machine", write))
    former = read_host_setting(layout.config)
    if is_chosen_by_owner(former):
        plan.notes.append(
            f"the host was set to {former!r}. If this machine and the original share a computer, set that again"
        )
    else:
        plan.notes.append("if this machine and the original share a computer, give both the same `[node] host`")


def _plan_new_node(layout: Layout, choice: Choice, former: Path, disk_folders: list[Path], plan: Plan) -> None:
    """Add the steps that forget the former node and prepare a data folder, on the disk of `--disk` if that is given."""
    forget = partial(node_migration.forget_missing_node, layout)
    plan.steps.append(Step("let the service start with a new node", forget))
    configured = node_migration.configured_folder(layout, layout.config).resolve()
    target = former
    if choice.disk:
        target = data_folder(choice.disk)
    elif not node_migration.has_lost_data_dir(layout, layout.config, former):
        target = configured
    if choice.disk and target != former:
        check_disk(layout, choice.disk, [], same_disk=choice.same_disk, dry_run=choice.dry_run)
    elif layout.is_running_system and (point := node_units.missing_mount(target)):
        raise LocalError(f"{point} is not mounted. Nothing was changed. Mount it, then run this again")
    if target not in (former, layout.state_dir(MAIN).resolve(), *disk_folders):
        check_no_other_files(target)
    is_set_aside = target in (former, *disk_folders)
    node_migration.plan_encryption_of_main_node(layout, choice, target, plan, is_set_aside=is_set_aside)
    if target != configured:
        head = chosen_disk_comment(target) if choice.disk else ""
        write = partial(write_settings, layout, {DATA_DIR: str(target)}, head)
        plan.steps.append(Step(f"set data_dir to {target} in {layout.config}", write))

    def create() -> None:
        node_migration.check_reachable(layout, target)
        make_data_folder(target, account.owner(layout))

    plan.main_folder = target
    plan.steps.append(Step(f"create the data folder {target}", create))


def _aside_step(folder: Path, contents: str = "the node") -> Step:
    """Return the step that renames a resolved folder. A mount point cannot be renamed, so its contents move to a subfolder."""
    keeps_its_name = _is_mount_point(folder) or (folder / _UNFINISHED).exists()
    aside = _unused_path(folder / _ASIDE_PREFIX if keeps_its_name else folder.with_name(f"old-{folder.name}-"))

    def set_aside() -> None:
        try:
            check_stopped(folder)
            if keeps_its_name:
                _move_contents(folder, aside.name)
            else:
                _rename(folder, aside.name)
        except OSError as error:
            raise LocalError(
                f"cannot set {folder} aside: {error}. Nothing is lost. Fix that and run this again"
            ) from error

    return Step(f"set {contents} in {folder} aside as {aside}", set_aside)


def _is_mount_point(folder: Path) -> bool:
    """Tell whether something is mounted at a folder. `is_mount` alone misses a bind mount within one file system."""
    return mount_of(folder).point == folder


def _unused_path(beginning: Path) -> Path:
    """Return an unused path that consists of `beginning` and the time."""
    stamped = f"{beginning}{time.strftime('%Y%m%d-%H%M%S')}"
    candidates = (Path(f"{stamped}-{number}" if number > 1 else stamped) for number in count(1))
    return next(path for path in candidates if not os.path.lexists(path))


def _rename(path: Path, name: str) -> None:
    """Rename a file or folder durably within its resolved parent."""
    with hold_folder(path.parent) as parent:
        (parent / path.name).rename(parent / name)
        sync_folder(parent)


def _move_contents(folder: Path, name: str) -> None:
    """Move a node's files into the subfolder `name`. The key moves first, so that a half-moved node cannot start."""
    with hold_folder(folder) as source:
        (source / _UNFINISHED).mkdir(mode=0o700, exist_ok=True)
        names = [path.name for path in source.iterdir() if not path.name.startswith(_ASIDE_PREFIX)]
        with hold_folder(folder / _UNFINISHED) as target:
            for entry in sorted(set(names) - {FOLDER, "lost+found"}, key=lambda each: each != KEY_FILE):
                is_taken = os.path.lexists(target / entry)
                (source / entry).rename(_unused_path(target / f"{entry}-") if is_taken else target / entry)
                sync_folder(target)
                sync_folder(source)
    _rename(folder / _UNFINISHED, name)

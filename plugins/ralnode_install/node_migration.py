"""Plans how `ralnode install` brings each service's node to its data folder: from a user, or from an old `data_dir`.

Planning changes nothing, and refuses whatever can be known beforehand. relocation.py does the moving.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

from ralnode.api import ConfigError, LocalError, RefusedError
from ralnode.core.config.effective import load as load_config
from ralnode.identity.data_dir_record import FOLDER, DataDirRecord, write_record
from ralnode.identity.identity import KEY_FILE, stored_id
from ralnode.identity.last_start import (
    DEFAULT_SLOT,
    WAITING_SLOT,
    LastStart,
    find_node,
    record_path,
    service_folders,
)
from ralnode.identity.move_marker import is_occupied, locate, read_marker
from ralnode.internal import access, account, data_folder_dropin, units
from ralnode.internal.held_folder import hold_folder
from ralnode.internal.layout import USER, Layout
from ralnode.internal.step import Step
from ralnode_install import node_units, service_rights, user_nodes
from ralnode_install.plan import Plan
from ralnode_install.relocation import check_move, check_stopped, make_data_folder, move_node
from ralnode_install.user_nodes import UserNode
from ralnode_install.user_settings import carry_settings

_OVERRIDE: Final = re.compile(
    r"^\s*(User=|StateDirectory=|ExecStart=|EnvironmentFile=|\w.*RALNODE_(DATA|CONFIG))", re.M
)
"""The pattern for drop-in lines that may override the data folder or the user, so that the configuration file cannot be
trusted to name them.
"""


@dataclass(frozen=True, slots=True)
class Choice:
    """The user's choice of the node that becomes the service, if the service has no node yet."""

    invoker: str = "root"
    folder: Path | None = None
    is_new: bool = False


def plan_nodes(layout: Layout, choice: Choice) -> Plan:
    """Plan the moves for all units. Raises RalnodeError before anything is changed."""
    plan = Plan()
    for config in layout.configs:
        unit = layout.unit_of(config)
        if file := _overriding_drop_in(layout, unit):
            note = f"{file} changes how {unit} starts, so install moves no node there. For that: ralnode move-data"
            if config == layout.config and choice.folder:
                raise RefusedError(note)
            plan.notes.append(note)
            continue
        try:
            target, found = _find_service_node(layout, config)
        except (ConfigError, LocalError) as error:
            if config == layout.config and (choice.folder or not layout.state_dir(unit).exists()):
                raise
            plan.faults[unit] = error
            continue
        plan.located.append(unit)
        if config == layout.config and (node := _choose_user_node(layout, found, choice, plan)):
            found = node.folder
            if access.configured_path(config, "data_dir") is None and not _is_in_home(node):
                target = found  # the user has chosen that disk
            carry_settings(layout, node, target, plan)
        if found is None:
            _plan_new_folder(layout, unit, target, plan)
        elif found != target or not _is_service_owned(layout, found):
            _plan_move(layout, unit, found, target, plan)
    waiting = record_path(layout.state_dir("ralnode"), WAITING_SLOT)
    if waiting.exists() and (plan.moved or choice.is_new or not user_nodes.find_all(layout)):
        plan.steps.append(Step("allow the service to start", lambda: _release_service(layout)))
    return plan


def hold_service(layout: Layout) -> Path | None:
    """Keep a new service from founding a pool until `install` has run, if a user has a node. Returns its folder."""
    nodes, state = user_nodes.find_all(layout), layout.state_dir("ralnode")
    if not nodes or _overriding_drop_in(layout, "ralnode") or _find_service_node(layout, layout.config)[1]:
        return None
    _record(layout, state, WAITING_SLOT, nodes[0].folder)
    return nodes[0].folder


def record_node(layout: Layout, unit: str, data_dir: Path) -> None:
    """Record which node is in a unit's data folder, because the disk may be missing at the unit's very next start."""
    state = layout.state_dir(unit)
    _record(layout, state, DEFAULT_SLOT, data_dir)
    if node := stored_id(data_dir):
        with _records_folder(layout, state) as folder:
            DataDirRecord(data_dir, state).save(node, folder)


def _record(layout: Layout, state: Path, slot: str, data_dir: Path) -> None:
    """Write the record from which a service learns, at its next start, which folder holds a node."""
    with _records_folder(layout, state) as folder:
        write_record(folder / record_path(state, slot).name, asdict(LastStart(str(data_dir))))


def _release_service(layout: Layout) -> None:
    state = layout.state_dir("ralnode")
    with _records_folder(layout, state) as folder:
        (folder / record_path(state, WAITING_SLOT).name).unlink()


@contextmanager
def _records_folder(layout: Layout, state: Path) -> Iterator[Path]:
    """Create and hold the folder of a service's records, which the service could replace by a link."""
    folder = state.resolve() / FOLDER
    try:
        for each in (folder.parent, folder):
            make_data_folder(each, account.owner(layout))
        with hold_folder(folder) as held:
            yield held
    except OSError as error:
        raise LocalError(f"cannot write in {folder}: {error.strerror}. Fix that and run this again") from error


def _overriding_drop_in(layout: Layout, unit: str) -> Path | None:
    folders = {layout.drop_in_dir(unit), layout.drop_in_dir(re.sub(r"@.*", "@", unit))}
    files = sorted(file for folder in folders for file in folder.glob("*.conf"))
    return next((file for file in files if _OVERRIDE.search(file.read_text(errors="replace"))), None)


def _find_service_node(layout: Layout, config: Path) -> tuple[Path, Path | None]:
    """Return the folder in which a unit's node should be, and the folder in which it is now."""
    unit = layout.unit_of(config)
    state = layout.state_dir(unit)
    target = state
    if config.exists():  # checked whole: a misspelt data_dir must not move the node back to /var/lib
        target = load_config({"STATE_DIRECTORY": str(state)}, path=config).node.data_dir or state
    if target not in (state, access.configured_path(config, "data_dir")):
        raise ConfigError(f"data_dir in {config} must be an absolute path")
    if layout.is_running_system and (point := node_units.missing_mount(target)):
        raise LocalError(f"{point} is not mounted. Mount it, then run this again")
    if is_occupied(target) and read_marker(target) is None:
        return target.resolve(), target.resolve()
    earlier = service_folders(state, [target, *data_folder_dropin.allowed_folders(layout, unit)])
    return target.resolve(), find_node(earlier, state) or locate(target)


def _choose_user_node(layout: Layout, found: Path | None, choice: Choice, plan: Plan) -> UserNode | None:
    """Choose the user's node that the service takes over; `found` is where the service already has one."""
    nodes = [node for node in user_nodes.find_all(layout) if not _is_service_owned(layout, node.folder)]
    named = user_nodes.in_folder(choice.folder, nodes) if choice.folder else None
    if found is None:
        chosen = None if choice.is_new else named or user_nodes.choose(nodes, choice.invoker)
    elif choice.is_new or (named and named.folder != found):
        raise RefusedError(
            f"the service already has a node, in {found}. Nothing was changed. To set it aside: "
            f"sudo systemctl stop ralnode && sudo mv {shlex.quote(str(found))} {shlex.quote(f'{found}.old')}"
        )
    else:
        chosen = None if _is_service_owned(layout, found) or read_marker(found) else user_nodes.in_folder(found, nodes)
    if chosen and chosen.fault:
        raise RefusedError(f"{chosen.fault}. To install with an empty node instead, add --new-node")
    plan.notes += [
        f"the node of {node.user.name} in {node.folder} stays where it is; the service is another node"
        for node in nodes
        if node.folder != (chosen.folder if chosen else found)
    ]
    return chosen


def _is_in_home(node: UserNode) -> bool:
    return access.needs_bind_mount(node.folder) or node.user.home.resolve() in node.folder.parents


def _is_service_owned(layout: Layout, folder: Path) -> bool:
    """Tell whether the folder holds a node that the service's user can run."""
    if not account.exists(layout) or not folder.exists() or read_marker(folder):
        return False
    key = folder / KEY_FILE
    return (key if key.exists() else folder).stat().st_uid == account.owner(layout).uid


def _plan_new_folder(layout: Layout, unit: str, target: Path, plan: Plan) -> None:
    """Add the step that creates an empty data folder for a unit, if one is needed. A folder with other files only gets
    a note.
    """

    def create() -> None:
        _check_reachable(layout, target)
        make_data_folder(target, account.owner(layout))

    if target == layout.state_dir(unit).resolve() or _is_service_owned(layout, target):
        return
    if target.exists() and any(path.name != "lost+found" for path in target.iterdir()):
        plan.notes.append(f"{target} has other files, so it was not given to {unit}. Set data_dir to a folder in it")
    else:
        plan.steps.append(Step(f"create the data folder {target}", create))


def _plan_move(layout: Layout, unit: str, source: Path, target: Path, plan: Plan) -> None:
    """Check that a node can move from `source` to `target`, and add the step that stops its unit and moves it."""
    is_running = layout.is_running_system and f"{unit}.service" in node_units.running()
    if not (is_running and _is_service_owned(layout, source)):
        check_stopped(source)
    check_move(source, target)

    def move() -> None:
        _check_reachable(layout, target)
        if is_running:
            units.systemctl("stop", unit)
        move_node(source, target, account.owner(layout))
        record_node(layout, unit, target)

    what = f"move the node from {source} to {target}"
    if source == target:
        what = f"give the node in {target} to the user {USER}"
    plan.steps.append(Step(what, move, is_slow=source != target))
    plan.moved.append(unit)


def _check_reachable(layout: Layout, folder: Path) -> None:
    """Raise RefusedError, with the commands that help, if the service's user cannot enter the folders above
    `folder`.
    """
    if commands := service_rights.entry_commands(layout, folder):
        raise RefusedError(
            f"the service could not reach {folder}. No node was moved. Let it, then run this again: "
            + " && ".join(commands)
        )

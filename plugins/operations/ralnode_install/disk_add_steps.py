"""Plans the steps of `ralnode disk add`, which disk_command.py carries out. Planning changes nothing, and refuses every
fault that can be known beforehand.

The order of the steps makes every interruption harmless. The folder gets its key and the pool's secret before a
configuration names it, and the unit is enabled only once a start without that disk would be refused. The secret goes
from the main node's socket into the data folder, and nowhere else.
"""

from __future__ import annotations

import shlex
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from ralnode.api import Address, ClusterStatus, NodeStatus, RefusedError, UnavailableError, UsageError
from ralnode.identity.data_dir import BOOT_FILE
from ralnode.identity.data_dir_record import DataDirRecord
from ralnode.identity.fscrypt import refuse_if_locked
from ralnode.identity.identity import SECRET_BYTES, SECRET_FILE, open_identity, replace_secret, store_secret
from ralnode.identity.join_code import JoinCode
from ralnode.identity.last_start import all_starts
from ralnode.identity.move_marker import is_occupied, node_id, refuse_if_moved
from ralnode.identity.secret_file import read_secret
from ralnode.internal.system import account, data_folder_dropin, units
from ralnode.internal.system.config_file import Key, read_settings
from ralnode.internal.system.held_folder import hold_folder
from ralnode.internal.system.step import Step
from ralnode.status.joining import join_fault
from ralnode.util.quantities import format_size
from ralnode_install import disk_settings, node_migration, node_units
from ralnode_install.config_editor import share_with_service, write_config
from ralnode_install.disk_checks import check_disk, check_no_other_files, data_folder, fstab_notes
from ralnode_install.disks import MAIN, Disk, wait_until
from ralnode_install.encryption import steps as encryption
from ralnode_install.plan import Plan
from ralnode_install.relocation import check_move, check_stopped, make_data_folder, move_node


@dataclass(frozen=True, slots=True)
class Request:
    """The arguments of `ralnode disk add`."""

    place: Path
    """The resolved path of the disk's mount point, or of a folder on the disk."""
    name: str | None = None
    capacity_bytes: int | None = None
    same_disk: bool = False
    dry_run: bool = False
    encrypt: bool | None = None
    """True if the folder must be encrypted, and False for `--no-encrypt`."""


@dataclass(frozen=True, slots=True)
class _Pool:
    """The pool as the main node knows it."""

    main: Disk
    me: NodeStatus
    nodes: tuple[NodeStatus, ...]
    code: JoinCode


def plan_adding(disks: list[Disk], request: Request) -> tuple[Disk, Plan]:
    """Plan the steps that add a new disk, or the remaining steps for a disk that is already configured. `disks` begins
    with the main node. Raises RalnodeError and OSError.
    """
    folder, pool, plan = data_folder(request.place), _ask_main(disks[0]), Plan()
    disk = next((each for each in disks if each.folder.resolve() == folder), None)
    if disk is pool.main:
        raise RefusedError(f"{folder} is the data folder of the main node. Nothing was changed")
    refuse_if_locked(folder)
    has_run = (folder / BOOT_FILE).exists()
    if disk is None:
        others = [each.folder for each in disks]
        check_disk(pool.main.layout, request.place, others, same_disk=request.same_disk, dry_run=request.dry_run)
        check_folder(folder, pool.code.secret, pool.nodes)
        disk = _plan_new(disks, pool, folder, request, plan)
    else:
        _plan_known(disk, pool, request, plan)
    plan.steps += _start_steps(disk, pool)
    if size := request.capacity_bytes:
        plan.steps += [_resize_step(disk, size)] if has_run or disk in disks else []
    plan.notes += fstab_notes(folder)
    if pool.main.options.announce and not disk.options.announce:
        plan.notes.append(f"the main node sets announce; forward this node's ports too, and set it in {disk.config}")
    return disk, plan


def ask_for_nodes(main: Disk) -> tuple[NodeStatus, ...]:
    """Ask the main node for the pool's nodes. Raises UnavailableError if it is not running."""
    nodes = main.nodes()
    if not nodes:
        raise UnavailableError(
            "the main node must run, so that the disk can join its pool. Nothing was changed. "
            f"{main.client.advice_if_stopped()}"
        )
    return nodes


def _ask_main(main: Disk) -> _Pool:
    """Ask the main node for the pool's nodes and join code. Raises UnavailableError if the main node is not running."""
    nodes = ask_for_nodes(main)
    if fault := join_fault(main.client.ask(ClusterStatus, "status")):
        raise RefusedError(
            f"add the disk once this machine has joined. Nothing was changed. {fault.found} {fault.remedy}"
        )
    me = next(node for node in nodes if node.is_me)
    return _Pool(main, me, nodes, JoinCode.decode(main.client.command("invite")["code"]))


def check_folder(folder: Path, secret: bytes, nodes: tuple[NodeStatus, ...]) -> None:
    """Raise RalnodeError unless the folder is empty, or holds a stopped node of the pool with this secret."""
    refuse_if_moved(folder)
    if not is_occupied(folder):
        check_no_other_files(folder)
        return
    if read_secret(folder / SECRET_FILE, SECRET_BYTES) != secret:
        raise RefusedError(
            f"{folder} holds a node without this pool's secret: one of another pool, or from before `ralnode rotate`. "
            "Nothing was changed. Move it away, or name another folder on this disk"
        )
    check_stopped(folder)
    found = node_id(folder)
    if twin := next((node for node in nodes if node.id == found and node.liveness.is_live), None):
        raise RefusedError(f"{folder} holds the node key of {twin.name}, which is online. Nothing was changed")
    check_move(folder, folder)


def _plan_new(disks: list[Disk], pool: _Pool, folder: Path, request: Request, plan: Plan) -> Disk:
    """Choose the name, ports and capacity of a new disk's node, and add the steps that create the node and its
    configuration.
    """
    main, layout, found, prefix = pool.main, pool.main.layout, node_id(folder), f"{pool.me.name}-"
    taken = {disk.name for disk in disks}
    taken |= {
        node.name.removeprefix(prefix) for node in pool.nodes if node.name.startswith(prefix) and node.id != found
    }
    taken |= {state.name.removeprefix(f"{MAIN}-") for state in layout.data_dirs if is_occupied(state)}
    name = disk_settings.choose_name(folder.parent if folder.name == MAIN else folder, request.name, taken)
    node, config = disk_settings.node_name(pool.me.name, name), layout.config_dir / f"{name}.toml"
    ports = disk_settings.choose_ports(layout, main.options.listen_host)
    own: dict[Key, Any] = {("node", "name"): node, ("node", "data_dir"): str(folder), **ports}
    own |= _location(pool)
    what = "write {}: node {}, TCP port {}, UDP port {}".format(config, node, *ports.values())
    if not (folder / BOOT_FILE).exists():  # a node that has run knows its capacity
        own["node", "capacity_bytes"] = size = _capacity(main, folder, request)
        what += f", capacity {format_size(size)}"
        plan.notes += _describe_gain(main, size)
    text = disk_settings.configuration(read_settings(main.config), own)
    disk = Disk(layout, config, replace(main.options, name=node, data_dir=folder, announce=()))
    if not is_occupied(folder):
        encryption.plan_folder(layout, folder, plan, encrypt=request.encrypt)
    verb = "take over the" if found else "create a"
    plan.steps += [
        Step(f"{verb} node of this pool in {folder}", lambda: _create(disk, pool.code.secret)),
        Step(what, lambda: write_config(layout, config, text.encode())),
    ]
    return disk


def _describe_gain(main: Disk, capacity_bytes: int) -> list[str]:
    """Ask the main node how much the pool gains by a disk with this capacity."""
    return list(main.client.command("preview", {"action": "disk", "capacity_bytes": capacity_bytes})["lines"])


def _location(pool: _Pool) -> dict[Key, str]:
    """Return the main node's host and zone settings if they do not come from its configuration file, as when a systemd
    drop-in sets them. A derived host is never returned, because it must not be saved.
    """
    location: dict[Key, str] = {}
    starts = all_starts(pool.main.layout.state_dir(MAIN))
    if any(start.overrides.get("node.host") == pool.me.host for start in starts):
        location["node", "host"] = pool.me.host
    if pool.me.zone != pool.main.options.zone:
        location["node", "zone"] = pool.me.zone
    return location


def _capacity(main: Disk, folder: Path, request: Request) -> int:
    """Choose a new node's capacity in bytes from the disk's free space above `disk_floor`."""
    is_whole_disk = disk_settings.is_alone_on_its_disk(folder)
    room_bytes = disk_settings.free_bytes(request.place) - main.options.disk_floor_bytes
    return disk_settings.choose_capacity(room_bytes, request.capacity_bytes, is_whole_disk=is_whole_disk)


def _create(disk: Disk, secret: bytes) -> None:
    make_data_folder(disk.folder, account.owner(disk.layout))
    with hold_folder(disk.folder) as held:
        store_secret(held, secret)
        open_identity(held)


def _plan_known(disk: Disk, pool: _Pool, request: Request, plan: Plan) -> None:
    """Check that a configured disk still holds its node. If that node has missed a rotation, add the step that gives it
    the pool's new secret.
    """
    if request.name not in (None, disk.name):
        raise UsageError(f"this disk is already in use as {disk.name}; leave --name out. Nothing was changed")
    found = node_id(disk.folder)
    if not found:
        raise RefusedError(
            f"the node {disk.options.name} is not in {disk.folder}. Nothing was changed. Mount its disk. If that is "
            f"gone for good, first run: sudo ralnode disk remove {shlex.quote(disk.name)} --lost"
        )
    DataDirRecord(disk.folder, disk.layout.state_dir(disk.unit)).check()
    if pool.main.sees(found) or read_secret(disk.folder / SECRET_FILE, SECRET_BYTES) == pool.code.secret:
        return
    if all(node.id != found for node in pool.nodes):
        raise RefusedError(f"{disk.unit} in {disk.folder} is a node of another pool. Nothing was changed")

    def renew() -> None:
        units.systemctl("stop", disk.unit)
        with hold_folder(disk.folder.resolve()) as held:
            replace_secret(held, pool.code.secret)

    plan.steps.append(Step(f"give {disk.options.name} the pool's new secret", renew))


def _start_steps(disk: Disk, pool: _Pool) -> list[Step]:
    """Return the steps that start the disk's unit, end any drain, and wait until the main node sees the disk's node."""
    layout, unit = disk.layout, disk.unit

    def start() -> None:
        share_with_service(layout, disk.config)  # an interruption may have come between writing and this
        if units.show(unit, "ActiveState") in ("inactive", "failed"):
            move_node(disk.folder, disk.folder, account.owner(layout))  # gives it what root has written there
        node_migration.record_node(layout, unit, disk.folder)
        for each, step in data_folder_dropin.steps(layout):
            if each == unit and not step.is_done():
                step.do()
        units.reload_units()
        node_units.copy_address_filter(MAIN, unit)
        units.start_now_and_at_boot(f"{unit}.service")

    def has_joined() -> bool:
        node = disk.status()
        return node is not None and not node.draining and pool.main.sees(node.id)

    def join() -> None:
        wait_until(lambda: disk.status() is not None, f"{unit} did not answer")
        disk.client.command("drain", {"draining": False})
        disk.client.command("hint_peer", {"addresses": list(map(str, _addresses(pool)))})
        wait_until(has_joined, f"{unit} runs, but has not met the main node (see sudo journalctl -u {unit})")

    is_started = disk.status() is not None and units.show(unit, "UnitFileState") == "enabled"
    return [
        Step(f"start {unit}, now and at every boot", start, lambda: is_started and disk.status() is not None),
        Step(f"put {disk.options.name} to use in the pool of {pool.me.name}", join, has_joined),
    ]


def _addresses(pool: _Pool) -> list[Address]:
    """List the addresses at which the main node listens. A loopback address stays valid when the machine's address
    changes.
    """
    options = pool.main.options
    host = {"": "127.0.0.1", "0.0.0.0": "127.0.0.1", "::": "::1"}.get(options.listen_host, options.listen_host)
    return [*([Address(host, options.transport_port)] if options.transport_port else []), *pool.code.addresses]


def _resize_step(disk: Disk, size_bytes: int) -> Step:
    """Return the step that sets the capacity of the disk's running node."""
    return Step(
        f"set its capacity to {format_size(size_bytes)}",
        lambda: disk.client.command("capacity", {"capacity_bytes": size_bytes}),
        lambda: (node := disk.status()) is not None and node.capacity_bytes == size_bytes,
    )

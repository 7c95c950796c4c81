"""Implements `ralnode join`, which stores a pool's secret in this machine's data folder or tells a running member about
peers.
"""

from __future__ import annotations

import os
import sys
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer
from rich.text import Text

from ralnode.api import RefusedError, UnavailableError
from ralnode.api.machines import by_host, unit_of_copies
from ralnode.api.quantities import format_size
from ralnode.cli.client import NodeClient
from ralnode.cli.commands.capacity import parse_capacity
from ralnode.cli.commands.stop import wait_until_gone
from ralnode.cli.commands.storage import FULL_ACCESS
from ralnode.cli.context import data_dir, global_options, load_config, node_client
from ralnode.cli.option_checks import refuse_given
from ralnode.cli.output import show
from ralnode.cli.secret_arguments import read_secret
from ralnode.cli.text import clean, count, files
from ralnode.control.protocol.answers import NodesAnswer
from ralnode.internal.layout import Layout
from ralnode.internal.node_room import NodeRoom, ask_room, describe_room, describe_shortage, measure_room

if TYPE_CHECKING:
    from ralnode.identity.data_dir import DataDir
    from ralnode.identity.join_code import JoinCode

_STORES_ALREADY: Final = (
    "this machine is a member already, and may have copies that the pool needs. Nothing was changed. "
    "Leave --no-storage out, and run `ralnode storage off` while its node is online"
)


@dataclass(frozen=True, slots=True)
class Joined:
    """The result of a join. `state` is `stored` (the user must start the node), `started` (the service runs with the
    secret) or `told` (the running node was a member already and has been given the addresses).
    """

    state: str
    data_dir: str
    addresses: tuple[str, ...]
    room: NodeRoom
    warning: str = ""
    """The caution for a machine that joins without storage."""


def command(
    ctx: typer.Context,
    code: Annotated[
        list[str],
        typer.Argument(metavar="CODE", help="From `ralnode invite` on another machine; - reads standard input."),
    ],
    capacity: Annotated[
        str,
        typer.Option(
            metavar="SIZE",
            help="How much space this machine shares, such as 500GB; less while its disk lacks the room.",
            show_default="half of what is free; at most 10 GB with --no-storage",
        ),
    ] = "",
    run: Annotated[
        bool | None,
        typer.Option(
            "--run/--no-run",
            help="Then run the node here in the foreground.",
            show_default="in a terminal, if there is no service",
        ),
    ] = None,
    again: Annotated[
        bool, typer.Option("--again", help="Join again after `ralnode rotate`; this machine keeps its data.")
    ] = False,
    no_storage: Annotated[
        bool, typer.Option("--no-storage", help="Join as a laptop, which keeps no copies for others and may be away.")
    ] = False,
) -> None:
    """Then starts the node: as a service if ralnode is installed as one, otherwise in the foreground. A node that is already
    running here is restarted if it is still empty and on its own. If it belongs to another pool, nothing is changed.

    Every member can read and erase everything, with --no-storage too. Other people's computers should use WebDAV or SMB.

    \b
    Examples:
      ralnode join ral1abc… --capacity 500GB
      sudo ralnode join ral1abc…       where ralnode is installed as a service
      ralnode join ral1abc… --no-run
      ralnode join ral1abc… --no-storage
      ralnode join ral1abc… --again    after ralnode rotate on another machine
    """
    from ralnode.cli import systemd_service
    from ralnode.identity.join_code import JoinCode

    refuse_given(ctx, "--node", because="run this on the machine that is to join")
    pasted = " ".join(read_secret(word) for word in code if word not in ("sudo", "ralnode", "join"))
    found = JoinCode.decode(pasted)
    folder = data_dir(ctx)
    options = load_config(ctx).node
    capacity_bytes = _checked_capacity(capacity) if capacity else None
    state = _join(ctx, found, folder, again=again, as_laptop=no_storage)
    if capacity_bytes and state == "told":
        node_client(ctx).command("capacity", {"capacity_bytes": capacity_bytes})
    elif capacity_bytes:
        _store_capacity(folder, capacity_bytes, options.capacity_bytes)
    is_usual = global_options(ctx).config is None and global_options(ctx).socket is None
    if state == "stored" and run is not True and is_usual and systemd_service.start(os.environ):
        state = "started"
    at_terminal = sys.stdout.isatty() and not global_options(ctx).json
    runs = state == "stored" and (at_terminal if run is None else run)
    warning = f"A laptop keeps no copies for others. {FULL_ACCESS}" if no_storage else ""
    room = None if state == "stored" else ask_room(node_client(ctx), folder)
    if room is None:
        room = measure_room(folder, options.disk_floor_bytes, capacity_bytes)
    addresses = tuple(map(str, found.addresses))
    show(ctx, Joined(state, str(folder), addresses, room, warning), partial(_format, runs=runs))
    if runs:
        from ralnode.node import run_command

        ctx.invoke(run_command.command, ctx=ctx)


def _checked_capacity(text: str) -> int:
    """Parse `--capacity` into bytes, and raise RalnodeError if no node could have it. The node fits it to its disk."""
    from ralnode.blocks.capacity import refusal

    capacity_bytes = parse_capacity(text)
    if reason := refusal(None, capacity_bytes):
        raise RefusedError(f"cannot set the capacity to {format_size(capacity_bytes)}: {reason}. Nothing was changed")
    return capacity_bytes


def _store_capacity(folder: Path, capacity_bytes: int, configured_bytes: int | None) -> None:
    """Save a stopped node's capacity, which then applies until the configuration names another."""
    from ralnode.cli import systemd_service
    from ralnode.identity.data_dir import DataDir

    with DataDir(folder) as opened:
        # This records the configured value as seen. Otherwise the next start would take it for the newer choice.
        opened.wanted_capacity(configured_bytes)
        opened.declare_capacity(capacity_bytes)
    systemd_service.chown_to_folder_owner(folder)


def _join(ctx: typer.Context, found: JoinCode, folder: Path, *, again: bool, as_laptop: bool) -> str:
    """Join with this code, and return the state for `Joined`. Raise RalnodeError if the join is refused or fails."""
    from ralnode.identity.join_code import JoinCode

    client = node_client(ctx)
    try:
        mine = JoinCode.decode(client.command("invite")["code"])
    except UnavailableError:
        store(folder, found, again=again, as_laptop=as_laptop)
        return "stored"
    if as_laptop and (again or mine.secret == found.secret) and client.command("storage")["is_storing"]:
        raise RefusedError(_STORES_ALREADY)
    if mine.secret == found.secret:
        if found.addresses:
            client.command("hint_peer", {"addresses": list(map(str, found.addresses))})
        return "told"
    _check_outlives_the_node(folder, again=again)
    if again:
        wait_until_gone(int(client.command("stop")["pid"]))
    else:
        _leave_empty_cluster(client, folder)
    store(folder, found, again=again, as_laptop=as_laptop)
    return "stored"


def _check_outlives_the_node(folder: Path, *, again: bool) -> None:
    """Raise RefusedError if the node is a container's first process. Stopping it would end this command before anything
    is saved.
    """
    from ralnode.identity.data_dir import LOCK_FILE

    lock = folder / LOCK_FILE
    if not lock.exists() or lock.read_text(encoding="utf-8").strip() != "1":
        return
    if again:
        how = "docker compose stop; docker compose run --rm ralnode join CODE --again --no-run; docker compose up -d"
    else:
        how = "docker compose down --volumes (deletes what this node has), set RALNODE_JOIN_CODE, then docker compose up -d"
    raise RefusedError(
        f"the node here runs in a container, which ends when the node stops. Nothing was changed. Instead: {how}"
    )


def _leave_empty_cluster(client: NodeClient, folder: Path) -> None:
    """Leave the running node's present pool. Raise RefusedError unless that pool has one node and no files."""
    from ralnode.identity.identity import SECRET_FILE

    nodes, sources = client.ask(NodesAnswer, "nodes").nodes, client.command("entries")["entries"]
    if len(nodes) > 1 or sources:
        unit = unit_of_copies(nodes)
        members = count(len(by_host(nodes) if unit == "machine" else nodes), unit)
        raise RefusedError(
            f"the node running here belongs to another pool, with {members} and {files(len(sources))}. "
            "Nothing was changed. If it is the same pool after `ralnode rotate`, add --again. Otherwise stop this node, and "
            "use another data folder for the new pool ([node] data_dir)"
        )
    wait_until_gone(int(client.command("stop")["pid"]))
    (folder / SECRET_FILE).unlink(missing_ok=True)


def store(folder: Path, code: JoinCode, *, again: bool = False, as_laptop: bool = False) -> None:
    """Save the secret and the peers' addresses in the data folder, whose lock keeps a node from starting meanwhile."""
    from ralnode.cli import systemd_service
    from ralnode.identity.data_dir import DataDir
    from ralnode.identity.data_dir_record import DataDirRecord
    from ralnode.identity.identity import replace_secret, store_secret

    DataDirRecord.of(folder, os.environ).check()
    with DataDir(folder) as opened:
        if as_laptop and not opened.is_laptop():
            _make_laptop(opened, code, again=again)
        save_secret = replace_secret if again else store_secret
        save_secret(folder, code.secret)
        opened.remember_hints(code.addresses)
    systemd_service.chown_to_folder_owner(folder)


def _make_laptop(data: DataDir, code: JoinCode, *, again: bool) -> None:
    """Make a new member a laptop. Raise RefusedError if the node has run in this pool: only a running node can check
    that the others have room for its copies.
    """
    from ralnode.blocks.capacity import LAPTOP_CAPACITY_BYTES
    from ralnode.identity.identity import KEY_FILE, SECRET_FILE, store_secret

    has_secret = (data.path / SECRET_FILE).exists()
    has_run = (data.path / KEY_FILE).exists()
    if has_secret and not again:
        store_secret(data.path, code.secret)  # raises if the node belongs to another pool
    if has_secret and has_run:
        raise RefusedError(_STORES_ALREADY)
    data.declare_laptop(True)
    if has_run and (data.wanted_capacity(None) or 0) > LAPTOP_CAPACITY_BYTES and not data.is_capacity_configured():
        data.declare_capacity(LAPTOP_CAPACITY_BYTES)  # the empty service had taken half of the disk


def _format(joined: Joined, *, runs: bool) -> Text:
    lines = [_format_state(joined, runs=runs), Text(clean(describe_room(joined.room)))]
    service_config = Layout().config if joined.state == "started" else None
    warnings = (describe_shortage(joined.room, service_config), joined.warning)
    lines += [Text(warning, "yellow") for warning in warnings if warning]
    return Text("\n").join(lines)


def _format_state(joined: Joined, *, runs: bool) -> Text:
    where = f" (peers at {clean(', '.join(joined.addresses))})" if joined.addresses else ""
    if joined.state == "told":
        return Text(f"this machine is already a member of this pool{where}")
    if joined.state == "started":
        return Text(
            f"the pool's secret is saved in {clean(joined.data_dir)}{where}, and the service has restarted with it"
        )
    then = "The node is starting" if runs else "Start the node: ralnode run"
    return Text(f"the pool's secret is saved in {clean(joined.data_dir)}{where}. {then}")

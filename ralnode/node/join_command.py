"""Implements `ralnode join`, which stores a pool's secret in this machine's data folder or tells a running member about
peers.
"""

from __future__ import annotations

import os
import re
import sys
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final, NamedTuple

import typer
from rich.text import Text

from ralnode.api import RefusedError, UnavailableError
from ralnode.cli import systemd_service
from ralnode.cli.advice import with_sudo
from ralnode.cli.client import NodeClient
from ralnode.cli.commands.capacity import parse_capacity
from ralnode.cli.commands.storage import FULL_ACCESS
from ralnode.cli.context import data_dir, global_options, load_config, node_client
from ralnode.cli.option_checks import refuse_given
from ralnode.cli.output import show
from ralnode.cli.text import clean
from ralnode.internal.system.layout import Layout
from ralnode.internal.system.node_room import NodeRoom, ask_room, describe_room, describe_shortage, measure_room
from ralnode.protocol.socket_path import SYSTEM_SOCKET
from ralnode.util.phrases import join_words
from ralnode.util.quantities import format_size

if TYPE_CHECKING:
    from ralnode.core.config.schema import NodeOptions
    from ralnode.identity.join_code import JoinCode
    from ralnode.node.joining.leaving_steps import Invocation

_SIZE_UNIT: Final = re.compile(r"[kmgtp]i?b?", re.IGNORECASE)
_LEFT: Final = "Any users, access keys and settings that this machine had before joining no longer apply."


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
    """The caution for a machine that joins without storage, or that may lack the encryption which other members have."""
    reached: tuple[str, ...] = ()
    """The names of the other nodes that the running node has reached."""
    fault: str = ""
    """The sentences that say why the running node has reached no member, and what to check."""
    has_left_pool: bool = False
    """Whether the node has left an empty pool of its own."""


class _Request(NamedTuple):
    """The checked arguments of the command, and the node that they are about."""

    code: JoinCode
    options: NodeOptions
    capacity_bytes: int | None
    invocation: Invocation
    client: NodeClient
    again: bool
    is_laptop: bool
    no_encrypt: bool


def command(
    ctx: typer.Context,
    code: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[CODE]",
            help="From `ralnode invite` on another machine. As an argument, it shows in process lists and logs.",
            show_default="asked for, or read from standard input",
        ),
    ] = None,
    capacity: Annotated[
        str,
        typer.Option(
            metavar="SIZE",
            help="How much space this machine shares, such as 500GB; less while its disk lacks the room.",
            show_default="what `install` has chosen, else half of what is free; at most 10 GB with --no-storage",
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
    no_encrypt: Annotated[
        bool, typer.Option("--no-encrypt", help="Join with a plain data folder, although the pool has encrypted disks.")
    ] = False,
) -> None:
    """Then starts the node: as a service if ralnode is installed as one, otherwise in the foreground. The service also starts at
    every boot. The command waits up to ten seconds, and names the machines that the node has reached.

    A node that is still empty and on its own leaves its users, access keys and settings behind. If it has files or belongs to
    another pool, nothing is changed. While such a node runs, the command prints the steps for changing pools.
    The command also refuses while the node meets a clone of itself, and if the pool has encrypted disks but this node's
    folder is plain. `ralnode install --join` encrypts a new folder.

    Every member can read and erase everything, with --no-storage too. Other people's computers should use WebDAV or SMB.

    \b
    Examples:
      ralnode join --capacity 500GB
      sudo ralnode join       where ralnode is installed as a service
      ralnode join --no-run < code.txt
      ralnode join --no-storage
      ralnode join --again    after ralnode rotate on another machine
    """
    from ralnode.internal.join_code_input import read_join_code
    from ralnode.node.joining import running_node

    refuse_given(ctx, "--node", because="run this on the machine that is to join")
    words = [word for word in code or () if word not in ("sudo", "ralnode", "join")]
    words, capacity = _with_unit_of_capacity(words, capacity)
    found = read_join_code(words)
    options = load_config(ctx).node
    capacity_bytes = _checked_capacity(capacity) if capacity else None
    invocation = _describe_invocation(ctx, capacity, as_laptop=no_storage, no_encrypt=no_encrypt)
    request = _Request(found, options, capacity_bytes, invocation, node_client(ctx), again, no_storage, no_encrypt)
    if running_node.pass_addresses_if_same_secret(request.client, found, invocation, as_laptop=no_storage):
        joined = _update_member(request)
    else:
        joined = _enter_pool(ctx, request, may_start_service=not run)
    _report_and_run(ctx, joined, run=run)


def _update_member(request: _Request) -> Joined:
    """Apply the request to a running node that has the pool's secret already."""
    if request.capacity_bytes:
        request.client.command("capacity", {"capacity_bytes": request.capacity_bytes})
    if request.invocation.is_service and os.geteuid() == 0:
        systemd_service.enable()
    return _find_outcome(request, "told")


def _enter_pool(ctx: typer.Context, request: _Request, *, may_start_service: bool) -> Joined:
    """Check that the node may join, give it the pool's secret and its capacity, and start the service."""
    from ralnode.internal.pool_encryption import check_joining
    from ralnode.node.joining import running_node

    client, code, invocation, is_laptop = request.client, request.code, request.invocation, request.is_laptop
    if invocation.is_service:
        _check_service_folder(ctx)
    warning = ""
    if not (request.again or request.no_encrypt):
        # This refusal comes first, because it tells the owner how to save the node's files.
        running_node.check_may_leave(client, invocation, again=False, as_laptop=is_laptop)
        warning = check_joining(invocation.folder, code, request.options, is_laptop=is_laptop)
    has_left = running_node.change_secret(client, code, invocation, again=request.again, as_laptop=is_laptop)
    if request.capacity_bytes:
        _store_capacity(invocation.folder, request.capacity_bytes, request.options.capacity_bytes)
    state = "stored"
    if may_start_service and not invocation.global_options and systemd_service.start(os.environ):
        state = "started"
        running_node.check_inviter_is_no_clone(client, code)
    return _find_outcome(request, state, warning, has_left_pool=has_left)


def _find_outcome(request: _Request, state: str, warning: str = "", *, has_left_pool: bool = False) -> Joined:
    """Find out how much room the node has. If it runs, also wait for it to reach other members."""
    from ralnode.node.joining import running_node

    folder = request.invocation.folder
    if request.is_laptop:
        warning = f"A laptop keeps no copies for others. {FULL_ACCESS} {warning}".rstrip()
    room = None if state == "stored" else ask_room(request.client)
    if room is None:
        room = measure_room(folder, request.options.disk_floor_bytes, request.capacity_bytes)
    addresses = tuple(map(str, request.code.addresses))
    reached, fault = ((), "") if state == "stored" else running_node.await_members(request.client, request.code)
    return Joined(state, str(folder), addresses, room, warning, reached, fault, has_left_pool)


def _report_and_run(ctx: typer.Context, joined: Joined, *, run: bool | None) -> None:
    """Show the result. Then run a stopped node in the foreground, by default only in a terminal."""
    if run is None:
        run = sys.stdout.isatty() and not global_options(ctx).json
    runs = run and joined.state == "stored"
    show(ctx, joined, partial(_format, runs=runs))
    if runs:
        from ralnode.node import run_command

        ctx.invoke(run_command.command, ctx=ctx)


def _with_unit_of_capacity(words: list[str], capacity: str) -> tuple[list[str], str]:
    """Move the unit in `--capacity 500 GB` from the code's words to the capacity, and return both."""
    if capacity[-1:].isdigit() and words:
        if _SIZE_UNIT.fullmatch(words[0]):
            return words[1:], capacity + words[0]
        if _SIZE_UNIT.fullmatch(words[-1]):
            return words[:-1], capacity + words[-1]
    return words, capacity


def _checked_capacity(text: str) -> int:
    """Parse `--capacity` into bytes, and raise RalnodeError if no node could have it. The node fits it to its disk."""
    from ralnode.blocks.capacity import refusal

    capacity_bytes = parse_capacity(text)
    if reason := refusal(None, capacity_bytes):
        raise RefusedError(f"cannot set the capacity to {format_size(capacity_bytes)}: {reason}. Nothing was changed")
    return capacity_bytes


def _store_capacity(folder: Path, capacity_bytes: int, configured_bytes: int | None) -> None:
    """Save a stopped node's capacity, which then applies until the configuration names another."""
    from ralnode.identity.data_dir import DataDir

    with DataDir(folder) as opened:
        # This records the configured value as seen. Otherwise the next start would take it for the newer choice.
        opened.wanted_capacity(configured_bytes)
        opened.declare_capacity(capacity_bytes)


def _describe_invocation(ctx: typer.Context, capacity: str, *, as_laptop: bool, no_encrypt: bool) -> Invocation:
    from ralnode.node.joining.leaving_steps import Invocation

    given = global_options(ctx)
    repeated = []
    if given.config:
        repeated += ["--config", str(given.config)]
    if given.socket:
        repeated += ["--socket", str(given.socket)]
    arguments = []
    if capacity:
        arguments += ["--capacity", capacity]
    if as_laptop:
        arguments.append("--no-storage")
    if no_encrypt:
        arguments.append("--no-encrypt")
    return Invocation(data_dir(ctx), not repeated and _means_service(ctx), repeated, arguments)


def _means_service(ctx: typer.Context) -> bool:
    """Tell whether the command is about the service's node. That is so unless a user has set up a personal node."""
    from ralnode.identity.move_marker import is_occupied, read_marker

    if not systemd_service.is_default_node(os.environ):
        return False
    with suppress(UnavailableError):
        return node_client(ctx).socket_path() == SYSTEM_SOCKET
    if os.geteuid() == 0:
        return True
    folder = data_dir(ctx)
    has_own_node = os.access(folder, os.W_OK) and is_occupied(folder) and read_marker(folder) is None
    has_own_settings = load_config(ctx).path not in (None, Layout().config) and read_marker(folder) is None
    return not (has_own_node or has_own_settings)


def _check_service_folder(ctx: typer.Context) -> None:
    """Raise RalnodeError unless this user may change the service's data folder, and its node can start there."""
    from ralnode.identity.last_start import check_data_dir

    if os.geteuid() != 0:
        raise RefusedError("the service is installed here. Nothing was changed. Repeat this command with sudo")
    state = Layout().state_dir("ralnode")
    check_data_dir(load_config(ctx), {"STATE_DIRECTORY": str(state)})
    folder = data_dir(ctx)
    if folder != state and not folder.is_dir():
        raise RefusedError(
            f"the service's data folder {folder} does not exist. Nothing was changed. Mount its disk, run "
            "`sudo ralnode install`, and repeat this command"
        )


def _format(joined: Joined, *, runs: bool) -> Text:
    lines = [_format_state(joined, runs=runs), Text(clean(describe_room(joined.room)))]
    if joined.has_left_pool:
        lines.append(Text(_LEFT))
    service_config = Layout().config if joined.state == "started" else None
    warnings = (describe_shortage(joined.room, service_config), joined.warning, with_sudo(clean(joined.fault)))
    lines += [Text(warning, "yellow") for warning in warnings if warning]
    return Text("\n").join(lines)


def _format_state(joined: Joined, *, runs: bool) -> Text:
    from ralnode.node.joining.running_node import OWN_CODE

    where = f" (peers at {clean(', '.join(joined.addresses))})" if joined.addresses else ""
    reached = clean(join_words(joined.reached))
    if joined.state == "told" and reached:
        return Text(f"this machine is already a member of this pool, and has reached {reached}")
    if joined.fault == OWN_CODE:
        return Text("this machine is already a member of this pool")
    if joined.state == "told":
        return Text(f"this machine has this pool's secret already{where}")
    if joined.state == "started" and reached:
        return Text(f"this machine has joined {reached}; the service runs now and at every boot")
    if joined.state == "started":
        return Text(f"the pool's secret is saved in {clean(joined.data_dir)}; the service runs now and at every boot")
    then = "The node is starting" if runs else "Start the node: ralnode run"
    return Text(f"the pool's secret is saved in {clean(joined.data_dir)}{where}. {then}")

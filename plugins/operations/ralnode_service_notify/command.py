"""The command `ralnode notify`, which adds, lists, removes and tests the targets of notifications.

Each subcommand sends control commands to the node's service (service.py). The hidden `relay` runs relay.py for systemd.
"""

from __future__ import annotations

import getpass
import sys
import time
from typing import Annotated, Final

import typer
from rich.console import Group, RenderableType

from ralnode.api import ClusterStatus, Liveness, NodeStatus, NotFoundError, RalnodeError
from ralnode.cliapi.node import NodeClient, node_client
from ralnode.cliapi.terminal import global_options, grid, plain, show, with_sudo
from ralnode.util.quantities import format_duration
from ralnode_service_notify import relay
from ralnode_service_notify.model import Overview, TargetStatus, Trial
from ralnode_service_notify.targets import URL_CHARS_MAX

_SPREAD_SECONDS_MAX: Final = 10
"""The time that a test waits for a new target to reach another machine."""
_NONE_YET: Final = "Nobody is notified yet. See: ralnode notify add --help"

app = typer.Typer(rich_markup_mode="rich" if sys.stdout.isatty() else None)


@app.callback(invoke_without_command=True)
def overview(ctx: typer.Context) -> None:
    """Get a message when your files are not safe.

    One comes when a problem has lasted ten minutes, and one when it has ended. Set it up on any machine: all of them
    know the targets, and one that is online sends. Without a command it lists the targets.

    \b
    Examples:
      ralnode notify add
      ralnode notify add --heartbeat
      ralnode notify test
    """
    if ctx.invoked_subcommand is None:
        list_targets(ctx)


@app.command("add")
def add(
    ctx: typer.Context,
    url: Annotated[
        str, typer.Argument(metavar="URL", help="The target, which may contain a secret.", show_default="asked for")
    ] = "-",
    *,
    heartbeat: Annotated[
        bool, typer.Option("--heartbeat", help="Call it every five minutes, so a monitor notices when all are off.")
    ] = False,
) -> None:
    """Send messages to ntfy, by mail or to a webhook.

    It asks for the URL. For ntfy that is ntfy://ntfy.sh/TOPIC or ntfy://TOKEN@HOST/TOPIC, or ntfy+http://nas:8081/TOPIC
    without TLS. For mail it is smtp://USER:PASSWORD@HOST?to=me@example.org with STARTTLS, smtps:// for port 465, or
    smtp+plain:// for a relay without TLS or password. Any other https:// address is a webhook, which gets JSON.

    \b
    Examples:
      ralnode notify add
      ralnode notify add --heartbeat    for Healthchecks, Uptime Kuma and the like
      ralnode notify add < url-file
    """
    params = {"url": _read_url() if url == "-" else url, "heartbeat": heartbeat}
    added = node_client(ctx).ask(TargetStatus, "notify_add", params)
    show(ctx, added, lambda _: plain(with_sudo(f"Added {added.address}. Try it: ralnode notify test {added.id}")))


def _read_url() -> str:
    line = getpass.getpass("URL: ", sys.stderr) if sys.stdin.isatty() else sys.stdin.readline(2 * URL_CHARS_MAX)
    return line.strip()


@app.command("list")
def list_targets(ctx: typer.Context) -> None:
    """List the targets, without their secrets, and say which of them fail.

    \b
    Example:
      ralnode notify list --json
    """
    show(ctx, node_client(ctx).ask(Overview, "notify_list"), _table)


def _table(found: Overview) -> RenderableType:
    if not found.targets:
        return plain(with_sudo(_NONE_YET))
    table = grid("ID", "KIND", "TARGET", "WHEN")
    for each in found.targets:
        when = f"a problem lasts {format_duration(found.delay_seconds)}, or ends"
        when = f"every {format_duration(found.heartbeat_seconds)}" if each.kind == "heartbeat" else when
        table.add_row(*map(plain, (each.id, each.kind, f"{each.address} {each.name}".rstrip(), when)))
    return Group(table, *(plain(f"{each.id} fails {each.failure}", "yellow") for each in found.targets if each.failure))


@app.command("remove")
def remove(
    ctx: typer.Context, target_id: Annotated[str, typer.Argument(metavar="ID", help="From `ralnode notify list`.")]
) -> None:
    """Stop sending to a target, on every machine.

    \b
    Example:
      ralnode notify remove 3fa85f64
    """
    removed = node_client(ctx).ask(TargetStatus, "notify_remove", {"id": target_id})
    show(ctx, removed, lambda _: plain(f"Removed {removed.address}."))


@app.command("test")
def test(
    ctx: typer.Context,
    target_id: Annotated[str, typer.Argument(metavar="[ID]", help="Only this target.", show_default=False)] = "",
) -> None:
    """Send a test message from every machine that is online.

    Any of them may have to send a real one. Exits with 1 if a message failed.

    \b
    Examples:
      ralnode notify test
      ralnode notify test --node attic    from attic only
    """
    client = node_client(ctx)
    targets = [each for each in client.ask(Overview, "notify_list").targets if target_id in ("", each.id)]
    if not targets:
        raise NotFoundError("no target has this ID. See: ralnode notify list" if target_id else _NONE_YET)
    status = client.ask(ClusterStatus, "status")
    nodes = status.nodes if global_options(ctx).node else status.storing_nodes  # laptops send no notifications
    senders = [node for node in nodes if node.is_me or not (global_options(ctx).node or node.liveness is Liveness.LEFT)]
    trials = [_try(client.on(node.id), node, target) for target in targets for node in senders]
    show(ctx, {"trials": trials}, lambda _: _outcomes(trials))
    if any(each.outcome == "failed" for each in trials):
        raise typer.Exit(1)


def _try(client: NodeClient, node: NodeStatus, target: TargetStatus) -> Trial:
    """Send a test message to one target from one node, once that node knows the target."""

    def trial(outcome: str, reason: object = "") -> Trial:
        return Trial(node.name, target.id, target.address, outcome, str(reason))

    try:
        for _ in range(2 * _SPREAD_SECONDS_MAX):
            if any(each.id == target.id for each in client.ask(Overview, "notify_list").targets):
                break
            time.sleep(0.5)
    except RalnodeError as error:
        return trial("skipped", error)
    try:
        client.command("notify_test", {"id": target.id})
    except RalnodeError as error:
        return trial("failed", error)
    return trial("sent")


def _outcomes(trials: list[Trial]) -> RenderableType:
    table = grid("ID", "TARGET", "FROM", "RESULT")
    for each in trials:
        result = f"{each.outcome}: {each.reason}" if each.reason else each.outcome
        colour = {"sent": "green", "failed": "red"}.get(each.outcome, "yellow")
        table.add_row(*map(plain, (each.id, each.address, each.machine)), plain(result, colour))
    return table


@app.command("relay", hidden=True)
def run_relay() -> None:
    """Send one message for a node whose unit has no access to the internet. systemd runs this."""
    relay.serve(sys.stdin.buffer, sys.stdout.buffer)

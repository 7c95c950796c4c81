"""The commands `ralnode address` and `ralnode https`, which send the control commands of extension.py."""

from __future__ import annotations

import re
import sys
import time
from collections.abc import Sequence
from typing import Annotated, Any, Final

import typer

from ralnode.api import NotFoundError, RalnodeError, RefusedError, UsageError
from ralnode.cli.advice import with_sudo
from ralnode.cli.confirmation import Yes, confirm
from ralnode.cli.context import global_options, node_client
from ralnode.cli.output import show
from ralnode.cli.text import clean
from ralnode.internal.system import units
from ralnode.internal.system.layout import Layout
from ralnode.protocol.socket_path import SYSTEM_SOCKET
from ralnode_address.lease import daemon, unit
from ralnode_address.lease.subnet import parse_ip
from ralnode_address.messages import NO_KEY, AddressAnswer, MachineLine

LAYOUT: Final = Layout()
_HOLDER_SECONDS_MAX: Final = 30.0
_NO_NAME: Final = "The pool has no name. To give it one: ralnode address set NAME"

address = typer.Typer(rich_markup_mode="rich" if sys.stdout.isatty() else None)
https = typer.Typer(rich_markup_mode="rich" if sys.stdout.isatty() else None)


@address.callback(invoke_without_command=True)
def show_address(ctx: typer.Context) -> None:
    """One machine answers for the name on your network, and another takes over within 30 seconds if it fails.
    Without a command, this shows the address and the machines that can serve it.

    \b
    Examples:
      sudo ralnode address set ralnode --ip 192.168.1.250
      ralnode address
    """
    if ctx.invoked_subcommand is None:
        show(ctx, _ask(ctx), _format_address)


@address.command("set")
def set_name(
    ctx: typer.Context,
    name: Annotated[str, typer.Argument(metavar="NAME", help="The name, to which .local is added.")],
    ip: Annotated[
        str | None,
        typer.Option(metavar="ADDRESS", help="An unused IPv4 address of your network, which moves with the name."),
    ] = None,
    no_ip: Annotated[bool, typer.Option("--no-ip", help="Remove the pool's IP address.")] = False,
    yes: Yes = False,
) -> None:
    """Name the pool, unless another device has that name.

    Containers and VPN clients cannot use the name, so give them --ip. Choose an address that your router does not hand
    out. Run the same command with sudo on each machine that should take it. Without --ip, the pool keeps its IP address.

    \b
    Examples:
      ralnode address set ralnode        gives http://ralnode.local:9080/
      sudo ralnode address set ralnode --ip 192.168.1.250
    """
    if ip is not None and no_ip:
        raise UsageError("give either --ip or --no-ip. Nothing was changed")
    if re.fullmatch(r"\d+(\.\d+){3}", name, re.ASCII):
        raise UsageError(f"give a name too, as in `sudo ralnode address set ralnode --ip {name}`. Nothing was changed")
    _refuse_other_node(ctx)
    new_ip = None if ip is None else parse_ip(ip)
    before = _ask(ctx)
    if new_ip:
        try:
            unit.check_machine(LAYOUT, new_ip, is_pools_address=ip == before.ip)
        except RalnodeError:  # the same command on another machine may have leased the address meanwhile
            if _ask(ctx).ip != ip:
                raise
            unit.check_machine(LAYOUT, new_ip, is_pools_address=True)
    if no_ip:
        _check_unit_is_removable()
    if before.url.startswith("http://") and f"//{name.lower().removesuffix('.local')}.local:" not in before.url:
        confirm(f"end the bookmarks and links that begin with {clean(before.url)}", yes=yes)
    if before.ip and (no_ip or ip not in (None, before.ip)):
        confirm(f"disconnect the devices that use {clean(before.ip)}", yes=yes)
    ip_params = {"ip": ip} if new_ip else {"removes_ip": True} if no_ip else {}
    answer = _request(ctx, "set", name=name, **ip_params)
    if new_ip:
        unit.install(LAYOUT, new_ip, node_client(ctx).socket_path().absolute())
    if no_ip:
        _remove_unit()
    show(ctx, _await_holder(ctx, answer, awaits_lease=new_ip is not None), _format_address)


@address.command("off")
def remove_name(ctx: typer.Context, yes: Yes = False) -> None:
    """Remove the pool's name and its IP address. Each machine keeps its own address.

    \b
    Example:
      ralnode address off
    """
    _refuse_other_node(ctx)
    _check_unit_is_removable()
    before = _ask(ctx)
    if before.url.startswith("http://"):
        devices = f", and disconnect the devices that use {clean(before.ip)}" if before.ip else ""
        confirm(f"end the bookmarks and links that begin with {clean(before.url)}{devices}", yes=yes)
    answer = _request(ctx, "off")
    _remove_unit()
    show(ctx, answer, _format_address)


@address.command("lease", hidden=True)
def run_lease(
    ctx: typer.Context, ip: Annotated[str, typer.Argument(metavar="ADDRESS", help="The IPv4 address.")]
) -> None:
    """Keep an IP address on this machine while it holds the pool's name. The unit ralnode-address runs this.

    \b
    Example:
      sudo ralnode address lease 192.168.1.250
    """
    _refuse_other_node(ctx)
    unit.require_root("leasing an address")
    daemon.run(parse_ip(ip), global_options(ctx).socket or SYSTEM_SOCKET)


@https.callback(invoke_without_command=True)
def show_https(ctx: typer.Context) -> None:
    """This is experimental. Each device must install the pool's root certificate once, and plain HTTP stays open for
    the others. Without a command, this shows the root's fingerprint and the machines that have the certificate key.

    \b
    Examples:
      ralnode https enable
      ralnode https
    """
    if ctx.invoked_subcommand is None:
        show(ctx, _ask(ctx), _format_https)


@https.command("enable")
def enable(
    ctx: typer.Context,
    machines: Annotated[
        list[str] | None,
        typer.Argument(metavar="[NODE…]", help="The other machines that get the certificate key, by name or id."),
    ] = None,
    yes: Annotated[
        bool, typer.Option("--yes", "-y", help="Give the certificate key to the named machines without asking.")
    ] = False,
) -> None:
    """Turn HTTPS on, or give the certificate key to further machines.

    Only machines with the key serve the pool's name from then on, and whoever has the key can pose as the pool. Without
    names, you are asked about each machine. Compare its id with the one that `ralnode address` shows on that machine.

    \b
    Examples:
      ralnode https enable
      ralnode https enable attic cellar
    """
    before = _ask(ctx)
    me, known = before.me, before.machines
    if machines and known:
        chosen = [each for word in machines if (each := _find(known, word)).id != me]
        for each in chosen:
            confirm(f"give the key for HTTPS to {_describe(each)}", yes=yes)
    else:
        fit = [each for each in known if each.id != me and not each.has_key and each.obstacle in ("", NO_KEY)]
        if fit and (yes or not sys.stdin.isatty()):
            raise UsageError("name the machines that get the key, or only this one. Nothing was changed")
        chosen = [each for each in fit if typer.confirm(f"Give the key for HTTPS to {_describe(each)}?", err=True)]
    show(ctx, _change(ctx, "enable_https", node_ids=[each.id for each in chosen]), _format_https)


@https.command("disable")
def disable(ctx: typer.Context, yes: Yes = False) -> None:
    """Turn HTTPS off, and delete the certificate key on all machines.

    \b
    Example:
      ralnode https disable
    """
    if _ask(ctx).root_pem:
        confirm("delete the key for HTTPS, so that every device will need a new root certificate", yes=yes)
    advice = "HTTPS is off. Remove the pool's root certificate from every device that has it."
    show(ctx, _change(ctx, "disable_https"), lambda answer: f"{advice}\n{_format_address(answer)}")


@https.command("root")
def print_root(ctx: typer.Context) -> None:
    """Print the root certificate, which holds no secret.

    \b
    Example:
      ralnode https root > pool.crt
    """
    answer = _ask(ctx)
    if not answer.root_pem:
        raise NotFoundError("HTTPS is off, so the pool has no root certificate. See: ralnode https enable --help")
    show(ctx, answer, lambda found: found.root_pem.strip())


def _ask(ctx: typer.Context) -> AddressAnswer:
    return node_client(ctx).ask(AddressAnswer, "address_show")


def _change(ctx: typer.Context, action: str, **params: Any) -> AddressAnswer:
    """Make a change, and wait until a machine serves the resulting address."""
    _refuse_other_node(ctx)
    return _await_holder(ctx, _request(ctx, action, **params))


def _refuse_other_node(ctx: typer.Context) -> None:
    if global_options(ctx).node:
        raise RefusedError("this works on this machine only; leave --node out. Nothing was changed")


def _request(ctx: typer.Context, action: str, **params: Any) -> AddressAnswer:
    return node_client(ctx).ask(AddressAnswer, "address_change", {"action": action, **params})


def _await_holder(ctx: typer.Context, answer: AddressAnswer, *, awaits_lease: bool = False) -> AddressAnswer:
    """Wait briefly for a holder. With `awaits_lease`, also wait for this machine's unit, and for a machine with the lease."""

    def is_served() -> bool:
        if not any(each.is_holder for each in answer.machines):
            return False
        is_unit_ready = answer.lease.ip == answer.ip and not answer.lease.fault
        return not awaits_lease or (is_unit_ready and any(each.has_lease for each in answer.machines))

    deadline = time.monotonic() + _HOLDER_SECONDS_MAX
    while answer.url and not is_served() and time.monotonic() < deadline:
        time.sleep(0.5)
        answer = _ask(ctx)
    return answer


def _check_unit_is_removable() -> None:
    if LAYOUT.lease_unit.exists():
        unit.require_root("removing this machine's unit for the pool's IP address")


def _remove_unit() -> None:
    if LAYOUT.lease_unit.exists():
        units.remove(LAYOUT.lease_unit)


def _find(machines: Sequence[MachineLine], word: str) -> MachineLine:
    """Find a machine by its id, or else by its name, so that no name can stand in for another machine's id."""
    found = [each for each in machines if each.id == word] or [each for each in machines if each.name == word]
    if not found:
        raise NotFoundError(f"no storing machine is called {word[:80]!r}. Nothing was changed")
    if len(found) > 1:
        raise UsageError(f"{len(found)} machines are called {word[:80]!r}; use the id instead. Nothing was changed")
    return found[0]


def _describe(machine: MachineLine) -> str:
    return clean(f"{machine.name} at {machine.address} ({machine.id})")


def _describe_role(machine: MachineLine) -> list[str]:
    if machine.obstacle and not machine.is_holder:
        return [f"  {machine.name} cannot take over: {machine.obstacle}."]
    if machine.is_holder:
        role = "holds the name and the IP address" if machine.has_lease else "holds the name"
    else:
        role = "is no standby" if machine.shortcomings else "can take over"
    if not machine.shortcomings:
        return [f"  {machine.name} {role}."]
    heading = f"  {machine.name} {role}, but:" if machine.is_holder else f"  {machine.name} {role}:"
    return [heading, *(f"    {text}." for text in machine.shortcomings)]


def _format_address(answer: AddressAnswer) -> str:
    if not answer.url:
        return with_sudo(_NO_NAME)
    lines = [f"The pool's address: {answer.url}"]
    if answer.ip:
        lines.append(f"Its IP address: {answer.ip}")
    for each in answer.machines:
        lines += _describe_role(each)
    if not any(each.is_holder for each in answer.machines):
        lines.append("Warning: no machine answers for the name now.")
    elif sum(not each.obstacle for each in answer.machines) < 2:
        lines.append("Warning: no other machine can take over, so the address fails with that machine.")
    elif not any(each.is_standby for each in answer.machines):
        lines.append(
            "Warning: no other machine stands by, so a takeover would keep only a part of the pool's services."
        )
    if answer.ip and not any(each.has_lease for each in answer.machines):
        lines.append(f"Warning: no machine has {answer.ip} now.")
    if answer.alarm:
        lines.append(f"Warning: {answer.alarm}.")
    lines.append(f"This machine's id: {answer.me}")
    return "\n".join(map(clean, lines))


def _format_https(answer: AddressAnswer) -> str:
    if not answer.root_pem:
        return with_sudo(f"HTTPS is off. {'To turn it on: ralnode https enable' if answer.url else _NO_NAME}")
    lines = (
        f"The key for HTTPS was sent to: {', '.join(answer.key_recipients)}",
        f"On each device, install the root certificate from http{answer.url.removeprefix('https')}certificate",
        "Trust it only if the device shows this SHA-256 fingerprint:",
        f"  {answer.fingerprint[:48]}",
        f"  {answer.fingerprint[48:]}",
    )
    return "\n".join((_format_address(answer), *map(clean, lines)))

"""Carries out the owner's changes to the name and to HTTPS. The caller of each function holds the keeper's lock."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Sequence
from typing import Final

from ralnode.api import NodeInfo, NotFoundError, RalnodeError, RefusedError, UnavailableError
from ralnode.dag.cid import peer_id
from ralnode.engine.cluster.features import LEASED_ADDRESS
from ralnode_address.authority import CertifiedKey, make_authority, pem_of
from ralnode_address.campaign import Offer
from ralnode_address.keeper import AddressKeeper, wall_time
from ralnode_address.lease.subnet import parse_ip
from ralnode_address.peers import send
from ralnode_address.record import OFF, OWNER, RECIPIENT, parse_name

_DELIVERY_SECONDS: Final = 15.0
"""The time in which a recipient must catch up with the pool and store the key."""


async def set_name(keeper: AddressKeeper, text: str, ip: str = "", *, removes_ip: bool = False) -> None:
    """Name the pool, with the port of this machine's page, unless somebody else has that name.

    The pool keeps its IP address unless another is given, or `removes_ip` is set.
    """
    name, (_, port) = parse_name(text), keeper.page_listener()
    if name != keeper.record.name:
        _refuse_with_https(keeper)
    machines = (socket.gethostname(), *(each.name for each in keeper.node.engine.nodes()))
    if name in (f"{each.lower().partition('.')[0]}.local" for each in machines):
        raise RefusedError(f"{name} is the name of one of your machines. Nothing was changed. Choose another name")
    networks = await keeper.find_networks(keeper.record.ip)
    _refuse_unfit_machine(keeper, port)
    if stranger := await keeper.campaign.find_stranger(Offer(name, port, networks)):
        raise RefusedError(f"the device at {stranger} is called {name}. Nothing was changed. Choose another name")
    changes: dict[str, str | None] = {"name": f"{name}:{port}"}
    event = f"the pool was named {name}"
    if ip:
        await _allow_ip(keeper, ip)
        changes["ip"] = ip
        event += f", at {ip}"
    elif removes_ip:
        changes["ip"] = None
        event += ", without an IP address"
    await _write(keeper, changes, event)


async def _allow_ip(keeper: AddressKeeper, ip: str) -> None:
    """Activate the feature for an IP address. Raise RalnodeError if the pool or this machine cannot have this one."""
    parse_ip(ip)
    for info in keeper.node.engine.nodes():
        if any(address.host == ip for address in info.addresses):
            raise RefusedError(f"{ip} is the address of {info.name}. Nothing was changed. Choose an unused address")
    if obstacle := keeper.listening_obstacle():
        raise RefusedError(f"this machine cannot serve the pool's IP address: {obstacle}. Nothing was changed")
    await keeper.node.admin.require_feature(LEASED_ADDRESS, "an IP address for the pool")


async def remove_name(keeper: AddressKeeper) -> None:
    _refuse_with_https(keeper)
    await _write(keeper, {"name": None, "ip": None}, "the pool's name was removed")


async def enable_https(keeper: AddressKeeper, node_ids: Sequence[str]) -> None:
    """Make the authority unless the pool has one, and send its key to the given machines."""
    record, me = keeper.record, keeper.node.engine.me
    if not record.name:
        raise RefusedError("HTTPS needs a name for the pool. Nothing was changed. Run `ralnode address set NAME` first")
    recipients = [_find_recipient(keeper, each) for each in dict.fromkeys(node_ids) if each != peer_id(me.id)]
    intermediate = keeper.keys.intermediate if record.root else await _create_authority(keeper)
    if not intermediate:
        raise RefusedError(
            "HTTPS is on, but this machine lacks its key. Nothing was changed. Run this on a machine that has the key "
            "(see `ralnode https`), or start again with `ralnode https disable`"
        )
    failures = await asyncio.gather(*(_send_key(keeper, each, intermediate) for each in recipients))
    if failed := ", ".join(filter(None, failures)):
        raise UnavailableError(f"HTTPS is on, but its key did not reach {failed}. Repeat this command later")


async def disable_https(keeper: AddressKeeper) -> None:
    await _write(keeper, {**dict.fromkeys(keeper.record.recipients), "root": OFF}, "HTTPS was disabled")


async def receive_key(keeper: AddressKeeper, pem: str) -> None:
    root = keeper.record.root
    intermediate = CertifiedKey.parse(pem.encode(errors="replace"), root) if root else None
    if not intermediate:
        raise RefusedError("the key does not belong to the receiving machine's root certificate")
    await asyncio.to_thread(keeper.keys.keep, intermediate)
    await keeper.refresh()
    keeper.node.log_event("info", "this machine was given the key for HTTPS")


async def _create_authority(keeper: AddressKeeper) -> CertifiedKey:
    """Make the authority. Its key is stored before its root is published, so a crash leaves no root without a key."""
    _refuse_unfit_machine(keeper, keeper.record.port)
    me = keeper.node.engine.me
    root, intermediate = make_authority(keeper.record.name, wall_time())
    await asyncio.to_thread(keeper.keys.keep, intermediate)
    changes = {"root": pem_of(root).decode(), RECIPIENT + peer_id(me.id): me.name}
    await _write(keeper, {**dict.fromkeys(keeper.record.recipients), **changes}, "HTTPS was enabled")
    return intermediate


def _find_recipient(keeper: AddressKeeper, node_id: str) -> NodeInfo:
    """Find a node by its id alone, because any member can give itself any name."""
    engine = keeper.node.engine
    found = next((each for each in engine.nodes() if peer_id(each.id) == node_id and not each.laptop), None)
    if not found:
        raise NotFoundError(f"no storing machine has the id {node_id[:80]!r}. Nothing was changed")
    if found.id not in engine.live():
        raise UnavailableError(f"{found.name} is offline. Nothing was changed")
    return found


async def _send_key(keeper: AddressKeeper, recipient: NodeInfo, intermediate: CertifiedKey) -> str:
    """Send the key, and describe a failure. The recipient is recorded first, as the key may arrive despite an error."""
    node = keeper.node
    try:
        await node.api.change_pool_settings(OWNER, {RECIPIENT + peer_id(recipient.id): recipient.name})
        await send(node, recipient.id, "address_key", {"pem": intermediate.pem.decode()}, _DELIVERY_SECONDS)
    except RalnodeError as error:
        return f"{recipient.name} ({error})"
    node.log_event("info", f"the key for HTTPS was given to {recipient.name}")
    return ""


def _refuse_with_https(keeper: AddressKeeper) -> None:
    if keeper.record.root:
        raise RefusedError(
            f"the pool's certificates are for {keeper.record.name} only. Nothing was changed. "
            "Run `ralnode https disable` first"
        )


def _refuse_unfit_machine(keeper: AddressKeeper, port: int) -> None:
    if obstacle := keeper.machine_obstacle(port) or keeper.clock_fault():
        raise RefusedError(f"this machine cannot serve the pool's address: {obstacle}. Nothing was changed")


async def _write(keeper: AddressKeeper, changes: dict[str, str | None], event: str) -> None:
    await keeper.node.api.change_pool_settings(OWNER, changes)
    keeper.node.log_event("info", event)

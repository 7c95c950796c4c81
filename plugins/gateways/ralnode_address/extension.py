"""Connects the address plugin to a running node: its control commands, its alarm and its line in the status."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from functools import cached_property
from typing import Final, cast, override

from ralnode.api import ClusterStatus, NodeCommand, NodeId, NodeInfo, UsageError
from ralnode.api.problems import ADDRESS_FAILING, Problem
from ralnode.control.access import ControlAccess
from ralnode.dag.cid import peer_id
from ralnode.internal.extension import NodeExtension
from ralnode.internal.jobs import LEASE, Job
from ralnode.status.text import with_remarks
from ralnode_address import changes, trials
from ralnode_address.authority import fingerprint_of
from ralnode_address.keeper import AddressKeeper
from ralnode_address.messages import (
    AddressAnswer,
    Candidacy,
    ChangeParams,
    KeyParams,
    LeaseAnswer,
    LeaseReport,
    MachineLine,
    TrialAnswer,
    TrialParams,
)
from ralnode_address.peers import ask_candidacies, catch_up
from ralnode_address.standbys import find_holder, serves_drive

NO_STANDBY: Final = "No machine stands by for the SMB shares at the pool's address; `ralnode address` says why."


def keeper_of(node: ControlAccess) -> AddressKeeper:
    return next(each.keeper for each in node.extensions if isinstance(each, AddressExtension))


async def show(node: ControlAccess, _params: object = None) -> AddressAnswer:
    """Show the pool's address, and the machines that can serve it."""
    keeper = keeper_of(node)
    async with keeper.lock:
        await keeper.refresh()
    record, address = keeper.record, keeper.address
    if not record.name:
        return AddressAnswer()
    candidacies = await ask_candidacies(node) | {node.identity.id: keeper.candidacy()}
    shortcomings = keeper.find_shortcomings(candidacies)
    standbys = _find_standbys(candidacies, shortcomings)
    machines = []
    for info in sorted(node.engine.nodes(), key=lambda each: each.name):
        if not info.laptop and (own := candidacies.get(info.id)):
            if own.obstacle and _is_further_disk(info, node.engine.nodes()):
                continue  # it has no page, and its machine has a line of its own
            host = info.addresses[0].host if info.addresses else ""
            line = MachineLine(
                peer_id(info.id),
                info.name,
                host,
                is_holder=own.held_url == address.url,
                has_key=own.has_key,
                obstacle=own.obstacle,
                is_standby=info.id in standbys,
                shortcomings=tuple(shortcomings.get(info.id, ())),
                has_lease=own.lease.is_leased,
            )
            machines.append(line)
    fingerprint = fingerprint_of(record.root) if record.root else ""
    me = peer_id(node.identity.id)
    recipients = tuple(sorted(record.recipients.values()))
    return AddressAnswer(
        address.url,
        tuple(machines),
        address.root_pem,
        fingerprint,
        recipients,
        me,
        keeper.alarm(),
        record.ip,
        keeper.lease.report,
    )


def _find_standbys(candidacies: Mapping[NodeId, Candidacy], shortcomings: Mapping[NodeId, list[str]]) -> list[NodeId]:
    holder = find_holder(candidacies)
    return [node for node, texts in shortcomings.items() if holder and node != holder and not texts]


def _is_further_disk(info: NodeInfo, nodes: Iterable[NodeInfo]) -> bool:
    return any(info.host and other.host == info.host and info.name.startswith(f"{other.name}-") for other in nodes)


async def change(node: ControlAccess, params: ChangeParams) -> AddressAnswer:
    """Set or remove the pool's name, or turn HTTPS on or off."""
    keeper = keeper_of(node)
    await catch_up(node)  # a machine that has missed `https enable` must not make a second authority
    async with keeper.lock:
        await keeper.refresh()
        match params.action:
            case "set":
                await changes.set_name(keeper, params.name, params.ip, removes_ip=params.removes_ip)
            case "off":
                await changes.remove_name(keeper)
            case "enable_https":
                await changes.enable_https(keeper, params.node_ids)
            case "disable_https":
                await changes.disable_https(keeper)
            case _:
                raise UsageError("the action is set, off, enable_https or disable_https. Nothing was changed")
    return await show(node)


async def tell_candidacy(node: ControlAccess, _params: object) -> Candidacy:
    """Tell another node whether this one holds the pool's name, or could."""
    return keeper_of(node).candidacy()


async def try_neighbour(node: ControlAccess, params: TrialParams) -> TrialAnswer:
    """Try the services of a peer on this machine's LAN."""
    return await trials.carry_out(params, keeper_of(node).networks)


async def take_lease_report(node: ControlAccess, report: LeaseReport) -> LeaseAnswer:
    """Take the report of the root unit, and tell it whether this machine should have the pool's IP address."""
    keeper = keeper_of(node)
    keeper.lease.take(report)
    return LeaseAnswer(keeper.should_lease())


async def take_key(node: ControlAccess, params: KeyParams) -> Candidacy:
    """Store the key for HTTPS that another node sends. No command asks for that key."""
    keeper = keeper_of(node)
    await catch_up(node)
    async with keeper.lock:
        await keeper.refresh()
        await changes.receive_key(keeper, params.pem)
    return keeper.candidacy()


class AddressExtension(NodeExtension):
    """The extension that every node loads. Like a control command, it also uses the node's page and transport."""

    commands = (
        NodeCommand("address_show", show, from_peer=True, from_page=True),
        NodeCommand("address_change", change, ChangeParams),  # it sends the key, so neither peers nor the page may ask
        NodeCommand("address_candidacy", tell_candidacy, from_peer=True),
        NodeCommand("address_trial", try_neighbour, TrialParams, from_peer=True),
        NodeCommand("address_key", take_key, KeyParams, from_peer=True),
        NodeCommand("address_lease", take_lease_report, LeaseReport),
    )

    @cached_property
    def keeper(self) -> AddressKeeper:
        return AddressKeeper(cast("ControlAccess", self.node))

    @override
    async def run(self) -> None:
        await self.keeper.run()

    @override
    def problems(self) -> Iterator[Problem]:
        if alarm := self.keeper.alarm():
            yield Problem(ADDRESS_FAILING, text=alarm)

    @override
    def amend_status(self, status: ClusterStatus) -> ClusterStatus:
        url = self.keeper.address.url
        if not url:
            return status
        remarks = [NO_STANDBY] if self._lacks_standby() else []
        return replace(with_remarks(status, remarks), pool_url=url)

    def _lacks_standby(self) -> bool:
        """Tell whether the pool has SMB and a holder, but no machine that stands by."""
        keeper = self.keeper
        if not keeper.drive.pool_has_smb or None in keeper.rivals.peers().values():
            return False
        candidacies = keeper.candidacies()
        return bool(find_holder(candidacies)) and not _find_standbys(candidacies, keeper.find_shortcomings(candidacies))

    @override
    def jobs(self) -> Iterable[Job]:
        return [Job(LEASE)] if self.keeper.lease.has_reported else []

    def is_drive_served(self) -> bool:
        """Implement `DriveElection`."""
        return any(each.held_url and serves_drive(each) for each in self.keeper.candidacies().values())

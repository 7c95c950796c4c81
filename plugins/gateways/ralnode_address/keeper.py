"""`AddressKeeper` applies the pool's address on one node. It follows the settings, keeps the certificate fresh, tells the page
and the gateways, and judges whether this machine may hold the name.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Final
from urllib.parse import urlsplit

from ralnode.api import LocalError, NodeId, RalnodeError, problems
from ralnode.api.lan import ANY
from ralnode.control.access import ControlAccess
from ralnode.core.clock import clock, seconds_since_boot
from ralnode.internal.entrances.pool_address import AddressUser, PlainPage, PoolAddress
from ralnode.internal.pool_drive import SMB_PORT, Drive, DriveServer
from ralnode.util.ticks import next_tick
from ralnode_address import standbys
from ralnode_address.authority import pem_of
from ralnode_address.campaign import Campaign, Offer
from ralnode_address.key_files import KeyFiles
from ralnode_address.lease.state import LeaseState
from ralnode_address.messages import NO_KEY, PAGE, SMB, Candidacy
from ralnode_address.networks import Networks, find_networks
from ralnode_address.record import OWNER, AddressRecord
from ralnode_address.responder import FloatingAddress
from ralnode_address.rivals import Rivals

POLL_SECONDS: Final = 1.0
ALARM_SECONDS: Final = 30.0
"""A fault of the address that lasts this long raises an alarm. A takeover needs less."""
DOUBT_SECONDS_MAX: Final = 300.0
"""The time for which a machine that may lack recent changes leaves the name alone, in the hope that a peer returns."""
_LINK_SECONDS: Final = 5.0
"""The time for which a holder waits for its link to return. No standby claims the name that soon."""
_EXPIRY_NOTICE: Final = timedelta(days=60)
_FAILED_DISK: Final = (problems.DISK_GONE, problems.UNREADABLE)
_REFUSES_CHANGES: Final = (*problems.DISK_KINDS, problems.NAMES_TOO_LARGE)


def wall_time() -> datetime:
    return datetime.fromtimestamp(clock().unix_ms / 1000, UTC)


class AddressKeeper:
    """The state of the pool's address on one node."""

    def __init__(self, node: ControlAccess) -> None:
        self.node = node
        self.record = AddressRecord()
        self.address = PoolAddress()
        self.keys = KeyFiles(node.data.path)
        self.drive = Drive()
        self.lease = LeaseState()
        self.networks = Networks()
        self._networks_at = 0.0
        self.rivals = Rivals(node)
        self.campaign = Campaign(node, self.rivals, self._offer, self.candidacy)
        self.lock = asyncio.Lock()
        """The lock for `refresh` and for every change, so that an outdated record never deletes a new key."""
        self._key_fault = ""
        self._well_at = seconds_since_boot()
        """The latest time at which `_service_fault` found nothing."""
        self._applied_change_count: int | None = None
        """The namespace's count of changes when the settings in `record` were read."""

    async def run(self) -> None:
        """Work until cancelled. The election has its own task, so that a hanging disk cannot stop it."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.campaign.run())
            tasks.create_task(self._repeat(self._ask_rivals))
            tasks.create_task(self._repeat(self._be_tried))
            tasks.create_task(self._repeat(self._watch_service))
            while True:
                with suppress(RalnodeError):  # while the namespace cannot be read, the last record stays
                    async with self.lock:
                        await self.refresh()
                await self._wait_for_work()

    async def _wait_for_work(self) -> None:
        """Wait for a change of the namespace. If the pool has a name or its keys have a fault, wait only one tick."""
        while True:
            await next_tick(POLL_SECONDS)
            has_changed = self._applied_change_count != self.node.namespace_db.change_count
            if has_changed or self.record.name or self._key_fault:
                return

    async def refresh(self) -> None:
        """Read the settings and apply them. The caller holds `lock`. Raises RalnodeError."""
        change_count = self.node.namespace_db.change_count
        record = self.record
        if change_count != self._applied_change_count:
            record = AddressRecord.parse(await self.node.api.pool_settings(OWNER))
        now = None if self.node.engine.clock_fault(clock()) else wall_time()
        are_keys_due = record.root and not self.keys.has_fresh_leaf(now)
        if are_keys_due or record != self.record or self._key_fault:
            try:
                await asyncio.to_thread(self.keys.refresh, record, now)
                self._key_fault = ""
            except (OSError, RalnodeError) as error:
                self._key_fault = f"the keys for HTTPS cannot be updated: {error}"
        if record.name:
            await self.find_networks(record.ip)
            await self._ask_for_drive(needs_all_addresses=bool(record.ip))
        root_pem = pem_of(record.root).decode() if record.root else ""
        self.record, self.address = record, PoolAddress(record.name, record.port, root_pem, self.keys.tls, record.ip)
        self._applied_change_count = change_count
        for each in (*self.node.pages, *self.node.gateways):
            if isinstance(each.service, AddressUser):
                each.service.use_pool_address(self.address)

    async def _ask_for_drive(self, *, needs_all_addresses: bool) -> None:
        for extension in self.node.extensions:
            if isinstance(extension, DriveServer):
                with suppress(OSError):  # the last state stays while the process is short of files
                    self.drive = await extension.describe_drive(needs_all_addresses=needs_all_addresses)

    async def find_networks(self, pool_ip: str) -> Networks:
        """Look up the addresses at which the LANs reach this machine's page."""
        host, port = self.page_listener()
        with suppress(OSError):  # the last addresses stay while the process is short of files
            found = await asyncio.to_thread(find_networks, host, pool_ip) if port else Networks()
            may_be_brief = self.campaign.election.is_holder and found.family != self.networks.family
            if not may_be_brief or seconds_since_boot() - self._networks_at >= _LINK_SECONDS:
                self.networks, self._networks_at = found, seconds_since_boot()
        return self.networks

    @property
    def is_holder(self) -> bool:
        return self.campaign.election.is_holder and not self._obstacle()

    def page_listener(self) -> tuple[str, int]:
        """Return the host and port of the page. The port is 0 if there is no page that can serve the name."""
        pages = (each.service.plain_listener() for each in self.node.pages if isinstance(each.service, PlainPage))
        return next(filter(None, pages), ("", 0))

    def machine_obstacle(self, port: int) -> str:
        """Say why this machine cannot serve a name at this port, or return ""."""
        engine, (_, own_port) = self.node.engine, self.page_listener()
        obstacles = {
            "it keeps no copies for the pool": engine.me.laptop,
            "its page is off, or has a certificate of its own": not own_port,
            f"its page is at port {own_port} instead of {port}": own_port != port,
            "its page is not open to a LAN; check the cable and listen_host, and add a user": not self.networks.family,
        }
        return next((text for text, applies in obstacles.items() if applies), "")

    def clock_fault(self) -> str:
        is_wrong = self.node.engine.clock_fault(clock())
        return "its clock is wrong; run `sudo timedatectl set-ntp true` there" if is_wrong else ""

    def _unfitness(self) -> str:
        """Say why this machine cannot take in changes, or return "".

        One peer's changes may be stuck through that peer's fault, so they count only if those of all peers are.
        """
        engine = self.node.engine
        for each in engine.me.problems:
            is_stuck = each.kind == problems.NAMES_STUCK and each.count >= max(2, len(engine.live_storing()))
            if is_stuck or each.kind in _REFUSES_CHANGES:
                return (
                    self.clock_fault() or f"it cannot take in changes ({each.kind}); `ralnode doctor` there says more"
                )
        return self.clock_fault()

    def listening_obstacle(self) -> str:
        """Say why this machine's page and gateways would not answer at an address that is added later, or return ""."""
        if self.page_listener()[0] in ANY and self.node.config.node.listen_host in ANY:
            return ""
        return "it listens at only one address; remove listen_host from its ralnode.toml, and restart its node"

    def lease_obstacle(self) -> str:
        """Say why this machine cannot lease the pool's IP address, or return "". That is also "" if the pool has none."""
        if not self.record.ip:
            return ""
        report = self.lease.report
        if report.ip != self.record.ip:
            command = f"sudo ralnode address set {self.record.name.removesuffix('.local')} --ip {self.record.ip}"
            return f"it has not accepted {self.record.ip}, or its unit has stopped; run `{command}` there"
        return self.listening_obstacle() or report.fault

    def should_lease(self) -> bool:
        has_accepted = self.lease.report.ip == self.record.ip
        return self.is_holder and has_accepted and not self.listening_obstacle()

    def _floating_address(self) -> FloatingAddress | None:
        """Return the pool's IP address if this machine has it, or can expect to get it."""
        report = self.lease.report
        if not self.record.ip or self.lease_obstacle() or (report.occupant and not report.is_leased):
            return None
        return FloatingAddress(report.device, report.ip)

    def candidacy(self) -> Candidacy:
        obstacle = self._obstacle() or self.campaign.fault or ("" if self.is_holder else self._conflict())
        held_url = self.address.url if self.is_holder else ""
        holders = {*self.campaign.heard_holders, self.campaign.election.suspect}
        return Candidacy(
            held_url,
            bool(self.keys.intermediate),
            obstacle,
            drive=self.drive,
            heard_holders=tuple(sorted(holder.hex() for holder in holders if holder)),
            lease_obstacle=self.lease_obstacle(),
            lease=self.lease.report,
            ports=self._gateway_ports(),
            closed_ports=self.rivals.closed_ports,
            unfitness=self._unfitness(),
            has_failed_disk=any(each.kind in _FAILED_DISK for each in self.node.engine.me.problems),
            seniority=tuple(map(int, self.campaign.election.seniority or ())),
        )

    def candidacies(self) -> dict[NodeId, Candidacy]:
        """Return the latest candidacy of each storing node that is online, this one included."""
        answers = {peer: each for peer, each in self.rivals.peers().items() if each is not None}
        return answers | {self.node.identity.id: self.candidacy()}

    def find_shortcomings(self, candidacies: dict[NodeId, Candidacy]) -> dict[NodeId, list[str]]:
        """Say what each candidate lacks for serving everything."""
        users = self.node.users.all().keys()
        return {
            node: standbys.find_shortcomings(candidacies, node, users, has_smb=self.drive.pool_has_smb)
            for node, each in candidacies.items()
            if not each.obstacle
        }

    def _gateway_ports(self) -> dict[str, int]:
        gateways = (each for each in self.node.gateways if isinstance(each.service, AddressUser))
        ports = {each.name: urlsplit(each.service.url).port for each in gateways}
        return {name: port for name, port in ports.items() if port}

    def alarm(self) -> str:
        """Say why the address needs the owner's help, or return ""."""
        if fault := self._conflict() or self.record.fault or self._key_fault:
            return fault
        if seconds_since_boot() - self._well_at > ALARM_SECONDS and (fault := self._service_fault()):
            return fault
        if self.is_holder and self.record.ip and (occupant := self.lease.lasting_occupant):
            return f"another device, with the MAC address {occupant}, has {self.record.ip}"
        root = self.record.root
        if root and self.is_holder and root.not_valid_after_utc - wall_time() < _EXPIRY_NOTICE:
            return f"the root certificate ends on {root.not_valid_after_utc:%Y-%m-%d}; disable and enable HTTPS"
        return ""

    def _service_fault(self) -> str:
        """Say that the address answers nowhere or on an unfit machine, or return "". A takeover looks like that too."""
        name, ip, engine = self.record.name, self.record.ip, self.node.engine
        if not name or engine.me.laptop:
            return ""
        unheard = self.campaign.election.unheard_holder
        if unheard and (holder := engine.node(unheard)):
            return f"multicast DNS does not pass between this machine and {holder.name}"
        candidacies = self.candidacies()
        holder_id = standbys.find_holder(candidacies)
        if holder_id is None and self.campaign.heard_holders:
            return f"a machine announces {name}, but does not answer this one; check its firewall and its cables"
        if holder_id is None:
            doubt = self._doubt()
            return f"no machine answers for {name}" + (f"; {doubt}" if doubt else "")
        if not self.is_holder:
            return ""
        if ip and not self.lease.report.occupant and not any(each.lease.is_leased for each in candidacies.values()):
            return f"no machine answers at {ip}"
        has_smb = self.drive.pool_has_smb and holder_id == self.node.identity.id  # another site needs no drive
        if faults := standbys.find_faults(candidacies[self.node.identity.id], has_smb=has_smb):
            return f"{name} is on {engine.me.name}, which is unfit: {faults[0]}"
        return ""

    def _conflict(self) -> str:
        stranger = self.campaign.conflict
        return f"another device, at {stranger}, answers for {self.record.name}" if stranger else ""

    def _obstacle(self) -> str:
        if not self.record.name:
            return "it knows of no name for the pool"
        lacks_certificate = self.record.root and not self.address.tls
        key_obstacle = (self._key_fault or NO_KEY) if lacks_certificate else ""
        return self.machine_obstacle(self.record.port) or key_obstacle or self._drive_obstacle() or self._doubt()

    def _drive_obstacle(self) -> str:
        """Say that the name would lead to shares which differ from the pool's, or return "".

        Such a machine can still serve the page if the name gives only the IP address at which its Samba refuses clients.
        """
        floating = self._floating_address()
        is_harmless = floating is not None and floating.ip == self.drive.refused_ip
        return "" if is_harmless else self.drive.conflict

    def _doubt(self) -> str:
        """Say that this machine leaves the name alone because it may lack recent changes, or return ""."""
        seconds = self.node.catch_up.seconds_in_doubt()
        if seconds is None or seconds >= DOUBT_SECONDS_MAX:
            return ""
        return f"this machine may be missing recent changes, and leaves the name alone for up to {DOUBT_SECONDS_MAX / 60:.0f} minutes"

    def _offer(self) -> Offer:
        networks, floating = self.networks, self._floating_address()
        if floating and self.drive.conflict:  # on any other device, the name would lead to this machine's own shares
            addresses = {device: hosts for device, hosts in networks.addresses.items() if device == floating.device}
            networks = replace(networks, addresses=addresses)
        return Offer(self.record.name, self.record.port, networks, floating, self._obstacle())

    async def _repeat(self, work: Callable[[], Awaitable[None]]) -> None:
        """Do some work every second while the pool has a name. Each has a task of its own, since peers may be slow."""
        while True:
            await next_tick(POLL_SECONDS)
            if self.record.name:
                await work()
            else:
                self._well_at = seconds_since_boot()

    async def _ask_rivals(self) -> None:
        with suppress(LocalError):
            await self.rivals.refresh(self.candidacy(), self.campaign.election, self.networks, self.record.port)

    async def _be_tried(self) -> None:
        own = self.candidacy()
        ports = {PAGE: self.record.port, **own.ports}
        if not self.drive.closed_because and self.drive.pool_has_smb:
            ports[SMB] = SMB_PORT
        is_urgent = self.campaign.election.is_unsettled
        await self.rivals.be_tried(own, self.networks.family_host, ports, is_urgent=is_urgent)

    async def _watch_service(self) -> None:
        if not self._service_fault():
            self._well_at = seconds_since_boot()

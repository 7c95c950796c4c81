"""`AddressKeeper` applies the pool's address on one node. It follows the settings, keeps the certificate fresh, tells the page
and the gateways, and judges whether this machine may hold the name.
"""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Final
from urllib.parse import urlsplit

from ralnode.api import RalnodeError
from ralnode.api.lan import ANY
from ralnode.api.problems import DISK_GONE, READ_ONLY, UNREADABLE
from ralnode.control.access import ControlAccess
from ralnode.core.clock import clock
from ralnode.internal.entrances.pool_address import AddressUser, PlainPage, PoolAddress
from ralnode.internal.pool_drive import Drive, DriveServer
from ralnode.util.ticks import next_tick
from ralnode_address.authority import pem_of
from ralnode_address.election import Election, Offer
from ralnode_address.key_files import KeyFiles
from ralnode_address.lease.state import LeaseState
from ralnode_address.messages import NO_KEY, Candidacy
from ralnode_address.peers import ask_candidacies
from ralnode_address.record import OWNER, AddressRecord
from ralnode_address.responder import FloatingAddress, lan_addresses
from ralnode_address.rivals import Rivals

POLL_SECONDS: Final = 1.0
VACANCY_POLL_SECONDS: Final = 15.0
VACANCY_SECONDS: Final = 45.0
"""A name that nobody holds for this long raises an alarm. A takeover needs less than 30 seconds."""
DOUBT_SECONDS_MAX: Final = 300.0
"""The time for which a machine that may lack recent changes leaves the name alone, in the hope that a peer returns."""
_EXPIRY_NOTICE: Final = timedelta(days=60)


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
        self.rivals = Rivals(node, self.candidacy)
        self.election = Election(node, self._offer, self._floating_address, self.rivals)
        self.lock = asyncio.Lock()
        """The lock for `refresh` and for every change, so that an outdated record never deletes a new key."""
        self._addresses: tuple[str, ...] = ()
        self._key_fault = ""
        self._is_vacant = False
        self._leased_at = time.monotonic()
        """The latest time at which some machine had the pool's IP address, or this node did not hold the name."""
        self._applied_change_count: int | None = None
        """The namespace's count of changes when the settings in `record` were read."""

    async def run(self) -> None:
        """Work until cancelled. The election has its own task, so that a hanging disk cannot stop it."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.election.run())
            tasks.create_task(self._watch_vacancy())
            tasks.create_task(self._watch_rivals())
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
            await self.find_addresses()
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

    async def find_addresses(self) -> tuple[str, ...]:
        """Look up the addresses at which the LAN reaches this machine's page."""
        host, port = self.page_listener()
        with suppress(OSError):  # the last addresses stay while the process is short of files
            self._addresses = await asyncio.to_thread(lan_addresses, host) if port else ()
        return self._addresses

    def page_listener(self) -> tuple[str, int]:
        """Return the host and port of the page. The port is 0 if there is no page that can serve the name."""
        pages = (each.service.plain_listener() for each in self.node.pages if isinstance(each.service, PlainPage))
        return next(filter(None, pages), ("", 0))

    def machine_obstacle(self, port: int) -> str:
        """Say why this machine cannot serve a name at this port, or return ""."""
        engine, (_, own_port) = self.node.engine, self.page_listener()
        has_failed_disk = any(each.kind in (DISK_GONE, READ_ONLY, UNREADABLE) for each in engine.me.problems)
        obstacles = {
            "it keeps no copies for the pool": engine.me.laptop,
            "its page is off, or has a certificate of its own": not own_port,
            f"its page is at port {own_port} instead of {port}": own_port != port,
            "its page is not open to a LAN; add a user, and check listen_host and the cable": not self._addresses,
            "its clock is wrong": engine.clock_fault(clock()),
            "its disk has failed": has_failed_disk and engine.live_storing(),
        }
        return next((text for text, applies in obstacles.items() if applies), "")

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
        return self.election.is_holder and has_accepted and not self.listening_obstacle()

    def _floating_address(self) -> FloatingAddress | None:
        """Return the pool's IP address if this machine has it, or can expect to get it."""
        report = self.lease.report
        if not self.record.ip or self.lease_obstacle() or report.occupant:
            return None
        return FloatingAddress(report.device, report.ip)

    def candidacy(self) -> Candidacy:
        obstacle = self._obstacle() or self.election.fault
        if not self.election.is_holder:
            obstacle = obstacle or self._conflict()
        held_url = self.address.url if self.election.is_holder else ""
        return Candidacy(
            held_url,
            bool(self.keys.intermediate),
            obstacle,
            drive=self.drive,
            heard_holders=tuple(sorted(holder.hex() for holder in self.election.heard_holders)),
            lease_obstacle=self.lease_obstacle(),
            lease=self.lease.report,
            ports=self._gateway_ports(),
        )

    def _gateway_ports(self) -> dict[str, int]:
        gateways = (each for each in self.node.gateways if isinstance(each.service, AddressUser))
        ports = {each.name: urlsplit(each.service.url).port for each in gateways}
        return {name: port for name, port in ports.items() if port}

    def alarm(self) -> str:
        """Say why the address needs the owner's help, or return ""."""
        if fault := self._conflict() or self.record.fault or self._key_fault:
            return fault
        if self.record.name and self._is_vacant and not self.election.knows_holder:
            doubt = self._doubt()
            return f"no machine answers for {self.record.name}" + (f"; {doubt}" if doubt else "")
        if lease_alarm := self._lease_alarm():
            return lease_alarm
        root = self.record.root
        if root and self.election.is_holder and root.not_valid_after_utc - wall_time() < _EXPIRY_NOTICE:
            return f"the root certificate ends on {root.not_valid_after_utc:%Y-%m-%d}; disable and enable HTTPS"
        return ""

    def _lease_alarm(self) -> str:
        if not self.record.ip:
            return ""
        if self.rivals.unheard_holder and (holder := self.node.engine.node(self.rivals.unheard_holder)):
            return f"multicast DNS does not pass between this machine and {holder.name}"
        if self.election.is_holder and (occupant := self.lease.lasting_occupant):
            return f"another device, with the MAC address {occupant}, has {self.record.ip}"
        if not self.lease.report.is_leased and time.monotonic() - self._leased_at > VACANCY_SECONDS:
            return f"no machine answers at {self.record.ip}"
        return ""

    def _conflict(self) -> str:
        stranger = self.election.conflict
        return f"another device, at {stranger}, answers for {self.record.name}" if stranger else ""

    def _obstacle(self) -> str:
        if not self.record.name:
            return "it has not heard of the name yet"
        lacks_certificate = self.record.root and not self.address.tls
        key_obstacle = (self._key_fault or NO_KEY) if lacks_certificate else ""
        return self.machine_obstacle(self.record.port) or key_obstacle or self._drive_obstacle() or self._doubt()

    def _drive_obstacle(self) -> str:
        """Say that the name would lead to shares which differ from the pool's, or return "".

        Such a machine can still serve the page if the name gives only the IP address at which its Samba refuses clients.
        """
        floating = self._floating_address()
        is_harmless = floating is not None and floating.ip == self.drive.refused_ip and len(self._addresses) == 1
        return "" if is_harmless else self.drive.conflict

    def _doubt(self) -> str:
        """Say that this machine leaves the name alone because it may lack recent changes, or return ""."""
        seconds = self.node.catch_up.seconds_in_doubt()
        if seconds is None or seconds >= DOUBT_SECONDS_MAX:
            return ""
        return f"this machine may be missing recent changes, and leaves the name alone for up to {DOUBT_SECONDS_MAX / 60:.0f} minutes"

    def _offer(self) -> Offer | None:
        return None if self._obstacle() else Offer(self.record.name, self.record.port, self._addresses)

    async def _watch_rivals(self) -> None:
        """Follow the other candidates, and notice when no machine has the pool's IP address."""
        while True:
            await next_tick(POLL_SECONDS)
            if self.record.ip or (self.record.name and self.drive.pool_has_smb):
                await self.rivals.refresh()
            else:
                self.rivals.forget()
            is_responsible = self.record.ip and self.election.is_holder
            if not is_responsible or any(each.lease.is_leased for each in self.rivals.candidacies().values()):
                self._leased_at = time.monotonic()

    async def _watch_vacancy(self) -> None:
        """Notice when no machine holds the name. A node that hears no holder asks its peers, as it may be on another LAN."""
        held_at = time.monotonic()
        while True:
            await next_tick(VACANCY_POLL_SECONDS)
            is_in_doubt = self.record.name and not self.node.engine.me.laptop and not self.election.knows_holder
            if not is_in_doubt or any(each.held_url for each in (await ask_candidacies(self.node)).values()):
                held_at = time.monotonic()
            self._is_vacant = time.monotonic() - held_at > VACANCY_SECONDS

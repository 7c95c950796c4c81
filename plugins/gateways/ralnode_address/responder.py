"""Speaks multicast DNS for the pool's name: it asks for the name, notes who answers, and can answer itself.

python-zeroconf does not defend host names, so election.py does that with what is heard here. Beside its addresses, a
holder publishes a TXT record with a tag that only members can compute. An address without such a tag is a stranger's.

zeroconf gives the same answer on all its interfaces, so each interface has an instance of its own, with its own addresses.
All interfaces answer, but only those on the family's network listen.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final, NamedTuple

from zeroconf import (  # type: ignore[attr-defined]  # its `__all__` omits the DNS classes
    DNSAddress,
    DNSOutgoing,
    DNSQuestion,
    DNSText,
    IPVersion,
    RecordUpdate,
    RecordUpdateListener,
    ServiceInfo,
    Zeroconf,
)
from zeroconf import Error as ZeroconfError
from zeroconf.asyncio import AsyncZeroconf

from ralnode.api import Identity, LocalError, NodeId
from ralnode.core.clock import seconds_since_boot
from ralnode_address.networks import Networks
from ralnode_address.sightings import Claim, Sightings

_SERVICE_TYPE: Final = "_http._tcp.local."
_TTL_SECONDS: Final = 10
"""A device that misses the announcement of a new holder asks again after this time."""
_TYPE_A, _TYPE_TXT, _TYPE_AAAA, _CLASS_IN = 1, 16, 28, 1
_IP_MULTICAST_ALL: Final = 49
_ERRORS: Final = (OSError, RuntimeError, ZeroconfError)
"""What zeroconf raises. RuntimeError means that an interface has just gone."""


class FloatingAddress(NamedTuple):
    """The pool's IP address, and the network device on which the name gives it."""

    device: str
    ip: str


@dataclass(slots=True)
class _Link:
    """One network device's instance of zeroconf."""

    instance: AsyncZeroconf
    addresses: tuple[str, ...]
    is_family: bool
    service: ServiceInfo | None = None
    """The records that it publishes."""


def _confine(zeroconf: Zeroconf, device: str) -> None:
    """Let an instance hear only one device. Linux otherwise hands it the queries of every network on which any program
    on this machine uses multicast DNS.
    """
    for reader in zeroconf.engine.readers:
        link = reader.transport.get_extra_info("socket")
        try:
            link.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, device.encode())
        except PermissionError:  # before Linux 5.7 only root may do that; this option covers multicast over IPv4
            link.setsockopt(socket.IPPROTO_IP, _IP_MULTICAST_ALL, 0)


async def _close(instances: Iterable[AsyncZeroconf]) -> None:
    """Withdraw the name and close the sockets. A cancellation waits for that, or the sockets would stay open."""
    closing = asyncio.gather(*(each.async_close() for each in instances))
    try:
        await asyncio.shield(closing)
    finally:
        await asyncio.wait([closing])


class Responder(RecordUpdateListener):
    """The mDNS endpoint for one name. Use it inside `open`."""

    def __init__(self, name: str, port: int, identity: Identity, members: Callable[[], Iterable[NodeId]]) -> None:
        self.sightings = Sightings()
        self._identity, self._members = identity, members
        self._host, self._port = f"{name}.", port
        self._service_name = f"{name.removesuffix('.local')}.{_SERVICE_TYPE}"
        self._links: dict[str, _Link] = {}

    @asynccontextmanager
    async def open(self, networks: Networks) -> AsyncIterator[None]:
        """Listen for the duration of the context, and withdraw the name at its end. Raises LocalError."""
        try:
            try:
                await self.follow(networks)
                yield
            finally:
                await _close(link.instance for link in self._links.values())
        except _ERRORS as error:
            raise LocalError(f"multicast DNS does not work ({str(error) or type(error).__name__})") from error

    async def follow(self, networks: Networks) -> None:
        """Open and close the devices that have come, gone or changed. Only a failure of the family's is an error."""
        for device, link in list(self._links.items()):
            if set(link.addresses) != set(networks.addresses.get(device, ())):
                await self._drop(device)
        for device, addresses in networks.addresses.items():
            if device in self._links:
                continue
            try:
                await self._add(device, addresses, is_family=networks.is_family(addresses[0]))
            except _ERRORS:
                await self._drop(device)
                if addresses[0] == networks.family_host:
                    raise

    async def _add(self, device: str, addresses: tuple[str, ...], *, is_family: bool) -> None:
        version = IPVersion.V6Only if ":" in addresses[0] else IPVersion.V4Only
        instance = AsyncZeroconf(interfaces=list(addresses), ip_version=version)
        self._links[device] = _Link(instance, addresses, is_family)
        await instance.zeroconf.async_wait_for_start()
        _confine(instance.zeroconf, device)
        if is_family:
            instance.zeroconf.async_add_listener(self, None)

    async def _drop(self, device: str) -> None:
        """Close a device without a goodbye, which the other machines would take for the end of the claim."""
        if link := self._links.pop(device, None):
            if link.service is not None:
                link.instance.zeroconf.registry.async_remove(link.service)
            with suppress(*_ERRORS):
                await _close([link.instance])

    def ask(self) -> None:
        """Ask who has the name. Answers come by multicast, since Avahi on this machine could take a unicast one."""
        query = DNSOutgoing(0)
        for name, kind in ((self._host, _TYPE_A), (self._host, _TYPE_AAAA), (self._service_name, _TYPE_TXT)):
            query.add_question(DNSQuestion(name, kind, _CLASS_IN))
        for link in self._links.values():
            if link.is_family:
                link.instance.zeroconf.async_send(query)

    async def publish(self, floating: FloatingAddress | None, seniority: Sequence[int]) -> None:
        """Answer for the name from now on, and announce whatever has changed in the answer.

        zeroconf's own probe is skipped, as it would find the last holder in its cache.
        """
        announcements = []
        for device, link in self._links.items():
            addresses = [floating.ip] if floating and floating.device == device else list(link.addresses)
            service = self._describe(addresses, seniority if link.is_family else ())
            if link.service is None or link.service.text != service.text:
                link.service = service
                announcements.append(await link.instance.zeroconf.async_update_service(service))
        await asyncio.gather(*announcements)

    def announce(self) -> None:
        for link in self._links.values():
            if link.service is not None:
                zeroconf = link.instance.zeroconf
                zeroconf.async_send(zeroconf.generate_service_broadcast(link.service, None))

    def _describe(self, addresses: list[str], seniority: Sequence[int]) -> ServiceInfo:
        me, listed = self._identity.id, ",".join(addresses).encode()
        properties = {b"at": listed, b"by": self._tag(me, listed)}
        if seniority:
            values = " ".join(str(int(each)) for each in seniority).encode()
            properties |= {b"seniority": values, b"seniority-by": self._tag(me, b"seniority " + values)}
        return ServiceInfo(
            _SERVICE_TYPE,
            self._service_name,
            port=self._port,
            properties=properties,
            server=self._host,
            parsed_addresses=addresses,
            host_ttl=_TTL_SECONDS,
            other_ttl=_TTL_SECONDS,
        )

    def async_update_records(self, zc: Zeroconf, now: float, records: list[RecordUpdate]) -> None:
        """Note the records of a packet. zeroconf also reports records that expire in its cache, which mean nothing."""
        for record in (update.new for update in records):
            if record.ttl and record.is_expired(now):
                continue
            if isinstance(record, DNSText) and record.key == self._service_name.lower():
                self._note_claim(record)
            elif isinstance(record, DNSAddress) and record.key == self._host and len(record.address) in (4, 16):
                self.sightings.note_address(str(ip_address(record.address)), seconds_since_boot())

    def _note_claim(self, record: DNSText) -> None:
        values = ServiceInfo(_SERVICE_TYPE, self._service_name, properties=record.text).properties
        listed, seniority = values.get(b"at") or b"", values.get(b"seniority") or b""
        node = next((each for each in self._members() if values.get(b"by") == self._tag(each, listed)), None)
        if node is None:
            return
        now = seconds_since_boot()
        self.sightings.note_member_addresses(listed.decode(errors="replace").split(","), now)
        if values.get(b"seniority-by") != self._tag(node, b"seniority " + seniority):
            seniority = b""
        if not record.ttl:
            self.sightings.note_goodbye(node, now)
        elif node != self._identity.id:
            self.sightings.note_claim(
                node, Claim(now, tuple(int(each) for each in seniority.split() if each.isdigit()))
            )

    def _tag(self, node: NodeId, text: bytes) -> bytes:
        return self._identity.derive("address-v1", node + text, 16).hex().encode()

"""Speaks multicast DNS for the pool's name: it asks for the name, notes who answers, and can answer itself.

python-zeroconf does not defend host names, so election.py does that with what is heard here. Beside its addresses, a
holder publishes a TXT record with a tag that only members can compute. An address without such a tag is a stranger's.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import asynccontextmanager
from ipaddress import ip_address, ip_network
from typing import Final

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
from ralnode.api.lan import ANY, lan_networks, published_hosts
from ralnode.api.peer_text import is_ip
from ralnode_address.sightings import Sightings

_SERVICE_TYPE: Final = "_http._tcp.local."
_TTL_SECONDS: Final = 10
"""A device that misses the announcement of a new holder asks again after this time."""
_ADDRESSES_MAX: Final = 4
"""The most addresses that are published. They must fit one value of a TXT record."""
_TYPE_A, _TYPE_TXT, _TYPE_AAAA, _CLASS_IN = 1, 16, 28, 1


def lan_addresses(bound_host: str) -> tuple[str, ...]:
    """Return the LAN addresses of a listener, without those of VPNs and containers. IPv6 counts only without IPv4."""
    networks = [ip_network(each) for each in lan_networks()]
    hosts = published_hosts("", is_dual_stack=bound_host == "::") if bound_host in ANY else [bound_host]
    found = [host for host in hosts if is_ip(host) and any(ip_address(host) in each for each in networks)]
    return tuple(found[:_ADDRESSES_MAX])


async def _close(opened: AsyncZeroconf) -> None:
    """Withdraw the name and close the sockets. A cancellation waits for that, or the sockets would stay open."""
    closing = asyncio.create_task(opened.async_close())
    try:
        await asyncio.shield(closing)
    finally:
        await asyncio.wait([closing])


class Responder(RecordUpdateListener):
    """The mDNS endpoint for one name on one set of addresses. Use it inside `open`."""

    def __init__(
        self,
        name: str,
        port: int,
        addresses: Sequence[str],
        identity: Identity,
        members: Callable[[], Iterable[NodeId]],
    ) -> None:
        self.sightings = Sightings()
        self._identity, self._members, self._addresses = identity, members, list(addresses)
        self._host = f"{name}."
        listed = ",".join(addresses).encode()
        self._service = ServiceInfo(
            _SERVICE_TYPE,
            f"{name.removesuffix('.local')}.{_SERVICE_TYPE}",
            port=port,
            properties={b"at": listed, b"by": self._tag(identity.id, listed)},
            server=self._host,
            parsed_addresses=self._addresses,
            host_ttl=_TTL_SECONDS,
            other_ttl=_TTL_SECONDS,
        )

    @asynccontextmanager
    async def open(self) -> AsyncIterator[None]:
        """Listen for the duration of the context, and withdraw the name at its end. Raises LocalError."""
        version = IPVersion.V6Only if ":" in self._addresses[0] else IPVersion.V4Only
        try:
            opened = AsyncZeroconf(interfaces=self._addresses, ip_version=version)
            try:
                self._zeroconf = opened.zeroconf
                await self._zeroconf.async_wait_for_start()
                self._zeroconf.async_add_listener(self, None)
                yield
            finally:
                await _close(opened)
        except (OSError, RuntimeError, ZeroconfError) as error:  # RuntimeError: an interface has just gone
            raise LocalError(f"multicast DNS does not work ({str(error) or type(error).__name__})") from error

    def ask(self) -> None:
        """Ask who has the name. Answers come by multicast, since Avahi on this machine could take a unicast one."""
        query = DNSOutgoing(0)
        for name, kind in ((self._host, _TYPE_A), (self._host, _TYPE_AAAA), (self._service.name, _TYPE_TXT)):
            query.add_question(DNSQuestion(name, kind, _CLASS_IN))
        self._zeroconf.async_send(query)

    async def claim(self) -> None:
        """Answer for the name from now on. zeroconf's own probe is skipped, as it would find the last holder in its cache."""
        await (await self._zeroconf.async_register_service(self._service, cooperating_responders=True))

    def announce(self) -> None:
        self._zeroconf.async_send(self._zeroconf.generate_service_broadcast(self._service, None))

    def async_update_records(self, zc: Zeroconf, now: float, records: list[RecordUpdate]) -> None:
        """Note the records of a packet. zeroconf also reports records that expire in its cache, which mean nothing."""
        for record in (update.new for update in records):
            if record.ttl and record.is_expired(now):
                continue
            if isinstance(record, DNSText) and record.key == self._service.key:
                self._note_claim(record)
            elif isinstance(record, DNSAddress) and record.key == self._host and len(record.address) in (4, 16):
                self.sightings.note_address(str(ip_address(record.address)), time.monotonic())

    def _note_claim(self, record: DNSText) -> None:
        values = ServiceInfo(_SERVICE_TYPE, self._service.name, properties=record.text).properties
        listed = values.get(b"at") or b""
        for node in self._members():
            if values.get(b"by") == self._tag(node, listed):
                addresses = listed.decode(errors="replace").split(",")
                self.sightings.note_claim(node, addresses, time.monotonic(), is_withdrawn=not record.ttl)

    def _tag(self, node: NodeId, listed: bytes) -> bytes:
        return self._identity.derive("address-v1", node + listed, 16).hex().encode()

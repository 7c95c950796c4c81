"""The discovery of IPFS nodes on the local network through libp2p's mDNS, and the dialling of those nodes.

`gateway.py` drives `MdnsDiscovery`, which announces this node, learns others' addresses, and redials lost connections.
Kubo dials every peer that it discovers, but js-libp2p does not, so this node dials too. See
https://github.com/libp2p/specs/blob/master/discovery/mdns.md
"""

from __future__ import annotations

import asyncio
import logging
import random
import string
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Any, Final

from zeroconf import DNSOutgoing, DNSQuestion, ServiceStateChange  # type: ignore[attr-defined]
from zeroconf import Error as ZeroconfError
from zeroconf.asyncio import AsyncServiceBrowser, AsyncServiceInfo, AsyncZeroconf

from ralnode.api import UnavailableError
from ralnode.api.lan import is_neighbour, usable
from ralnode_gateway_libp2p import limits, multiaddr
from ralnode_gateway_libp2p.host import Host
from ralnode_gateway_libp2p.multiaddr import Multiaddr
from ralnode_gateway_libp2p.peerid import PeerId
from ralnode_gateway_libp2p.tcp import now

SERVICE_TYPE: Final = "_p2p._udp.local."
_PREFIX: Final = b"dnsaddr="
_QUERY, _PTR, _TXT, _IN = 0, 12, 16, 1
"""The DNS codes of a query, two record types and the Internet class (RFC 1035)."""
_TTL_SECONDS: Final = 120
"""The lifetime of this node's mDNS records. Kubo does not dial the same instance name again within this time."""
_NAME_CHARS: Final = string.ascii_lowercase + string.digits


@dataclass(slots=True)
class _KnownPeer:
    """A discovered peer: its addresses, the time of the next dial, and whether it has ever been connected."""

    addresses: Sequence[Multiaddr]
    dial_at: float
    failure_count: int = 0
    was_met: bool = False


class MdnsDiscovery:
    """The mDNS announcer and browser, with the table of discovered peers. It can be opened and closed repeatedly. Call
    `tick` every second while it is open.
    """

    def __init__(
        self, host: Host, listen_host: str, rng: random.Random, log: logging.Logger, is_member: Callable[[PeerId], bool]
    ) -> None:
        """Start closed. `is_member` recognises the pool's own nodes, which are not dialled because they are connected
        already.
        """
        self._host = host
        self._listen_host = listen_host
        self._random = rng
        self._log = log
        self._is_member = is_member
        self._known: dict[PeerId, _KnownPeer] = {}
        self._lookups: dict[str, asyncio.Task[None]] = {}
        self._dials: set[asyncio.Task[None]] = set()
        self._closing: set[asyncio.Task[None]] = set()
        self._zeroconf: AsyncZeroconf | None = None
        self._browser: AsyncServiceBrowser | None = None
        self._mine: AsyncServiceInfo | None = None
        self._named_at = self._query_at = 0.0
        self._is_urgent = False
        self._is_alone = False
        """Whether this machine has only loopback addresses, so that every peer must be local."""

    async def open(self, *, is_urgent: bool) -> None:
        """Start browsing. `is_urgent` means that a fetch is waiting, so peers are dialled without delay. Raises OSError
        or ZeroconfError if multicast is unavailable.
        """
        self._is_urgent = is_urgent
        interfaces = usable(self._listen_host)
        self._is_alone = all(ip_address(host).is_loopback for host in interfaces.announced)
        self._zeroconf = AsyncZeroconf(interfaces=interfaces.spoken_on, ip_version=interfaces.ip_version)
        await self._zeroconf.zeroconf.async_wait_for_start()
        self._browser = AsyncServiceBrowser(self._zeroconf.zeroconf, SERVICE_TYPE, handlers=[self._service_changed])

    async def announce(self, addresses: Sequence[Multiaddr]) -> None:
        """Announce this node's addresses. Each call uses a new instance name, because Kubo does not dial a known name
        again for two minutes.
        """
        if self._zeroconf is None:
            return
        former, self._named_at = self._mine, now()
        name = "".join(self._random.choices(_NAME_CHARS, k=40))
        text = b"".join(bytes((len(line),)) + line for address in addresses if len(line := _line(address)) < 256)
        self._mine = AsyncServiceInfo(
            SERVICE_TYPE, f"{name}.{SERVICE_TYPE}", port=addresses[0].port, properties=text, server=f"{name}.local.",
            parsed_addresses=list(dict.fromkeys(address.host for address in addresses)), host_ttl=_TTL_SECONDS, other_ttl=_TTL_SECONDS,
        )  # fmt: skip
        await (await self._zeroconf.async_register_service(self._mine))
        if former is not None:
            await (await self._zeroconf.async_unregister_service(former))

    async def close(self) -> None:
        """Withdraw the announcement and stop browsing. That work continues if the call is cancelled, and the next call
        waits for it.
        """
        browser, self._browser = self._browser, None
        zeroconf, self._zeroconf = self._zeroconf, None
        self._mine = None
        self._known.clear()
        for task in [*self._lookups.values(), *self._dials]:
            task.cancel()
        if zeroconf is not None:
            closing = asyncio.create_task(_close(zeroconf, browser), name="libp2p mdns good-bye")
            self._closing.add(closing)
            closing.add_done_callback(self._closing.discard)
        if self._closing:
            await asyncio.wait(self._closing)

    # --- listening

    def _service_changed(self, *, name: str, state_change: ServiceStateChange, **_: Any) -> None:
        """Start a lookup of an announced name. zeroconf calls this on the event loop, also for this node's own
        announcement.
        """
        if self._zeroconf is None or state_change is ServiceStateChange.Removed:
            return
        if name not in self._lookups and len(self._lookups) < limits.LOOKUPS_MAX:
            self._lookups[name] = asyncio.create_task(self._look_up(name), name="libp2p mdns look-up")

    async def _look_up(self, name: str) -> None:
        """Learn the addresses of an instance. js-libp2p sends only TXT records, one for each address, so an incomplete
        answer is used too.
        """
        info = AsyncServiceInfo(SERVICE_TYPE, name)
        try:
            if self._zeroconf is not None and not self._cached(name):
                await info.async_request(self._zeroconf.zeroconf, limits.LOOKUP_SECONDS * 1000)
            self.learn(self._cached(name))
        except (OSError, ZeroconfError) as error:
            self._log.debug("libp2p: mDNS look-up failed: %s", error)
        finally:
            self._lookups.pop(name, None)

    def _cached(self, name: str) -> list[Multiaddr]:
        if self._zeroconf is None:
            return []
        records = self._zeroconf.zeroconf.cache.get_all_by_details(name, _TXT, _IN)[: limits.ADDRESSES_MAX]
        return [address for record in records for address in addresses_of(getattr(record, "text", b""))]

    def _send_query(self) -> None:
        """Send an mDNS query. js-libp2p announces itself only when asked, and zeroconf asks often only just after its
        start.
        """
        question = DNSOutgoing(_QUERY)
        question.add_question(DNSQuestion(SERVICE_TYPE, _PTR, _IN))
        assert self._zeroconf is not None
        self._zeroconf.zeroconf.async_send(question)

    def learn(self, addresses: Iterable[Multiaddr]) -> None:
        """Record the addresses that peers claim. Only addresses on the local network are kept, so that no peer can
        direct this node to dial elsewhere or itself.
        """
        found: dict[PeerId, list[Multiaddr]] = {}
        for address in addresses:
            is_near = is_neighbour(address.host) or (self._is_alone and ip_address(address.host).is_loopback)
            if is_near and address.peer not in (b"", self._host.me.id):
                found.setdefault(address.peer, []).append(address)
        for peer, of_peer in found.items():
            known = self._known.get(peer)
            if known is not None:
                known.addresses = of_peer
                known.dial_at = min(known.dial_at, self._first_dial_at())
            elif len(self._known) < limits.KNOWN_PEERS_MAX:
                self._known[peer] = _KnownPeer(of_peer, self._first_dial_at())

    def _first_dial_at(self) -> float:
        """Return the time of the first dial. A short random delay avoids a second connection, since Kubo dials at the
        same moment.
        """
        return now() + (0.0 if self._is_urgent else self._random.uniform(0.3, 1.0))

    # --- dialling

    def tick(self) -> None:
        """Send a query if one is due, dial the peers that are due, and forget those that have failed too often."""
        moment = now()
        if self._zeroconf is not None and moment >= self._query_at:
            self._query_at = moment + limits.QUERY_SECONDS
            self._send_query()
        for peer, known in list(self._known.items()):
            if known.failure_count > (limits.FAILURES_MAX if known.was_met else limits.FAILURES_UNMET_MAX):
                del self._known[peer]
            elif self._host.connection(peer) is not None or self._is_member(peer):
                known.was_met, known.failure_count, known.dial_at = True, 0, moment + limits.REDIAL_SECONDS
            elif moment >= known.dial_at and len(self._dials) < limits.DIALS_MAX:
                known.failure_count += 1
                known.dial_at = moment + min(limits.REDIAL_SECONDS * known.failure_count, limits.REDIAL_SECONDS_MAX)
                task = asyncio.create_task(self._dial(known), name="libp2p dial")
                self._dials.add(task)
                task.add_done_callback(self._dials.discard)

    async def _dial(self, known: _KnownPeer) -> None:
        for address in known.addresses:
            try:
                await self._host.dial(address)
                return
            except UnavailableError as error:
                self._log.debug("libp2p: %s", error)
        if self._mine is not None and now() - self._named_at > limits.RENAME_SECONDS_MIN:
            # The peer may be behind a firewall. A new announcement prompts it to dial this node instead.
            await self.announce(addresses_of(self._mine.text or b""))


def addresses_of(text: bytes) -> list[Multiaddr]:
    """Return the addresses in a TXT record, skipping any that cannot be dialled."""
    addresses, at = list[Multiaddr](), 0
    while at < len(text) and len(addresses) < limits.ADDRESSES_MAX:
        end = at + 1 + text[at]
        line, at = text[at + 1 : end], end
        if line.startswith(_PREFIX):
            try:
                addresses.append(multiaddr.parse(line.removeprefix(_PREFIX).decode("ascii")))
            except ValueError:
                continue
    return addresses


def _line(address: Multiaddr) -> bytes:
    return _PREFIX + str(address).encode()


async def _close(zeroconf: AsyncZeroconf, browser: AsyncServiceBrowser | None) -> None:
    if browser is not None:
        await browser.async_cancel()
    await zeroconf.async_close()

"""The lifecycle of the libp2p plugin: `Libp2pGateway` is the object that the node starts and stops, and it connects all
the other parts.

It has two jobs. While the pool lets the LAN read, it is *open*: it listens, announces itself and serves blocks. When a
user adds content from IPFS, it acts as a client and fetches blocks, whether it is open or not.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Coroutine, Sequence
from functools import partial
from typing import Final

from zeroconf import Error as ZeroconfError

from ralnode.api import Context, LocalError, UnavailableError
from ralnode.api.lan import is_lan, usable
from ralnode.api.serve import bind_port
from ralnode.dag import cid as cids
from ralnode_gateway_libp2p import limits, multiaddr, peerid
from ralnode_gateway_libp2p.bitswap_client import BitswapClient, Fetching
from ralnode_gateway_libp2p.bitswap_server import Serving
from ralnode_gateway_libp2p.connection import Connection, Handler
from ralnode_gateway_libp2p.discovery import Neighbours
from ralnode_gateway_libp2p.host import Host
from ralnode_gateway_libp2p.identify import Identify
from ralnode_gateway_libp2p.inbox import read_message
from ralnode_gateway_libp2p.kad import LAN as LAN_DHT
from ralnode_gateway_libp2p.kad_client import PublicDht
from ralnode_gateway_libp2p.kad_server import LanDht
from ralnode_gateway_libp2p.lookup_limiter import Pace
from ralnode_gateway_libp2p.message import PROTOCOL as BITSWAP
from ralnode_gateway_libp2p.message import decode
from ralnode_gateway_libp2p.multiaddr import Place, is_public
from ralnode_gateway_libp2p.multistream import NotSpokenError
from ralnode_gateway_libp2p.options import Libp2pOptions
from ralnode_gateway_libp2p.peerid import PeerId
from ralnode_gateway_libp2p.reprovider import Provider
from ralnode_gateway_libp2p.tcp import now
from ralnode_gateway_libp2p.yamux import Stream

_CLOSED: Final = "this node does not share with its network"


class Libp2pGateway:
    """The libp2p peer as a plugin. It implements `Gateway` and `BlockSource` of `ralnode.api`. While `readers` is
    "members", it neither listens nor announces anything.
    """

    def __init__(self, context: Context, options: Libp2pOptions) -> None:
        self._context = context
        self._node = context.node
        self._log = context.log
        self._options = options
        self._allowed = options.allowed()
        self._handlers: dict[str, Handler] = {}
        self.serving = Serving(context.node, self._may_read)
        self.fetching = Fetching()
        self._pace = Pace()
        self._is_open = False
        self._is_looking = False
        """Whether mDNS is in use."""
        self._client_count = 0
        self._idle_since = 0.0
        self._trouble = ""
        self._own: list[Place] = []
        """The addresses at which this node listens, as of the last check."""
        self._looked_at = 0.0
        self._tasks: set[asyncio.Task[None]] = set()
        """The tasks that find and reconnect peers for running pulls."""

    # --- the role

    @property
    def url(self) -> str:
        """This node's first multiaddr, or "" while the gateway is closed."""
        return str(self._own[0]) if self._own else ""

    async def start(self) -> None:
        self._host = Host(
            self._context.identity, self._handlers, self._log,
            may_connect=self._may_connect,
            may_speak=lambda peer: not self._allowed or peer in self._allowed,
        )  # fmt: skip
        self._public = PublicDht(self._host, self._options.entries()) if self._options.dht == "public" else None
        self._host.connected = self._connected
        self._identify = Identify(self._host.me, self._handlers, lambda: self._own, self._told)
        self._dht = LanDht(self._host, self._node, self._pace, self._may_read, lambda: self._own)
        self._handlers |= {**self._identify.handlers, BITSWAP: self._exchange, LAN_DHT: self._dht.handle}
        self._neighbours = Neighbours(
            self._host, self._context.settings.listen_host, self._context.random, self._log, self._is_member
        )

    async def wait(self) -> None:
        beside = [asyncio.create_task(self._look_for_news(), name="libp2p news")]
        if self._public is not None and self._options.announce:
            provider = Provider(self._public, self._node, self._host.me.id, self._options.reachable_at(), self._log)
            beside.append(asyncio.create_task(provider.run(lambda: self._is_open), name="libp2p provide"))
        try:
            await self._look_after()
        finally:
            for task in beside:
                task.cancel()

    async def stop(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(self._neighbours.close(), self._host.close())
        self._is_open = self._is_looking = False
        self._own = []

    # --- open or closed

    async def _look_after(self) -> None:
        """Once a second, open or close the gateway to match the `readers` setting, and do the periodic work of the host
        and mDNS.
        """
        while True:
            is_wanted = self._may_lan_read()
            if is_wanted != self._is_open:
                await (self._open() if is_wanted else self._close())
            if not self._is_open and not self._client_count and self._is_idle():
                await self._leave()
            if self._is_looking and now() - self._looked_at > limits.ADDRESS_SECONDS:
                await self._look_at_addresses()
            self._host.look_after()
            if self._is_looking:
                self._neighbours.look_after()
            await asyncio.sleep(1.0)

    async def _look_at_addresses(self) -> None:
        """Restart mDNS if it has failed or this machine's addresses have changed, as after a new DHCP lease."""
        self._looked_at, former = now(), self._own
        self._own = await asyncio.to_thread(self._find_places)
        if self._own != former or self._trouble:
            await self._look()

    def _may_lan_read(self) -> bool:
        try:
            return self._node.readers() == "lan"
        except UnavailableError:  # the node is still starting
            return False

    def _may_connect(self, host: str) -> bool:
        return bool(self._options.announce) or is_lan(host)

    def _may_read(self, connection: Connection) -> bool:
        """Tell whether a peer may read blocks. The address is checked even for connections that this node dialled,
        because a pull may reach a peer outside the LAN.
        """
        return self._is_open and self._may_connect(connection.place.host)

    async def _open(self) -> None:
        host, port = self._context.settings.listen_host, self._options.port
        cure = "The node runs without it, and tries again"
        try:
            listener = bind_port(host, port, "the libp2p gateway", cure)
        except LocalError:  # another IPFS node may have the port; any port works, since it is announced
            listener = bind_port(host, 0, "the libp2p gateway", cure)
        await self._host.listen(listener)
        self._looked_at, self._own = now(), self._find_places()
        self._is_open = True
        self._log.info("IPFS nodes on this network can read: %s", self.url)
        await self._look()

    async def _close(self) -> None:
        """Stop serving at once, including transfers in progress. Connections that this node dialled stay while a pull
        needs them.
        """
        self._is_open = False
        self._host.stop_listening()
        self._own = []
        if self._client_count:
            accepted = [connection for connection in self._host.connections if not connection.is_dialer]
            self._host.drop(accepted, _CLOSED)
            await self._look()
        else:
            await self._leave()
        self._log.info("IPFS nodes on this network cannot read any more")

    async def _look(self) -> None:
        """Start or restart mDNS. A failure is only logged, because peers can still connect if they are given this
        node's address.
        """
        if self._is_looking:
            await self._neighbours.close()
        self._is_looking = True
        try:
            await self._neighbours.open(hurries=bool(self._client_count))
            if self._is_open:
                await self._neighbours.announce(self._own)
            self._trouble = ""
        except (OSError, ZeroconfError, TimeoutError) as error:
            if str(error) != self._trouble:
                self._trouble = str(error)
                self._log.warning("IPFS nodes are not found by themselves, mDNS cannot be used: %s", error)

    async def _leave(self) -> None:
        """Drop all connections and stop mDNS, until the gateway opens or a pull begins."""
        self._host.drop(self._host.connections, _CLOSED)
        if self._is_looking:
            self._is_looking = False
            await self._neighbours.close()

    def _is_idle(self) -> bool:
        return now() - self._idle_since > limits.IDLE_SECONDS_MAX

    async def _look_for_news(self) -> None:
        """Recheck the peers' unmet wants whenever the node changes, because the blocks may have arrived."""
        while True:
            with contextlib.suppress(UnavailableError):  # the node is still starting
                async for _ in self._node.changes():
                    self.serving.look_again()
                    await asyncio.sleep(limits.NEWS_SECONDS)
            await asyncio.sleep(limits.NEWS_SECONDS)

    # --- who is there

    def _find_places(self) -> list[Place]:
        """Return this node's addresses, private ones first, because Kubo asks only peers that it considers local."""
        if not self._host.port:
            return []
        try:
            hosts = usable(self._context.settings.listen_host).announced
        except OSError:
            hosts = ["127.0.0.1"]
        return [Place(host, self._host.port, self._host.me.id) for host in sorted(hosts, key=is_public)]

    def _is_member(self, peer: PeerId) -> bool:
        return any(peerid.of_node(node.id) == peer for node in self._node.nodes())

    def _connected(self, connection: Connection) -> None:
        connection.spawn(partial(self._get_to_know, connection), "libp2p identify")

    async def _get_to_know(self, connection: Connection) -> None:
        try:
            await self._identify.ask(connection)
        except NotSpokenError:  # it may still ask us
            return
        except TimeoutError:
            connection.close("the peer does not say who it is")

    def _told(self, connection: Connection) -> None:
        """Use a peer's addresses and protocols after it has identified itself. Connections outside the host's table,
        made for one DHT query, are ignored.
        """
        if connection not in self._host.connections:
            return
        found = (place for place in connection.listens_at if place.host == connection.place.host)
        self._neighbours.learn(place._replace(peer=connection.peer) for place in found)
        if BITSWAP in connection.protocols:
            self.fetching.add(connection)

    async def _exchange(self, connection: Connection, stream: Stream) -> None:
        """Handle an incoming Bitswap stream by passing each message to both the client and the server."""
        if self._client_count:
            stream.widen(limits.FETCH_WINDOW_BYTES)
        while (message := await read_message(stream, limits.MESSAGE_BYTES_MAX)) is not None:
            decoded = decode(message) if len(message) < limits.QUICK_BYTES else await asyncio.to_thread(decode, message)
            await self.fetching.take(connection, decoded)
            self.serving.take(connection, decoded)
            await self._pace.wait(connection.peer, len(message) - sum(len(data) for _, data in decoded.blocks))

    # --- blocks from others

    def client(self, root: bytes, places: Sequence[str]) -> BitswapClient:
        """Return a block client for one pull. `places` are the multiaddrs of the peers to dial. Without any, peers are
        sought on the LAN and, if enabled, in the public DHT.
        """
        self._client_count += 1
        tasks: list[asyncio.Task[None]] = []

        async def begin() -> None:
            if places:
                for text, connection in zip(places, await self._connect(places), strict=True):
                    tasks.append(self._spawn(self._stay_connected(text, connection), "libp2p reconnect"))
                return
            if not self._is_looking:
                await self._look()
            if self._public is not None:
                tasks.append(self._spawn(self._search(self._public, root), "libp2p search"))

        def end() -> None:
            for task in tasks:
                task.cancel()
            self._client_count -= 1
            self._idle_since = now()

        return BitswapClient(self.fetching, begin, end)

    def _spawn(self, work: Coroutine[None, None, None], name: str) -> asyncio.Task[None]:
        self._tasks.add(task := asyncio.create_task(work, name=name))
        task.add_done_callback(self._tasks.discard)
        return task

    async def _search(self, dht: PublicDht, root: bytes) -> None:
        """Find a root's providers in the public DHT, and stay connected to them until cancelled."""
        try:
            places = [place for peer in await dht.find(cids.multihash(root)) for place in dht.places_of(peer)]
        except UnavailableError as error:
            self._log.info("%s", error)
        else:
            await asyncio.gather(*map(self._keep_provider, places))

    async def _keep_provider(self, place: Place) -> None:
        """Dial a provider. Its address comes from an untrusted peer, so it is redialled only if the provider really was
        there.
        """
        with contextlib.suppress(UnavailableError):
            connection = await self._host.dial(place)
            if (connection.place.host, connection.place.port) == (place.host, place.port):
                await self._stay_connected(str(place), connection)

    async def _connect(self, places: Sequence[str]) -> list[Connection | None]:
        """Dial each address; None stands for one that failed. Raises UnavailableError when all do."""
        outcomes = await asyncio.gather(*map(self._connect_to, places), return_exceptions=True)
        failures = [outcome for outcome in outcomes if isinstance(outcome, BaseException)]
        if len(failures) == len(places):
            raise failures[0]
        return [None if isinstance(outcome, BaseException) else outcome for outcome in outcomes]

    async def _stay_connected(self, text: str, connection: Connection | None) -> None:
        """Dial a peer again whenever its connection is gone, until cancelled."""
        while True:
            if connection is not None:
                await asyncio.shield(connection.closed)
            await asyncio.sleep(limits.RECONNECT_SECONDS)
            with contextlib.suppress(UnavailableError):  # the fetch has its own timeout and reports the failure
                connection = await self._connect_to(text)

    async def _connect_to(self, text: str) -> Connection:
        try:
            connection = await self._host.dial(multiaddr.parse(text))
        except ValueError as error:
            raise UnavailableError(f"cannot connect: {error}") from None
        await connection.get_identified()
        return connection

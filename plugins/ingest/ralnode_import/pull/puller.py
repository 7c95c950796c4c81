"""This module is the entry to pulling, for the `/v1/add-from` route and `NodeApi.pull`. It chooses a client for the
places that the user has named, either HTTP or the gateway plugin that speaks to IPFS nodes, and runs a `Pull` with it.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from ralnode.api import BlockClient, BlockSource, UnavailableError, UsageError
from ralnode.api.credentials import authorization_headers, redacted, without_credentials
from ralnode.api.httpaddress import GatewayAddress
from ralnode.dag import cid as cids
from ralnode.files.ingest import Added, AddOptions
from ralnode.files.ingest.model import Report
from ralnode.files.write.write_path import WritePath
from ralnode.internal.http_client import GATEWAY, BlockingClient
from ralnode_import import SILENT_SECONDS
from ralnode_import.pull.gateway import KUBO_RPC, GatewayClient
from ralnode_import.pull.pull import Pull

ANYONE: Final = "ipfs"
"""The place that stands for any IPFS node that has the content."""
KUBO: Final = "kubo+"
"""The prefix that marks a URL as the RPC address of a Kubo."""
PLACES_MAX: Final = 64


@dataclass(frozen=True, slots=True, eq=False)
class Puller:
    """The starter of pulls for one node. `services` are the node's gateways, of which one may be a `BlockSource` that
    reaches IPFS nodes.
    """

    writes: WritePath
    services: Sequence[object]

    async def pull(
        self,
        root: bytes,
        places: Sequence[str],
        options: AddOptions,
        report: Report,
        *,
        insecure: bool = False,
        dialled: str = "",
        size_bytes: int | None = None,
    ) -> Added:
        """Fetch the DAG below `root`, and return the add to publish. `NodeApi.pull` explains `places` and `dialled`,
        and `Pull.run` explains `size_bytes` and the errors. Invalid places raise UsageError.
        """
        client, silent_seconds = self._client(root, places, insecure=insecure, dialled=dialled)
        try:
            return await Pull(self.writes, client, options, report, silent_seconds).run(root, size_bytes)
        finally:
            await client.close()

    def _client(
        self, root: bytes, places: Sequence[str], *, insecure: bool, dialled: str
    ) -> tuple[BlockClient, float | None]:
        """Return a client and its idle timeout in seconds, which is None if the client has its own."""
        if not 0 < len(places) <= PLACES_MAX:
            raise UsageError(f"{len(places)} places to fetch from: name one to {PLACES_MAX}")
        if len(places) == 1 and places[0] != ANYONE and not places[0].startswith("/"):
            if "://" not in places[0]:
                raise UsageError(
                    f"{redacted(places[0])[:200]!r} is no place to fetch from. Nothing was fetched. Name `ipfs` (whoever in your network has it), the address "
                    "of an IPFS node (/ip4/192.168.1.10/tcp/4001/p2p/12D3Koo…), or that of a gateway (http://192.168.1.10:8080)"
                )
            return _over_http(root, places[0], insecure=insecure, dialled=dialled), None
        for place in places:
            if place != ANYONE and not _is_peer(place):
                raise UsageError(
                    f"{redacted(place)[:200]!r} is not the address of an IPFS node; `ipfs id` prints it. It looks like "
                    "/ip4/192.168.1.10/tcp/4001/p2p/12D3Koo…, and a gateway like http://192.168.1.10:8080, by itself"
                )
        source = next((each for each in self.services if isinstance(each, BlockSource)), None)
        if source is None:
            raise UnavailableError(
                "this node cannot fetch from IPFS nodes: its gateway `libp2p` is off. Add it to `gateway` under [use] in ralnode.toml and "
                "restart, or fetch over HTTP: --from http://ADDRESS:8080. Nothing was fetched"
            )
        return source.client(root, [] if ANYONE in places else places), SILENT_SECONDS


def _over_http(root: bytes, url: str, *, insecure: bool, dialled: str) -> GatewayClient:
    """Return a client for the URL of a trustless gateway or of a Kubo's RPC."""
    is_rpc = url.startswith(KUBO)
    address = GatewayAddress.parse(without_credentials(url).removeprefix(KUBO) if is_rpc else url)
    dialect, credentials = (KUBO_RPC, authorization_headers(url)) if is_rpc else (GATEWAY, {})
    client = BlockingClient(
        address, dialled=dialled, insecure=insecure, dialect=dialect, credentials=credentials, uses_v0=cids.is_v0(root)
    )
    return GatewayClient(client, makes_cars=not is_rpc)


def _is_peer(place: str) -> bool:
    """Tell whether a place looks like the multiaddress of an IPFS node, which ends in /p2p/PEER-ID."""
    parts = place.split("/")
    return len(parts) >= 5 and parts[0] == "" and parts[-2] == "p2p" and all(parts[1:]) and place.isprintable()

"""The import plugin's part of a running node. It is the `Importer` to which `NodeApi.pull` delegates, and it serves the
routes of the control socket that the plugin's commands call:

    GET  /v1/export?ref=             frames with the bytes of a CARv1 (car_export.py)
    POST /v1/import?name=            a CAR file in (car_import.py), NDJSON progress and results out
    POST /v1/add-from?places=&cid=   NDJSON progress and result of a pull (pull/)
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Iterable, Mapping
from dataclasses import dataclass
from typing import override

from starlette.routing import Route as StarletteRoute

from ralnode.api import UsageError
from ralnode.control.streams import Answer, Route
from ralnode.control.tree_frames import TreeWriter
from ralnode.control.uploads import AddQuery, resolve_options, stream_add
from ralnode.core.config.parsing import parse_query
from ralnode.dag import cid
from ralnode.files.ingest.model import Added, Report
from ralnode.files.tree.snapshots import refuse_snapshot
from ralnode.internal.extension import NodeAccess, NodeExtension
from ralnode.protocol.frames import MEDIA_TYPE, Frame, Tag, TransferEntry
from ralnode_import.car_export import car_of
from ralnode_import.car_import import CarImport
from ralnode_import.pull.puller import Puller


@dataclass(frozen=True, slots=True)
class ExportQuery:
    """The query parameters of `/v1/export`."""

    ref: str = ""
    """The path or CID to export. If it is empty, the whole pool is exported as one folder."""


class ImportExtension(NodeExtension):
    """The handlers of the three routes, and the node's `Importer`."""

    def __init__(self, node: NodeAccess) -> None:
        super().__init__(node)
        self.pull = Puller(node.writes, [each.service for each in node.gateways]).pull

    @override
    def routes(self) -> Iterable[StarletteRoute]:
        return [
            StarletteRoute("/v1/export", Route(self._export, reads_body=False), methods=["GET"]),
            StarletteRoute("/v1/add-from", Route(self._add_from, reads_body=False), methods=["POST"]),
            StarletteRoute("/v1/import", Route(self._import_car, reads_body=True), methods=["POST"]),
        ]

    async def _export(self, query: Mapping[str, str], _body: AsyncIterator[bytes], answer: Answer) -> None:
        """Send a CARv1 as the frames of one file. The ENTRY frame names the root of the CAR."""
        node, reference = self.node, parse_query(ExportQuery, query, "export").ref
        await refuse_snapshot(node.namespace, reference)
        found = await node.api.open(reference)
        root = found.cid or await node.folders.cid_of(await node.namespace.reader.resolve(reference.strip("/")))
        await answer.begin(MEDIA_TYPE)
        async with TreeWriter(answer) as writer:
            await writer.frame(TransferEntry("", "file", cid=cid.to_text(root)).encode())
            async with node.namespace.reader.fallbacks.advising(reference.strip("/"), found.cid):
                async for piece in car_of(node.api, [root]):
                    await writer.data(piece)
            await writer.frame(Frame(Tag.FILE_END))

    async def _import_car(self, query: Mapping[str, str], body: AsyncIterator[bytes], answer: Answer) -> None:
        """Add the roots of the CARv1 or CARv2 file in the body. The parameter `content_bytes` is the file's size."""
        params = parse_query(AddQuery, query, "import")
        options = await resolve_options(self.node, params)

        def work(report: Report) -> Awaitable[list[Added]]:
            return CarImport(self.node.writes, options, params.content_bytes, report, params.measurement).run(body)

        await stream_add(self.node, answer, work)

    async def _add_from(self, query: Mapping[str, str], _body: AsyncIterator[bytes], answer: Answer) -> None:
        """Pull `cid` from `places`. After a failure the fetched blocks stay, so that the same request resumes."""
        params = parse_query(AddQuery, query, "add-from")
        options = await resolve_options(self.node, params)
        try:
            root = cid.parse(cid.from_address(params.cid))
        except ValueError as error:
            raise UsageError(f"add-from: {error}") from None

        async def work(report: Report) -> list[Added]:
            return [await self.pull(root, params.places, options, report, insecure=params.insecure)]

        await stream_add(self.node, answer, work)

"""The Trustless Gateway, which serves one raw block or a CAR archive that the client can verify against the CID.

`app.py` calls `answer_trustless`. `ralnode.dag` interprets a CAR request's parameters and decides which blocks it
includes.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from itertools import chain
from typing import Final

from ralnode.api import NodeApi, UnavailableError
from ralnode.dag import car
from ralnode.dag.carplan import Emit, plan_car
from ralnode.dag.drive import stream
from ralnode.dag.errors import DagError
from ralnode.dag.trustless import Format, GatewayError, GatewayRequest, parse_request
from ralnode_gateway_ipfs.answer import Answer, Body, CutShortError, begin, disposition
from ralnode_gateway_ipfs.blocks import BlockSource, local_block, resolve_path
from ralnode_gateway_ipfs.files import answer_bytes
from ralnode_gateway_ipfs.request import ContentRequest, ResponseFormat

_WRITE_BYTES: Final = 256 * 1024


async def answer_trustless(node: NodeApi, request: ContentRequest, *, local_only: bool) -> Answer:
    """Answer a request for a raw block or a CAR. A HEAD request never fetches from peers. Raises GatewayError if the
    request is invalid or the block is unavailable.
    """
    wanted = _parse(request)
    local_only = local_only or request.is_head
    source = BlockSource(node, request.root, local_only=local_only)
    roots = [request.root]
    if wanted.format is Format.RAW and request.names:
        roots = await resolve_path(source, request.root, request.names)
        wanted = replace(wanted, cid=roots[-1])
    headers = _headers(wanted, request, roots)
    if request.matches_etag(headers["etag"]):
        return Answer(304, headers)
    block = await _root_block(node, source, wanted, local_only=local_only)
    if wanted.format is Format.CAR:
        return await begin(headers, _car(source, wanted))
    return answer_bytes(request, headers, block)


def _parse(request: ContentRequest) -> GatewayRequest:
    if request.format is ResponseFormat.CAR:
        path = request.path.rstrip("/")
        return replace(parse_request(path, request.query, request.headers), path=request.names)
    return GatewayRequest(request.root, [], Format.RAW)


def _headers(wanted: GatewayRequest, request: ContentRequest, roots: list[bytes]) -> Mapping[str, str]:
    headers = wanted.headers() | request.path_headers(roots)
    if wanted.format is Format.RAW:
        headers["accept-ranges"] = "bytes"
    headers.update(request.location({"car-dups": "y"} if wanted.allows_duplicates else {}))
    if request.query.get("filename"):
        headers["content-disposition"] = disposition("attachment", request.query["filename"])
    return headers


async def _root_block(node: NodeApi, source: BlockSource, wanted: GatewayRequest, *, local_only: bool) -> bytes:
    """Return the block that the request names. Raises GatewayError with 404 if it is unavailable."""
    block = await local_block(node, wanted.key)
    if block is None and not local_only:
        with suppress(UnavailableError):
            block = await source.get_one(wanted.key)
    if block is None:
        raise GatewayError(404, "this block is not here")
    return block


async def _car(source: BlockSource, wanted: GatewayRequest) -> Body:
    """Yield a CAR in pieces. Raises CutShortError at a block that is unavailable or malformed."""
    yield car.encode_header([wanted.cid])
    try:
        async for step in stream(plan_car(wanted), source.get):
            for piece in _join_sections(step):
                yield piece
    except (DagError, UnavailableError) as error:
        raise CutShortError(str(error)) from error


def _join_sections(step: Emit) -> list[bytes]:
    """Encode a batch of blocks as CAR sections: one piece if the batch is small, and otherwise one piece for each
    block.
    """
    sections = [(car.section_prefix(key, len(data)), data) for key, data in step.blocks]
    if sum(len(data) for _, data in sections) <= _WRITE_BYTES:
        return [b"".join(chain.from_iterable(sections))]
    return [b"".join(section) for section in sections]

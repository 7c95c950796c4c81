"""The Path Gateway's responses for blocks that are IPLD documents, such as DAG-CBOR or DAG-JSON, instead of files.

`path_gateway.py` calls this module to send a block unchanged, converted to another codec, or as an HTML page. The codecs are
in `ralnode.dag`. A dag-pb block is converted through its logical format: https://ipld.io/specs/codecs/dag-pb/spec/
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Final

from ralnode.api import UnavailableError
from ralnode.dag import cid as cids
from ralnode.dag import dagcbor, dagjson, document, pb
from ralnode.dag.errors import DagError
from ralnode.dag.ipld import Link, Value
from ralnode.dag.trustless import GatewayError
from ralnode_gateway_ipfs.answer import Answer, disposition
from ralnode_gateway_ipfs.blocks import BlockSource
from ralnode_gateway_ipfs.docpage import NAMES, SECURITY_POLICY, Download, page_etag, render_page
from ralnode_gateway_ipfs.files import answer_bytes
from ralnode_gateway_ipfs.listing import LISTING_CACHE
from ralnode_gateway_ipfs.request import ContentRequest, ResponseFormat

_DOCUMENTS: Final[Mapping[int, tuple[str, tuple[ResponseFormat, ...]]]] = {
    cids.DAG_CBOR: ("application/vnd.ipld.dag-cbor", (ResponseFormat.DAG_CBOR, ResponseFormat.CBOR)),
    cids.DAG_JSON: ("application/vnd.ipld.dag-json", (ResponseFormat.DAG_JSON, ResponseFormat.JSON)),
    cids.JSON: ("application/json", (ResponseFormat.JSON,)),
    cids.CBOR: ("application/cbor", (ResponseFormat.CBOR,)),
}
"""The media type of each codec, and the requested formats that return the block unchanged (IPIP-524)."""
_TARGETS: Final[Mapping[ResponseFormat, int]] = {
    ResponseFormat.DAG_JSON: cids.DAG_JSON,
    ResponseFormat.DAG_CBOR: cids.DAG_CBOR,
}
_CONVERTED: Final = (cids.RAW, cids.DAG_PB, *document.LINKED)


def is_conversion(request: ContentRequest, codec: int) -> bool:
    """Tell whether a request asks for another codec, into which a block of this codec can be converted."""
    return codec in _CONVERTED and request.format in _TARGETS and _TARGETS[request.format] != codec


async def answer_converted(source: BlockSource, request: ContentRequest, cid: bytes, headers: dict[str, str]) -> Answer:
    """Answer with the block converted to the requested codec. Raises GatewayError if it is unavailable, and DagError if
    it is malformed.
    """
    format = request.format
    headers.update(
        {"etag": f'"{cids.to_text(cid)}.{format.value}"', "content-type": f"application/vnd.ipld.{format.value}"}
    )
    _set_file_name(request, cid, format.value, headers)
    if request.matches_etag(headers["etag"]):
        return Answer(304, headers)
    block = await _block(source, cid)
    converted = await asyncio.to_thread(convert, cids.codec_of(cid), block, _TARGETS[format])
    return answer_bytes(request, headers, converted)


async def answer_document(
    source: BlockSource, request: ContentRequest, cid: bytes, headers: dict[str, str], *, converts: bool
) -> Answer:
    """Answer with a page for a browser, and otherwise with the unchanged block. Raises GatewayError if the block is
    unavailable or another codec is requested.
    """
    codec = cids.codec_of(cid)
    if request.wants_page and codec in NAMES:
        return await _page(source, request, cid, headers, converts=converts)
    media_type, formats = _DOCUMENTS.get(codec, ("application/octet-stream", ()))
    if request.format is not ResponseFormat.FILE and request.format not in formats:
        raise GatewayError(406, f"the block has codec {codec:#x} and is not converted; ?format=raw gives its bytes")
    kind = formats[0].value if formats and request.format is ResponseFormat.FILE else request.format.value
    if request.format in (ResponseFormat.JSON, ResponseFormat.CBOR):
        media_type = f"application/{request.format.value}"
    headers.update({"etag": f'"{cids.to_text(cid)}.{kind}"', "content-type": media_type, "accept-ranges": "bytes"})
    _set_file_name(request, cid, kind, headers)
    if request.matches_etag(headers["etag"]):
        return Answer(304, headers)
    return answer_bytes(request, headers, await _block(source, cid))


async def _page(
    source: BlockSource, request: ContentRequest, cid: bytes, headers: dict[str, str], *, converts: bool
) -> Answer:
    headers.update({"etag": page_etag(cid), "cache-control": LISTING_CACHE, "content-type": "text/html; charset=utf-8"})
    headers["content-security-policy"] = SECURITY_POLICY
    if request.matches_etag(headers["etag"]):
        return Answer(304, headers)
    block = await _block(source, cid)
    downloads = _downloads(cids.codec_of(cid), converts=converts)
    return Answer(200, headers, await asyncio.to_thread(render_page, request.path, cid, block, downloads))


def _downloads(codec: int, *, converts: bool) -> list[Download]:
    own = _DOCUMENTS[codec][1][0]
    found = [
        Download(f"{NAMES[codec]} as it is", f"format={own.value}&download=true"),
        Download("Raw block", "format=raw"),
    ]
    if codec in document.LINKED:
        found.append(Download("CAR with all that it links to", "format=car"))
        others = [format for format, target in _TARGETS.items() if converts and target != codec]
        found += [Download(f"As {format.value.upper()}", f"format={format.value}&download=true") for format in others]
    return found


def _set_file_name(request: ContentRequest, cid: bytes, kind: str, headers: dict[str, str]) -> None:
    """Set Content-Disposition and Content-Location. Browsers show JSON inline, and save everything else."""
    ending = "json" if "json" in kind else "cbor" if "cbor" in kind else "bin"
    is_shown = ending == "json" and request.query.get("download") != "true"
    name = request.query.get("filename") or f"{cids.to_text(cid)}.{ending}"
    headers["content-disposition"] = disposition("inline" if is_shown else "attachment", name)
    if request.format is not ResponseFormat.FILE:
        headers.update(request.location())


async def _block(source: BlockSource, cid: bytes) -> bytes:
    try:
        return await source.get_one(cids.to_key(cid))
    except UnavailableError as error:
        raise GatewayError(404, str(error)) from None


def convert(codec: int, block: bytes, target: int) -> bytes:
    """Encode a block in the `target` codec, DAG-CBOR or DAG-JSON. Raises DagError if the block is malformed or its
    codec cannot be converted.
    """
    value = _decode(codec, block)
    return dagcbor.encode(value) if target == cids.DAG_CBOR else dagjson.encode(value)


def _decode(codec: int, block: bytes) -> Value:
    if codec == cids.RAW:
        return block
    if codec == cids.DAG_PB:
        return _logical(pb.decode(block))
    if codec not in document.LINKED:
        raise DagError(f"codec {codec:#x} cannot be converted")
    return document.decode(codec, block)


def _logical(node: pb.Node) -> Value:
    links: list[Value] = [
        {"Hash": Link(link.cid), "Name": link.name.decode("utf-8", "replace"), "Tsize": link.tsize}
        for link in node.links
    ]
    return {"Data": node.data, "Links": links}

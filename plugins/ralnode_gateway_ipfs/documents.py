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
from ralnode_gateway_ipfs.blocks import View
from ralnode_gateway_ipfs.docpage import NAMES, SECURITY_POLICY, Download, page_etag, render_page
from ralnode_gateway_ipfs.files import answer_bytes
from ralnode_gateway_ipfs.listing import LISTING_CACHE
from ralnode_gateway_ipfs.request import ContentRequest, Form

_DOCUMENTS: Final[Mapping[int, tuple[str, tuple[Form, ...]]]] = {
    cids.DAG_CBOR: ("application/vnd.ipld.dag-cbor", (Form.DAG_CBOR, Form.CBOR)),
    cids.DAG_JSON: ("application/vnd.ipld.dag-json", (Form.DAG_JSON, Form.JSON)),
    cids.JSON: ("application/json", (Form.JSON,)),
    cids.CBOR: ("application/cbor", (Form.CBOR,)),
}
"""For each codec, its media type and the requested formats that return the block unchanged (IPIP-524)."""
_TARGETS: Final[Mapping[Form, int]] = {Form.DAG_JSON: cids.DAG_JSON, Form.DAG_CBOR: cids.DAG_CBOR}
_CONVERTED: Final = (cids.RAW, cids.DAG_PB, *document.LINKED)


def is_conversion(asked: ContentRequest, codec: int) -> bool:
    """Tell whether a request asks for another codec, into which a block of this codec can be converted."""
    return codec in _CONVERTED and asked.form in _TARGETS and _TARGETS[asked.form] != codec


async def answer_converted(view: View, asked: ContentRequest, cid: bytes, headers: dict[str, str]) -> Answer:
    """Answer with the block converted to the requested codec. Raises GatewayError if it is unavailable, and DagError if
    it is malformed.
    """
    form = asked.form
    headers.update(
        {"etag": f'"{cids.to_text(cid)}.{form.value}"', "content-type": f"application/vnd.ipld.{form.value}"}
    )
    _name(asked, cid, form.value, headers)
    if asked.has_tag(headers["etag"]):
        return Answer(304, headers)
    block = await _block(view, cid)
    made = await asyncio.to_thread(convert, cids.codec_of(cid), block, _TARGETS[form])
    return answer_bytes(asked, headers, made)


async def answer_document(
    view: View, asked: ContentRequest, cid: bytes, headers: dict[str, str], *, converts: bool
) -> Answer:
    """Answer with a page for a browser, and otherwise with the unchanged block. Raises GatewayError if the block is
    unavailable or another codec is requested.
    """
    codec = cids.codec_of(cid)
    if asked.wants_page and codec in NAMES:
        return await _page(view, asked, cid, headers, converts=converts)
    media_type, forms = _DOCUMENTS.get(codec, ("application/octet-stream", ()))
    if asked.form is not Form.FILE and asked.form not in forms:
        raise GatewayError(406, f"the block has codec {codec:#x} and is not converted; ?format=raw gives its bytes")
    kind = forms[0].value if forms and asked.form is Form.FILE else asked.form.value
    if asked.form in (Form.JSON, Form.CBOR):
        media_type = f"application/{asked.form.value}"
    headers.update({"etag": f'"{cids.to_text(cid)}.{kind}"', "content-type": media_type, "accept-ranges": "bytes"})
    _name(asked, cid, kind, headers)
    if asked.has_tag(headers["etag"]):
        return Answer(304, headers)
    return answer_bytes(asked, headers, await _block(view, cid))


async def _page(view: View, asked: ContentRequest, cid: bytes, headers: dict[str, str], *, converts: bool) -> Answer:
    headers.update({"etag": page_etag(cid), "cache-control": LISTING_CACHE, "content-type": "text/html; charset=utf-8"})
    headers["content-security-policy"] = SECURITY_POLICY
    if asked.has_tag(headers["etag"]):
        return Answer(304, headers)
    block = await _block(view, cid)
    downloads = _downloads(cids.codec_of(cid), converts=converts)
    return Answer(200, headers, await asyncio.to_thread(render_page, asked.path, cid, block, downloads))


def _downloads(codec: int, *, converts: bool) -> list[Download]:
    own = _DOCUMENTS[codec][1][0]
    found = [
        Download(f"{NAMES[codec]} as it is", f"format={own.value}&download=true"),
        Download("Raw block", "format=raw"),
    ]
    if codec in document.LINKED:
        found.append(Download("CAR with all that it links to", "format=car"))
        others = [form for form, target in _TARGETS.items() if converts and target != codec]
        found += [Download(f"As {form.value.upper()}", f"format={form.value}&download=true") for form in others]
    return found


def _name(asked: ContentRequest, cid: bytes, kind: str, headers: dict[str, str]) -> None:
    """Set Content-Disposition and Content-Location. Browsers show JSON inline, and save everything else."""
    ending = "json" if "json" in kind else "cbor" if "cbor" in kind else "bin"
    is_shown = ending == "json" and asked.query.get("download") != "true"
    name = asked.query.get("filename") or f"{cids.to_text(cid)}.{ending}"
    headers["content-disposition"] = disposition("inline" if is_shown else "attachment", name)
    if asked.form is not Form.FILE:
        headers.update(asked.location())


async def _block(view: View, cid: bytes) -> bytes:
    try:
        return await view.one(cids.to_key(cid))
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

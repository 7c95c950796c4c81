"""The Path Gateway, which serves the content at /ipfs/CID/PATH in the form that a browser expects.

`answer_path` resolves the path and chooses the response. Files are sent by `files.py`, directory pages by `listing.py`,
and IPLD documents by `documents.py`. Tar archives are built here.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Final

from ralnode.api import Listed, NodeApi, UnavailableError
from ralnode.api.httprange import Span
from ralnode.dag import cid as cids
from ralnode.dag.drive import drive, stream
from ralnode.dag.errors import DagError, PathError
from ralnode.dag.listing import list_directory
from ralnode.dag.path import Resolved, read_node, resolve
from ralnode.dag.tar import write_tar
from ralnode.dag.trustless import IMMUTABLE, GatewayError
from ralnode.dag.unixfs import Kind
from ralnode_gateway_ipfs.answer import HEADER_CHARS_MAX, Answer, begin, disposition, refusal
from ralnode_gateway_ipfs.blocks import BlockSource, resolve_path
from ralnode_gateway_ipfs.documents import answer_converted, answer_document, is_conversion
from ralnode_gateway_ipfs.files import JSON_NAME, answer_file, is_json
from ralnode_gateway_ipfs.listing import LISTING_CACHE, LISTING_POLICY, listing_etag, write_listing
from ralnode_gateway_ipfs.request import ContentRequest, ResponseFormat, escape_path

_INDEX: Final = b"index.html"


async def answer_path(node: NodeApi, request: ContentRequest, *, local_only: bool, converts: bool) -> Answer:
    """Answer a request for content in any format but a raw block or CAR. `converts` allows conversion between codecs.
    Raises GatewayError, UnavailableError or DagError if the content cannot be served.
    """
    source = BlockSource(node, request.root, local_only=local_only)
    roots = await resolve_path(source, request.root, request.names)
    headers = {"etag": f'"{cids.to_text(roots[-1])}"', "cache-control": IMMUTABLE, "vary": "Accept"}
    headers |= request.path_headers(roots)
    codec = cids.codec_of(roots[-1])
    if converts and is_conversion(request, codec):
        return await answer_converted(source, request, roots[-1], headers)
    if codec not in (cids.RAW, cids.DAG_PB):
        return await answer_document(source, request, roots[-1], headers, converts=converts)
    if request.format in (ResponseFormat.DAG_JSON, ResponseFormat.DAG_CBOR):
        raise GatewayError(406, "this is UnixFS and is not converted to another codec; ?format=raw gives the block")
    found = await _open(source, roots[-1])
    name = request.names[-1] if request.names else b""
    if request.format is ResponseFormat.TAR:
        return await _tar(source, request, found, headers)
    if request.format in (ResponseFormat.JSON, ResponseFormat.CBOR) and not request.accepts_any_type:
        return await _json(source, request, found, headers, name)
    if found.node.kind in (Kind.DIRECTORY, Kind.SHARD):
        return await _directory(source, request, found, headers)
    if found.node.kind == Kind.SYMLINK:
        return Answer(200, {**headers, "content-type": "inode/symlink"}, found.node.data)
    return await _file(source, request, found, headers, name)


async def _open(source: BlockSource, cid: bytes) -> Resolved:
    """Read the root block of a file or folder. Raises GatewayError with 404 if no node has it, and 422 if it is not
    UnixFS.
    """
    try:
        return await drive(read_node(cid), source.get)
    except UnavailableError as error:
        raise GatewayError(404, str(error)) from None
    except DagError as error:
        raise GatewayError(422, f"this is no file or folder: {error}") from None


async def _file(
    source: BlockSource,
    request: ContentRequest,
    found: Resolved,
    headers: dict[str, str],
    name: bytes,
    typed_as: str = "",
) -> Answer:
    """Answer with a file. `typed_as`, if given, decides the media type instead of the file's own name."""
    shown = request.query.get("filename") or name.decode("utf-8", "replace")
    if request.query.get("download") == "true":
        headers["content-disposition"] = disposition("attachment", shown or cids.to_text(found.cid))
    elif request.query.get("filename"):
        headers["content-disposition"] = disposition("inline", shown)
    if request.matches_etag(headers["etag"]):
        return Answer(304, headers)
    return await answer_file(source, request, found, headers, typed_as or shown)


async def _json(
    source: BlockSource, request: ContentRequest, found: Resolved, headers: dict[str, str], name: bytes
) -> Answer:
    """Answer a request for JSON or CBOR on UnixFS content. Only a file that holds JSON is served, whatever its name;
    everything else is 406 (IPIP-524).
    """
    if request.format is ResponseFormat.CBOR or not found.node.is_file or not await is_json(source, found, name):
        raise GatewayError(406, f"this is UnixFS and no {request.format.value}; ?format=raw gives the block")
    headers.update(request.location())
    return await _file(source, request, found, headers, name, JSON_NAME)


async def _directory(source: BlockSource, request: ContentRequest, found: Resolved, headers: dict[str, str]) -> Answer:
    """Answer with a folder's index.html or its listing. A path without a final slash is redirected first."""
    if not request.path.endswith("/"):
        # The path begins with /ipfs/, so it cannot be taken for another host.
        location = escape_path(request.path) + "/" + (f"?{request.raw_query}" if request.raw_query else "")
        if len(location) > HEADER_CHARS_MAX * 3:
            raise GatewayError(400, "the path of a folder must end with a slash; this one is too long to be sent back")
        if len(location) > HEADER_CHARS_MAX:
            headers = {name: value for name, value in headers.items() if not name.startswith("x-ipfs-")}
        return refusal(301, "This folder is at its path with a slash behind it.", {**headers, "location": location})
    try:
        index = await drive(resolve(found.cid, [_INDEX]), source.get)
    except PathError:
        index = None
    if index is not None and index.node.is_file:
        return await _file(source, request, index, headers, _INDEX)
    headers.update({"etag": listing_etag(found.cid), "cache-control": LISTING_CACHE})
    if request.matches_etag(headers["etag"]):
        return Answer(304, headers)
    headers["content-type"] = "text/html; charset=utf-8"
    headers["content-security-policy"] = LISTING_POLICY
    return await begin(headers, write_listing(source, request, found))


async def _tar(source: BlockSource, request: ContentRequest, found: Resolved, headers: dict[str, str]) -> Answer:
    text = cids.to_text(found.cid)
    headers["etag"] = f'W/"{text}.x-tar"'
    headers["content-type"] = "application/x-tar"
    headers["content-disposition"] = disposition("attachment", request.query.get("filename") or f"{text}.tar")
    headers.update(request.location())
    if request.matches_etag(headers["etag"]):
        return Answer(304, headers)
    return await begin(headers, write_tar(TarSource(source, found, text), text))


class TarSource:
    """A `Reading` (see `ralnode.api`) for the tar writer. It reads through a `BlockSource`, so that it honours
    `local_only`.
    """

    def __init__(self, source: BlockSource, found: Resolved, name: str) -> None:
        node = found.node
        self.name = name
        self.cid = found.cid
        self.kind = "file" if node.is_file else "symlink" if node.kind == Kind.SYMLINK else "directory"
        self.size_bytes = node.size_bytes if node.is_file else 0
        self.target = node.data.decode("utf-8", "surrogateescape") if node.kind == Kind.SYMLINK else ""
        self.mtime_ms = 0
        self.is_executable = False
        self._view = source
        self._found = found

    def read(self, offset: int = 0, length: int | None = None) -> AsyncIterator[bytes]:
        return self._view.read(self._found, Span(offset, self.size_bytes if length is None else offset + length))

    async def entries(self) -> AsyncIterator[Listed]:
        async for batch in stream(list_directory(self._found.node), self._view.get):
            for entry in batch.entries:
                yield Listed(entry.name.decode("utf-8", "surrogateescape"), entry.cid, entry.tsize)

    async def child(self, listed: Listed) -> TarSource:
        return TarSource(self._view, await drive(read_node(listed.cid), self._view.get), listed.name)

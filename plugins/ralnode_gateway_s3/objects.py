"""Files: read, written, copied, deleted."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final
from urllib.parse import unquote

from starlette.responses import Response

from ralnode.api import ANY, Condition, Facts, Item, NotEmptyError, NotFoundError, RalnodeError, Staged, Tree
from ralnode.api.filenames import wants_exact_names
from ralnode.api.httpconditions import condition_of, status_of
from ralnode.api.httprange import Span, UnsatisfiableError, wanted_spans
from ralnode_gateway_s3 import xml
from ralnode_gateway_s3.buckets import Buckets
from ralnode_gateway_s3.call import Call, Streamed, answer
from ralnode_gateway_s3.checksums import check_md5
from ralnode_gateway_s3.errors import S3Error, translated
from ralnode_gateway_s3.facts import facts_of, headers_of, latin

_NOTHING: Final = hashlib.md5(b"", usedforsecurity=False).hexdigest()
_DELETED_MAX: Final = 1000
_DELETE_BYTES_MAX: Final = 2 * 1024 * 1024
"""1,000 keys of 1,024 bytes, escaped."""
_AT_ONCE: Final = 32
"""Deletions; they share their syncs of the disk."""
_COPY_SOURCE: Final = "x-amz-copy-source"


class Objects:
    def __init__(self, tree: Tree, buckets: Buckets) -> None:
        self._tree = tree
        self._buckets = buckets

    # --- reading ----------------------------------------------------------------------------------------------------

    async def get(self, call: Call) -> Response:
        """Also HEAD."""
        headers, query = call.asked.headers, call.asked.query
        item = await self.find(
            await self._to_read(call, call.path()), call.asked.key.endswith("/"), query.get("versionId", "")
        )
        if item.is_folder:
            facts = Facts(item.facts.mtime_ms, content_type="application/x-directory", etag=_NOTHING)
            item = replace(item, facts=facts)
        wants_checksums = headers.get("x-amz-checksum-mode") == "ENABLED" and "range" not in headers
        about = headers_of(item, with_checksums=wants_checksums)
        if _check_condition(headers, item) == 304:
            return Response(None, 304, {name: about[name] for name in ("etag", "last-modified", "x-amz-version-id")})
        about |= {name.removeprefix("response-"): latin(query[name]) for name in query if name.startswith("response-")}
        status, span = 200, Span(0, item.size_bytes)
        if len(spans := _spans(headers, item)) == 1:  # of several at once the RFC allows to send all
            status, span = 206, spans[0]
            about |= {"content-range": span.text(item.size_bytes), "content-length": str(span.stop - span.start)}
        if call.asked.method == "HEAD" or span.start == span.stop:
            return Response(None, status, about)
        pieces = await self._tree.open(item, span.start, span.stop)
        first = await anext(pieces)
        if len(first) == span.stop - span.start:
            await pieces.aclose()
            return Response(first, status, about)
        return Streamed(status, about, first, pieces)

    async def _to_read(self, call: Call, path: str) -> str:
        """Return the stored spelling of a key. Only for reads: a sync writes one spelling and then deletes the other."""
        if wants_exact_names(call.asked.headers.get("user-agent", "")):
            return path
        found = await self._tree.resolve(path)
        return found if call.program.allows(found) else path

    async def find(self, path: str, is_folder: bool = False, version: str = "") -> Item:
        """Raises S3Error, also where a file is a folder or the reverse: these are two names in S3."""
        try:
            item = await self._tree.stat(path, version)
            if item.is_folder == is_folder and not item.is_vacant:
                return item
        except NotFoundError:
            pass
        if version:
            raise S3Error("NoSuchVersion", f"There is no version {version} of {path}, or it is no longer kept")
        raise S3Error("NoSuchKey", f"There is no {'folder' if is_folder else 'file'} {path}")

    # --- writing ----------------------------------------------------------------------------------------------------

    async def put(self, call: Call) -> Response:
        path = call.path(writes=True)
        await self.check_before(call)
        if call.asked.key.endswith("/"):
            async for _ in call.body.pieces():
                raise S3Error("InvalidObjectName", "A name that ends with / is a folder; it has no content of its own")
            await self._tree.mark_folder(path)
            return Response(headers={"etag": f'"{_NOTHING}"'})
        staged = await self.stage(call)
        try:
            call.check_key()
            facts = facts_of(call.asked.headers, call.body.checksums)
            item = await self._tree.put(path, [staged], facts, condition_of(call.asked.headers))
        except Exception:  # not when cancelled: then it may still get its name
            await self._tree.forget(staged)
            raise
        about = {"etag": f'"{item.facts.etag}"', "x-amz-version-id": item.version}
        return Response(headers=about | call.body.checksums)

    async def stage(self, call: Call, *, is_part: bool = False, earlier_bytes: int = 0) -> Staged:
        """The content of this request. Raises S3Error when it is damaged."""
        path, size_bytes = call.path(writes=True), call.body.size_bytes
        staged = await self._tree.stage(
            call.body.pieces(), is_part=is_part, path=path, size_bytes=size_bytes, earlier_bytes=earlier_bytes
        )
        try:
            check_md5(call.asked.headers, staged.md5)
        except S3Error:
            await self._tree.forget(staged)
            raise
        return staged

    async def check_before(self, call: Call) -> None:
        """What can be refused before the content has come. Raises S3Error."""
        headers = call.asked.headers
        for name in headers:
            if name.startswith(("x-amz-server-side-encryption", "x-amz-object-lock", "x-amz-write-offset")):
                raise S3Error("NotImplemented", f"{name} is not supported. Nothing was changed")
        await self._buckets.check(call)
        if headers.keys() & {"if-match", "if-none-match", "if-unmodified-since"}:
            try:
                there = await self._tree.stat(call.asked.path)
            except NotFoundError:
                there = None
            _check_condition(headers, None if there and there.is_vacant else there, is_read=False)

    async def copy(self, call: Call) -> Response:
        path = call.path(writes=True)
        await self.check_before(call)
        source, headers = await self.source(call), call.asked.headers
        if source.is_folder != call.asked.key.endswith("/"):
            raise S3Error(
                "InvalidRequest", "A folder can only be copied to a name that ends with /, a file only to another one"
            )
        facts = facts_of(headers, {}) if headers.get("x-amz-metadata-directive") == "REPLACE" else None
        if source.is_folder:  # in S3 that is an empty file
            await self._tree.mark_folder(path)
            item = await self._tree.stat(path)
        else:
            item = await self._tree.copy(source, path, facts, condition_of(headers))
        about = [("LastModified", xml.iso_date(item.facts.mtime_ms)), ("ETag", f'"{item.facts.etag}"')]
        found = answer("CopyObjectResult", about)
        found.headers["x-amz-version-id"] = item.version
        return found

    async def source(self, call: Call) -> Item:
        """Of a copy. Raises S3Error."""
        headers = call.asked.headers
        path, _, version = headers[_COPY_SOURCE].partition("?versionId=")
        path = unquote(path).removeprefix("/")
        item = await self.find(
            await self._to_read(call, call.allowed(path.removesuffix("/"))), path.endswith("/"), version
        )
        named = f"{_COPY_SOURCE}-if-"
        conditions = {"if-" + name.removeprefix(named): headers[name] for name in headers if name.startswith(named)}
        _check_condition(conditions, item, is_read=False)
        return item

    # --- deleting ---------------------------------------------------------------------------------------------------

    async def delete(self, call: Call) -> Response:
        only_if = condition_of(call.asked.headers)
        await self._delete(call, call.asked.key, call.asked.query.get("versionId", ""), only_if)
        return Response(status_code=204)

    async def delete_many(self, call: Call) -> Response:
        content = await call.body.read(_DELETE_BYTES_MAX)
        check_md5(call.asked.headers, hashlib.md5(content, usedforsecurity=False).hexdigest())
        request = xml.read(content, "Delete")
        wanted = [
            [each.findtext(name) or "" for name in ("Key", "VersionId", "ETag")] for each in request.findall("Object")
        ]
        if not 0 < len(wanted) <= _DELETED_MAX:
            raise S3Error("MalformedXML", f"From 1 to {_DELETED_MAX} files can be deleted at once")
        turns = asyncio.Semaphore(_AT_ONCE)

        async def one(key: str, version: str, etag: str) -> xml.Node | None:
            try:
                async with turns:
                    await self._delete(call, key, version, condition_of({"if-match": etag} if etag else {}))
            except (S3Error, RalnodeError) as error:
                found = error if isinstance(error, S3Error) else translated(error)
                return ("Error", [("Key", key), ("Code", found.code), ("Message", str(found))])
            return None if request.findtext("Quiet") == "true" else ("Deleted", [("Key", key)])

        found = await asyncio.gather(*(one(*each) for each in wanted))
        return answer("DeleteResult", [each for each in found if each is not None])

    async def _delete(self, call: Call, key: str, version: str, only_if: Condition = ANY) -> None:
        """What is not there is deleted already. Of a folder only the folder itself: rclone deletes it before its files. Raises S3Error."""
        path = call.allowed(f"{call.asked.bucket}/{key}".removesuffix("/"), writes=True)
        try:
            item = await self._tree.stat(path)
            if item.is_folder != key.endswith("/"):
                return
            if version not in ("", item.version or "null"):
                raise S3Error(
                    "NotImplemented",
                    "Old versions cannot be deleted; they go by themselves after the folder's keep time. Nothing was changed",
                )
            await self._tree.delete(path, only_if, with_content=False)
        except NotEmptyError:
            await self._tree.mark_folder(path, is_marked=False)
        except NotFoundError:
            pass


def _check_condition(headers: Mapping[str, str], item: Item | None, *, is_read: bool = True) -> int:
    """200, or 304. Raises S3Error."""
    etag, mtime = (item.facts.etag, item.facts.mtime_ms / 1000) if item else (None, None)
    status = status_of(headers, etag, mtime, is_read=is_read)
    if status == 412:
        raise S3Error("PreconditionFailed", "The file is not what this request expects. Nothing was changed")
    return status


def _spans(headers: Mapping[str, str], item: Item) -> Sequence[Span]:
    """Raises S3Error."""
    try:
        return wanted_spans(headers, item.size_bytes, f'"{item.facts.etag}"')
    except UnsatisfiableError as error:
        raise S3Error("InvalidRange", str(error)) from None

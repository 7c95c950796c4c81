"""Files: read, written, copied, deleted."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import replace
from datetime import datetime
from email.utils import parsedate_to_datetime
from functools import partial
from typing import Final
from urllib.parse import unquote

from starlette.responses import Response

from ralnode.api import Condition, Facts, Item, NotEmptyError, NotFoundError, RalnodeError, Staged, Tree, UsageError
from ralnode.api.filenames import wants_exact_names
from ralnode.api.httpconditions import condition_of, status_of
from ralnode.api.httprange import Span, UnsatisfiableError, wanted_spans
from ralnode_gateway_s3 import xml
from ralnode_gateway_s3.buckets import Buckets
from ralnode_gateway_s3.call import Call, Streamed, answer
from ralnode_gateway_s3.checksums import PREFIX, Checksums, algorithm_of, as_xml, check_md5, with_type
from ralnode_gateway_s3.errors import S3Error, translated
from ralnode_gateway_s3.facts import PART_SIZES, checksums_of, facts_of, headers_of, latin, with_content_facts
from ralnode_gateway_s3.headers import CONDITIONS
from ralnode_gateway_s3.parts import part_spans

_NOTHING: Final = hashlib.md5(b"", usedforsecurity=False).hexdigest()
_DELETED_MAX: Final = 1000
_DELETE_BYTES_MAX: Final = 2 * 1024 * 1024
"""1,000 keys of 1,024 bytes, escaped."""
_AT_ONCE: Final = 32
"""Deletions; they share their syncs of the disk."""
_COPY_SOURCE: Final = "x-amz-copy-source"
_IF_SIZE: Final = "x-amz-if-match-size"
_IF_TIME: Final = "x-amz-if-match-last-modified-time"
_DELETE_IF: Final = {"ETag": "if-match", "Size": _IF_SIZE, "LastModifiedTime": _IF_TIME}
"""Conditions in a list of files to delete, and the headers that mean the same."""


class Objects:
    def __init__(self, tree: Tree, buckets: Buckets) -> None:
        self._tree = tree
        self._buckets = buckets

    # --- reading ----------------------------------------------------------------------------------------------------

    async def get(self, call: Call) -> Response:
        """Also HEAD."""
        headers, query = call.asked.headers, call.asked.query
        item = await self._asked_for(call)
        parts = part_spans(item) if "partNumber" in query else []
        is_whole = "range" not in headers and len(parts) < 2
        about = headers_of(item, with_checksums=is_whole and headers.get("x-amz-checksum-mode") == "ENABLED")
        if parts:
            about["x-amz-mp-parts-count"] = str(len(parts))
        if _check_condition(headers, item) == 304:
            return Response(None, 304, {name: about[name] for name in ("etag", "last-modified", "x-amz-version-id")})
        about |= {name.removeprefix("response-"): latin(query[name]) for name in query if name.startswith("response-")}
        status, span = 200, Span(0, item.size_bytes)
        spans = [_part(call, parts or [span])] if "partNumber" in query else _spans(headers, item)
        if len(spans) == 1 and spans[0].start == spans[0].stop:  # an empty part, which no range can name
            span, about["content-length"] = spans[0], "0"
        elif len(spans) == 1:  # of several at once the RFC allows to send all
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

    async def attributes(self, call: Call) -> Response:
        item = await self._asked_for(call)
        checksums = {name: value.partition("-")[0] for name, value in checksums_of(item.facts).items()}
        checksums = with_type(checksums_of(item.facts)) | checksums  # here S3 leaves out the number of parts
        parts = part_spans(item)
        known: dict[str, str | int | Sequence[xml.Node]] = {
            "ETag": item.facts.etag,
            "Checksum": as_xml(checksums),
            "ObjectParts": [("PartsCount", len(parts))] if parts else [],
            "StorageClass": "STANDARD",
            "ObjectSize": item.size_bytes,
        }
        wanted = call.asked.headers.get("x-amz-object-attributes", "").replace(",", " ").split()
        if not wanted or not known.keys() >= set(wanted):
            raise S3Error("InvalidArgument", f"x-amz-object-attributes must name some of {', '.join(known)}")
        told = [(name, value) for name, value in known.items() if name in wanted and value != []]
        found, about = answer("GetObjectAttributesResponse", told), headers_of(item)
        found.headers.update({name: about[name] for name in ("last-modified", "x-amz-version-id")})
        return found

    async def _asked_for(self, call: Call) -> Item:
        """Return the file that a read is about; a folder looks like an empty one. Raises S3Error."""
        path = await self._to_read(call, call.path())
        try:
            item = await self.find(path, call.asked.key.endswith("/"), call.asked.query.get("versionId", ""))
        except S3Error:
            await self._buckets.check(call)
            raise
        if item.is_folder:
            return replace(
                item, facts=Facts(item.facts.mtime_ms, content_type="application/x-directory", etag=_NOTHING)
            )
        return item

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
            check_md5(call.asked.headers, _NOTHING)
            await self._tree.mark_folder(path)
            return Response(headers={"etag": f'"{_NOTHING}"'})
        staged = await self.stage(call)
        try:
            call.check_key()
            facts = facts_of(call.asked.headers, call.body.checksums)
            item = await self.name(path, [staged], facts, call.asked.headers)
        except Exception:  # not when cancelled: then it may still get its name
            await self._tree.forget(staged)
            raise
        about = {"etag": f'"{item.facts.etag}"', "x-amz-version-id": item.version}
        return Response(headers=about | call.body.checksums)

    async def name(self, path: str, parts: Sequence[Staged], facts: Facts, headers: Mapping[str, str]) -> Item:
        """Make a file of content that was checked."""
        only_if = await self.condition(path, headers)
        return await _with_fitting_facts(lambda each: self._tree.put(path, parts, each, only_if), facts)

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
        await self._buckets.check(call)
        await self.condition(call.asked.path, call.asked.headers)

    async def condition(self, path: str, headers: Mapping[str, str]) -> Condition:
        """Check a write's conditions now, and return what must still hold in the moment of the change. Raises S3Error."""
        if CONDITIONS.isdisjoint(headers):
            return condition_of(headers)
        try:
            there = await self._tree.stat(path)
        except NotFoundError:
            there = None
        there = None if there and there.is_vacant else there
        _check_condition(headers, there, is_read=False)
        if "if-unmodified-since" not in headers and headers.get("if-none-match", "*") == "*":
            return condition_of(headers)
        return Condition(etags=frozenset({there.facts.etag})) if there else Condition(is_absent=True)

    async def copy(self, call: Call) -> Response:
        path = call.path(writes=True)
        await self.check_before(call)
        source, headers = await self.source(call), call.asked.headers
        if source.is_folder != call.asked.key.endswith("/"):
            raise S3Error(
                "InvalidRequest", "A folder can only be copied to a name that ends with /, a file only to another one"
            )
        facts = facts_of(headers, {}) if headers.get("x-amz-metadata-directive", "").upper() == "REPLACE" else None
        if source.is_folder:  # in S3 that is an empty file
            await self._tree.mark_folder(path)
            item = await self._tree.stat(path)
        else:
            write = partial(self._tree.copy, source, path, only_if=await self.condition(path, headers))
            if facts or algorithm_of(headers):
                checksums = await self._checksums(source, algorithm_of(headers))
                facts = with_content_facts(facts or source.facts, checksums, source.facts.meta.get(PART_SIZES, ""))
            item = await (_with_fitting_facts(write, facts) if facts else write())
        about = [("LastModified", xml.iso_date(item.facts.mtime_ms)), ("ETag", f'"{item.facts.etag}"')]
        found = answer("CopyObjectResult", [*about, *as_xml(with_type(checksums_of(item.facts)))])
        found.headers["x-amz-version-id"] = item.version
        return found

    async def _checksums(self, file: Item, algorithm: str) -> dict[str, str]:
        """Return a file's stored checksums, or read it to compute the one that is asked for."""
        stored = checksums_of(file.facts)
        if not algorithm or "-" not in stored.get(PREFIX + algorithm, "-"):
            return stored
        sums = Checksums({})
        sums.include(algorithm)
        async with aclosing(await self._tree.open(file)) as pieces:
            async for piece in pieces:
                await asyncio.to_thread(sums.update, piece)
        return sums.finish({})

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
        if _check_condition(conditions, item) == 304:
            raise _unexpected()
        return item

    # --- deleting ---------------------------------------------------------------------------------------------------

    async def delete(self, call: Call) -> Response:
        call.path(writes=True)
        await self._buckets.check(call)
        await self._delete(call, call.asked.key, call.asked.query.get("versionId", ""), call.asked.headers)
        return Response(status_code=204)

    async def delete_many(self, call: Call) -> Response:
        content = await call.body.read(_DELETE_BYTES_MAX)
        request = xml.read(content, "Delete")
        wanted = [
            (
                each.findtext("Key") or "",
                each.findtext("VersionId") or "",
                {header: text for name, header in _DELETE_IF.items() if (text := each.findtext(name))},
            )
            for each in request.findall("Object")
        ]
        if not 0 < len(wanted) <= _DELETED_MAX:
            raise S3Error("MalformedXML", f"From 1 to {_DELETED_MAX} files can be deleted at once")
        turns = asyncio.Semaphore(_AT_ONCE)

        async def one(key: str, version: str, conditions: Mapping[str, str]) -> xml.Node | None:
            try:
                async with turns:
                    await self._delete(call, key, version, conditions)
            except (S3Error, RalnodeError) as error:
                found = error if isinstance(error, S3Error) else translated(error)
                return ("Error", [("Key", key), ("Code", found.code), ("Message", str(found))])
            return None if request.findtext("Quiet") == "true" else ("Deleted", [("Key", key)])

        found = await asyncio.gather(*(one(*each) for each in wanted))
        return answer("DeleteResult", [each for each in found if each is not None])

    async def _delete(self, call: Call, key: str, version: str, conditions: Mapping[str, str]) -> None:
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
            await self._tree.delete(path, _deletable(conditions, item), with_content=False)
        except NotEmptyError:
            await self._tree.mark_folder(path, is_marked=False)
        except NotFoundError:
            pass


def _check_condition(headers: Mapping[str, str], item: Item | None, *, is_read: bool = True) -> int:
    """200, or 304. Raises S3Error."""
    etag, mtime = (item.facts.etag, item.facts.mtime_ms / 1000) if item else (None, None)
    status = status_of(headers, etag, mtime, is_read=is_read)
    if status == 412:
        raise _unexpected()
    return status


def _unexpected() -> S3Error:
    return S3Error("PreconditionFailed", "The file is not what this request expects. Nothing was changed")


def _deletable(headers: Mapping[str, str], item: Item) -> Condition:
    """Check a deletion's conditions, and return one that holds only while the file is the one checked. Raises S3Error."""
    if headers.keys().isdisjoint({*CONDITIONS, _IF_SIZE, _IF_TIME}):
        return Condition()
    _check_condition(headers, replace(item, facts=replace(item.facts, etag=item.facts.etag or _NOTHING)), is_read=False)
    size, time = headers.get(_IF_SIZE), headers.get(_IF_TIME)
    if (size and size != str(item.size_bytes)) or (time and _seconds(time) != item.facts.mtime_ms // 1000):
        raise _unexpected()
    return Condition(etags=frozenset({item.facts.etag}))


def _seconds(date: str) -> int:
    """Read a date of HTTP or ISO 8601. Raises S3Error."""
    try:
        return int((datetime.fromisoformat(date) if date[:4].isdigit() else parsedate_to_datetime(date)).timestamp())
    except (ValueError, OverflowError):
        raise S3Error("InvalidArgument", f"{date[:40]!r} is no date. Nothing was changed") from None


def _part(call: Call, parts: Sequence[Span]) -> Span:
    """Raises S3Error."""
    if "range" in call.asked.headers:
        raise S3Error("InvalidRequest", "Ask for a range or for a partNumber, not for both")
    number = call.asked.number("partNumber", 0, 10**6)
    if not 1 <= number <= len(parts):
        raise S3Error("InvalidPart", f"partNumber must be from 1 to {len(parts)} for this file")
    return parts[number - 1]


def _spans(headers: Mapping[str, str], item: Item) -> Sequence[Span]:
    """Raises S3Error."""
    try:
        return wanted_spans(headers, item.size_bytes, f'"{item.facts.etag}"')
    except UnsatisfiableError as error:
        raise S3Error("InvalidRange", str(error)) from None


async def _with_fitting_facts(write: Callable[[Facts], Awaitable[Item]], facts: Facts) -> Item:
    """Write a file, without checksums and part sizes if the client's own metadata leaves no room for them."""
    try:
        return await write(facts)
    except UsageError:
        plain = with_content_facts(facts, {}, "")
        if plain == facts:
            raise
    return await write(plain)

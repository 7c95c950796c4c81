"""The S3 operations of multipart uploads: begin, upload or copy a part, complete, abort and list.

Each part is staged in the node's tree, and completion commits the parts as one file. The state of an upload is kept in
memory only. A client must start again after the node restarts, or discards the parts of an idle upload.
"""

from __future__ import annotations

import asyncio
import re
import secrets
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from typing import Final
from urllib.parse import quote
from xml.etree.ElementTree import Element

from starlette.responses import Response

from ralnode.api import Facts, Item, NotFoundError, Tree, joined_etag
from ralnode.api.httprange import Span
from ralnode.util.wall_clock import format_instant, wall_ms
from ralnode_gateway_s3 import xml
from ralnode_gateway_s3.call import Call, answer
from ralnode_gateway_s3.checksums import PREFIX, Checksums, as_xml, with_type
from ralnode_gateway_s3.errors import S3Error
from ralnode_gateway_s3.facts import with_content_facts
from ralnode_gateway_s3.headers import CONDITIONS
from ralnode_gateway_s3.listing import KEYS_MAX, common_prefix
from ralnode_gateway_s3.objects import SOURCE_VERSION, Objects
from ralnode_gateway_s3.parts import ChecksumScheme, Part, recorded

UPLOADS_MAX: Final = 1000
"""The most unfinished uploads of each access key."""
KEPT_SECONDS: Final = 86_400.0
"""The time for which an upload survives after its last part. The tree keeps staged parts for the same time."""
_DONE_SECONDS: Final = 300.0
"""The time for which a completed upload is remembered, so that a client that missed the response can retry."""
PARTS_MAX: Final = 10_000
_COMPLETE_BYTES_MAX: Final = 4 * 1024 * 1024
"""The largest body of a completing request. It fits 10,000 parts with checksums."""
_COPY_RANGE: Final = re.compile(r"bytes=([0-9]{1,19})-([0-9]{1,19})")


@dataclass(slots=True)
class Upload:
    """The state of one multipart upload. `program` names its access key, `done` is the file once it is complete, and
    the lock `lock` orders changes to its parts.
    """

    path: str
    facts: Facts
    program: str
    begun_ms: int
    touched: float
    """The monotonic time of the last activity, in seconds."""
    checksum_scheme: ChecksumScheme
    conditions: Mapping[str, str]
    """The conditional headers of the request that began the upload. They must still hold at completion."""
    parts: dict[int, Part] = field(default_factory=dict)
    checksums: Mapping[str, str] = field(default_factory=dict)
    """The checksums of the whole file, set at completion."""
    done: Item | None = None
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


class Uploads:
    """The multipart operations, and the table of uploads by upload id."""

    def __init__(self, tree: Tree, objects: Objects) -> None:
        self._tree = tree
        self._objects = objects
        self._uploads: dict[str, Upload] = {}

    async def begin(self, call: Call) -> Response:
        path = call.path(writes=True)
        facts = await self._objects.check_write(call)
        if call.request.key.endswith("/"):
            raise S3Error("InvalidObjectName", "A name that ends with / is a folder; it has no content of its own")
        for name, each in list(self._uploads.items()):
            if self._has_ended(each) and name in self._uploads:
                del self._uploads[name]
                await self._forget(each)
        open_count = sum(each.done is None and each.program == call.program.name for each in self._uploads.values())
        if open_count >= UPLOADS_MAX:
            raise S3Error("SlowDown", f"{UPLOADS_MAX} uploads have begun and not ended; abort some, or wait a day")
        name = f"{time.time_ns():016x}{secrets.token_urlsafe(24)}"  # listings sort by id, oldest first
        headers = call.request.headers
        checksum_scheme = ChecksumScheme.of(headers)
        conditions = {each: headers[each] for each in CONDITIONS if each in headers}
        self._uploads[name] = Upload(
            path, facts, call.program.name, wall_ms(), time.monotonic(), checksum_scheme, conditions
        )
        about = [("Bucket", call.request.bucket), ("Key", call.request.key), ("UploadId", name)]
        found = answer("InitiateMultipartUploadResult", about)
        for header, value in (("algorithm", checksum_scheme.algorithm), ("type", checksum_scheme.kind)):
            if value:
                found.headers[PREFIX + header] = value.upper()
        return found

    async def put_part(self, call: Call) -> Response:
        upload, number = self._find(call), call.request.number("partNumber", 0, PARTS_MAX + 1)
        if not 1 <= number <= PARTS_MAX:
            raise S3Error("InvalidArgument", f"partNumber must be from 1 to {PARTS_MAX}")
        source = await self._objects.source(call) if "x-amz-copy-source" in call.request.headers else None
        earlier_bytes = sum(part.staged.size_bytes for other, part in upload.parts.items() if other != number)
        upload_id = call.request.query["uploadId"]
        if source:
            new = await self._copied(call, source, upload.checksum_scheme.algorithm, earlier_bytes)
        else:
            call.body.include(upload.checksum_scheme.algorithm)
            staged = await self._objects.stage(call, is_part=True, earlier_bytes=earlier_bytes, upload_id=upload_id)
            new = Part(staged, call.body.checksums)
        async with upload.lock:  # not while its parts become a file
            if upload.done or self._uploads.get(upload_id) is not upload or self._has_ended(upload):
                await self._tree.forget(new.staged)
                raise _no_such_upload()
            before = upload.parts.get(number)
            upload.parts[number] = new
            upload.touched = time.monotonic()
            if before is not None:
                await self._tree.forget(before.staged)
        etag = f'"{new.staged.md5}"'
        if not source:
            return Response(headers={"etag": etag} | call.body.checksums)
        found = answer("CopyPartResult", [("ETag", etag), *as_xml(new.checksums)])
        found.headers[SOURCE_VERSION] = source.version
        return found

    async def _copied(self, call: Call, source: Item, algorithm: str, earlier_bytes: int) -> Part:
        """Stage a range of an existing object as a part."""
        span = _copied_span(call.request.headers.get("x-amz-copy-source-range", ""), source.size_bytes)
        sums = Checksums({})
        sums.include(algorithm)

        async def summed() -> AsyncIterator[bytes]:
            async with aclosing(await self._tree.open(source, *span)) as pieces:
                async for piece in pieces:
                    if not sums.is_free:
                        await asyncio.to_thread(sums.update, piece)
                    yield piece

        path, upload_id = call.path(writes=True), call.request.query["uploadId"]
        staged = await self._tree.stage(
            summed(), is_part=True, path=path, earlier_bytes=earlier_bytes, upload_id=upload_id
        )
        return Part(staged, sums.finish({}))

    async def complete(self, call: Call) -> Response:
        upload = self._find(call)
        content = xml.read(await call.body.read(_COMPLETE_BYTES_MAX), "CompleteMultipartUpload")
        async with upload.lock:
            item = upload.done or await self._join(call, upload, content.findall("Part"))
        about = [("Bucket", call.request.bucket), ("Key", call.request.key), ("ETag", f'"{item.facts.etag}"')]
        found = answer("CompleteMultipartUploadResult", [*about, *as_xml(with_type(upload.checksums))])
        found.headers["x-amz-version-id"] = item.version
        return found

    async def _join(self, call: Call, upload: Upload, wanted: Sequence[Element]) -> Item:
        """Check the parts that the completing request names, commit them as the file, and discard the other parts."""
        texts, headers = [each.findtext("PartNumber") or "" for each in wanted], call.request.headers
        numbers = [int(text) if text.isascii() and text.isdigit() and len(text) < 6 else 0 for text in texts]
        parts = [upload.parts.get(number) for number in numbers]
        found = [part for part, named in zip(parts, wanted, strict=True) if part and _is_named(part, named)]
        if not found or len(found) < len(wanted):
            raise S3Error(
                "InvalidPart", "A part that is named has not come, or has another ETag or checksum. Nothing was changed"
            )
        if numbers != sorted(set(numbers)):
            raise S3Error("InvalidPartOrder", "Parts must be named in the order of their numbers. Nothing was changed")
        staged = [part.staged for part in found]
        size = str(sum(each.size_bytes for each in staged))
        if (headers.get("x-amz-mp-object-size") or size) != size:
            raise S3Error(
                "InvalidRequest", f"The parts have {size} bytes, not x-amz-mp-object-size. Nothing was changed"
            )
        upload.checksums = upload.checksum_scheme.checked(found, headers)
        call.check_key()
        about_parts = recorded(found, upload.checksum_scheme.algorithm)
        facts = with_content_facts(replace(upload.facts, etag=joined_etag(staged)), upload.checksums, about_parts)
        try:
            upload.done = await self._objects.name(upload.path, staged, facts, {**upload.conditions, **headers})
        except NotFoundError as error:
            if self._has_ended(upload):
                raise _no_such_upload() from error
            raise
        upload.touched = time.monotonic()
        for number in numbers:
            del upload.parts[number]
        await self._forget(upload)
        return upload.done

    async def abort(self, call: Call) -> Response:
        upload = self._find(call)
        async with upload.lock:
            self._uploads.pop(call.request.query["uploadId"], None)
            await self._forget(upload)
        return Response(status_code=204)

    async def list_all(self, call: Call) -> Response:
        """Answer ListMultipartUploads for a bucket."""
        request, query = call.request, call.request.query
        request.allow_only("prefix", "delimiter", "key-marker", "upload-id-marker", "max-uploads", "encoding-type")
        call.allowed(f"{request.bucket}/{query.get('prefix', '')}".rstrip("/"))
        limit, encoding = request.number("max-uploads", KEYS_MAX, KEYS_MAX), request.choice("encoding-type", "url")
        text: Callable[[str], str] = quote if encoding else str
        found = self._after_markers(call)
        given = {
            "Prefix": text(query.get("prefix", "")), "Delimiter": text(query.get("delimiter", "")), "EncodingType": encoding,
            "KeyMarker": text(query.get("key-marker", "")), "UploadIdMarker": query.get("upload-id-marker", ""),
        }  # fmt: skip
        is_truncated = len(found) > limit > 0
        if is_truncated:
            given |= {"NextKeyMarker": text(found[limit - 1][0]), "NextUploadIdMarker": found[limit - 1][1]}
        about: list[xml.Node] = [
            ("Bucket", request.bucket), ("MaxUploads", limit), ("IsTruncated", "true" if is_truncated else "false"),
            *((name, value) for name, value in given.items() if value),
        ]  # fmt: skip
        for key, name in found[:limit]:
            if name:
                begun = format_instant(self._uploads[name].begun_ms)
                about.append(("Upload", [("Key", text(key)), ("UploadId", name), ("Initiated", begun)]))
        about += [("CommonPrefixes", [("Prefix", text(key))]) for key, name in found[:limit] if not name]
        return answer("ListMultipartUploadsResult", about)

    def _after_markers(self, call: Call) -> list[tuple[str, str]]:
        """Return keys and upload IDs in order. A common prefix has no ID."""
        query, found = call.request.query, set()
        prefix, marker, marked_id = (query.get(name, "") for name in ("prefix", "key-marker", "upload-id-marker"))
        for name, upload in self._uploads.items():
            bucket, _, key = upload.path.partition("/")
            is_open = not upload.done and not self._has_ended(upload)
            matches = bucket == call.request.bucket and key.startswith(prefix)
            if is_open and matches and call.program.allows(upload.path):
                common = common_prefix(key, prefix, query.get("delimiter", ""))
                found.add((common, "") if common else (key, name))
        return sorted(each for each in found if (each > (marker, marked_id) if marked_id else each[0] > marker))

    async def list_parts(self, call: Call) -> Response:
        upload, after = self._find(call, writes=False), call.request.number("part-number-marker", 0, PARTS_MAX)
        limit = call.request.number("max-parts", 1000, 1000)
        numbers = sorted(number for number in upload.parts if number > after)
        about: list[xml.Node] = [
            ("Bucket", call.request.bucket), ("Key", call.request.key), ("UploadId", call.request.query["uploadId"]),
            ("IsTruncated", "true" if len(numbers) > limit else "false"),
        ]  # fmt: skip
        for number in numbers[:limit]:
            part = upload.parts[number]
            elements: list[xml.Node] = [("ETag", f'"{part.staged.md5}"'), ("Size", part.staged.size_bytes)]
            about += [("Part", [("PartNumber", number), *elements, *as_xml(part.checksums)])]
        if len(numbers) > limit > 0:
            about += [("NextPartNumberMarker", numbers[limit - 1])]
        return answer("ListPartsResult", about)

    def _find(self, call: Call, *, writes: bool = True) -> Upload:
        """Return the upload that a request names. Raises S3Error if access is denied, or the upload is unknown or has
        ended.
        """
        path = call.path(writes=writes)
        upload = self._uploads.get(call.request.query.get("uploadId", ""))
        if upload is None or upload.path != path or self._has_ended(upload):
            raise _no_such_upload()
        return upload

    def _has_ended(self, upload: Upload) -> bool:
        """Tell whether an upload has expired or was discarded. The node discards all parts at once, so one is checked."""
        oldest = next(iter(upload.parts.values()), None)
        if oldest is not None and self._tree.was_discarded(oldest.staged):
            return True
        return upload.touched < time.monotonic() - (_DONE_SECONDS if upload.done else KEPT_SECONDS)

    async def _forget(self, upload: Upload) -> None:
        for part in upload.parts.values():
            await self._tree.forget(part.staged)
        upload.parts.clear()


def _is_named(part: Part, named: Element) -> bool:
    """Tell whether a part has the ETag and all checksums that the completing request gives for it."""
    sent = {each.tag: each.text for each in named if each.tag.startswith("Checksum") and each.text}
    is_same = part.staged.md5 == (named.findtext("ETag") or "").strip('"')
    return is_same and all(pair in as_xml(part.checksums) for pair in sent.items())


def _copied_span(wanted: str, size_bytes: int) -> Span:
    """Parse `x-amz-copy-source-range`. Raises S3Error unless the range lies wholly within the source; unlike a read, it
    is not clipped.
    """
    if not wanted:
        return Span(0, size_bytes)
    match = _COPY_RANGE.fullmatch(wanted)
    if match is None or int(match[1]) > int(match[2]):
        raise S3Error("InvalidArgument", "x-amz-copy-source-range must be bytes=FIRST-LAST. Nothing was changed")
    if int(match[2]) >= size_bytes:
        raise S3Error("InvalidRange", f"The source has only {size_bytes} bytes. Nothing was changed")
    return Span(int(match[1]), int(match[2]) + 1)


def _no_such_upload() -> S3Error:
    return S3Error(
        "NoSuchUpload",
        "There is no such upload: it was ended, it was idle while its room was needed, or the node was restarted. Begin again",
    )

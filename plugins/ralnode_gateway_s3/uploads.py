"""Uploads in parts. They are in memory: after a restart of the node a program has to begin again."""

from __future__ import annotations

import asyncio
import secrets
import time
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from starlette.responses import Response

from ralnode.api import Facts, Item, Staged, Tree, joined_etag
from ralnode.api.httpconditions import condition_of
from ralnode.api.httprange import Span, UnsatisfiableError, wanted_spans
from ralnode_gateway_s3 import xml
from ralnode_gateway_s3.call import Call, answer
from ralnode_gateway_s3.errors import S3Error
from ralnode_gateway_s3.facts import facts_of
from ralnode_gateway_s3.objects import Objects

UPLOADS_MAX: Final = 1000
"""Under way at one time, for each key."""
KEPT_SECONDS: Final = 86_400.0
"""After the last part; the tree keeps parts for as long."""
_DONE_SECONDS: Final = 300.0
"""For a program that has not got the last answer to ask again."""
PARTS_MAX: Final = 10_000
_COMPLETE_BYTES_MAX: Final = 4 * 1024 * 1024
"""10,000 parts with checksums."""


@dataclass(slots=True)
class Upload:
    path: str
    facts: Facts
    program: str
    begun_ms: int
    touched: float
    """When something was last done with it."""
    parts: dict[int, Staged] = field(default_factory=dict)
    done: Item | None = None
    turn: asyncio.Lock = field(default_factory=asyncio.Lock)


class Uploads:
    def __init__(self, tree: Tree, objects: Objects) -> None:
        self._tree = tree
        self._objects = objects
        self._uploads: dict[str, Upload] = {}

    async def begin(self, call: Call) -> Response:
        path = call.path(writes=True)
        await self._objects.check_before(call)
        if call.asked.key.endswith("/"):
            raise S3Error("InvalidObjectName", "A name that ends with / is a folder; it has no content of its own")
        now = time.monotonic()
        for name, each in list(self._uploads.items()):
            if each.touched < now - (_DONE_SECONDS if each.done else KEPT_SECONDS):
                await self._forget(self._uploads.pop(name))
        if (
            sum(each.done is None and each.program == call.program.name for each in self._uploads.values())
            >= UPLOADS_MAX
        ):
            raise S3Error("SlowDown", f"{UPLOADS_MAX} uploads have begun and not ended; abort some, or wait a day")
        name = secrets.token_urlsafe(24)
        self._uploads[name] = Upload(
            path, facts_of(call.asked.headers, {}), call.program.name, time.time_ns() // 1_000_000, now
        )
        about = [("Bucket", call.asked.bucket), ("Key", call.asked.key), ("UploadId", name)]
        return answer("InitiateMultipartUploadResult", about)

    async def put_part(self, call: Call) -> Response:
        upload, number = self._find(call), call.asked.number("partNumber", 0, PARTS_MAX + 1)
        if not 1 <= number <= PARTS_MAX:
            raise S3Error("InvalidArgument", f"partNumber must be from 1 to {PARTS_MAX}")
        is_copy = "x-amz-copy-source" in call.asked.headers
        earlier_bytes = sum(part.size_bytes for other, part in upload.parts.items() if other != number)
        if is_copy:
            staged = await self._copied(call, earlier_bytes)
        else:
            staged = await self._objects.stage(call, is_part=True, earlier_bytes=earlier_bytes)
        async with upload.turn:  # not while its parts become a file
            if upload.done or self._uploads.get(call.asked.query["uploadId"]) is not upload:
                await self._tree.forget(staged)
                raise _ended()
            before = upload.parts.get(number)
            upload.parts[number] = staged
            upload.touched = time.monotonic()
            if before is not None:
                await self._tree.forget(before)
        etag = f'"{staged.md5}"'
        return (
            answer("CopyPartResult", [("ETag", etag)])
            if is_copy
            else Response(headers={"etag": etag} | call.body.checksums)
        )

    async def _copied(self, call: Call, earlier_bytes: int) -> Staged:
        source = await self._objects.source(call)
        wanted = call.asked.headers.get("x-amz-copy-source-range", "")
        try:
            spans = wanted_spans({"range": wanted}, source.size_bytes, "") or [Span(0, source.size_bytes)]
        except UnsatisfiableError as error:
            raise S3Error("InvalidRange", str(error)) from None
        return await self._tree.stage(
            await self._tree.open(source, *spans[0]),
            is_part=True,
            path=call.path(writes=True),
            earlier_bytes=earlier_bytes,
        )

    async def complete(self, call: Call) -> Response:
        upload = self._find(call)
        content = xml.read(await call.body.read(_COMPLETE_BYTES_MAX), "CompleteMultipartUpload")
        wanted = [(each.findtext("PartNumber") or "", each.findtext("ETag") or "") for each in content.findall("Part")]
        async with upload.turn:
            item = upload.done or await self._join(call, upload, wanted)
        about = [("Bucket", call.asked.bucket), ("Key", call.asked.key), ("ETag", f'"{item.facts.etag}"')]
        found = answer("CompleteMultipartUploadResult", about)
        found.headers["x-amz-version-id"] = item.version
        return found

    async def _join(self, call: Call, upload: Upload, wanted: Sequence[tuple[str, str]]) -> Item:
        numbers = [
            int(number) if number.isascii() and number.isdigit() and len(number) < 6 else 0 for number, _ in wanted
        ]
        parts = [upload.parts.get(number) for number in numbers]
        found = [part for part, (_, etag) in zip(parts, wanted, strict=True) if part and part.md5 == etag.strip('"')]
        if not found or len(found) < len(wanted):
            raise S3Error(
                "InvalidPart", "A part that is named has not come, or its ETag is another. Nothing was changed"
            )
        if numbers != sorted(set(numbers)):
            raise S3Error("InvalidPartOrder", "Parts must be named in the order of their numbers. Nothing was changed")
        call.check_key()
        facts = replace(upload.facts, etag=joined_etag(found))
        upload.done = await self._tree.put(upload.path, found, facts, condition_of(call.asked.headers))
        upload.touched = time.monotonic()
        for number in numbers:
            del upload.parts[number]
        await self._forget(upload)
        return upload.done

    async def abort(self, call: Call) -> Response:
        upload = self._find(call)
        async with upload.turn:
            self._uploads.pop(call.asked.query["uploadId"], None)
            await self._forget(upload)
        return Response(status_code=204)

    async def list_all(self, call: Call) -> Response:
        """Of a bucket."""
        prefix = f"{call.asked.bucket}/{call.asked.query.get('prefix', '')}"
        call.allowed(prefix.rstrip("/"))
        found: list[xml.Node] = [
            (
                "Upload",
                [
                    ("Key", upload.path.partition("/")[2]),
                    ("UploadId", name),
                    ("Initiated", xml.iso_date(upload.begun_ms)),
                ],
            )
            for name, upload in sorted(self._uploads.items(), key=lambda each: (each[1].path, each[0]))
            if upload.done is None and upload.path.startswith(prefix) and call.program.allows(upload.path)
        ]
        return answer("ListMultipartUploadsResult", [("Bucket", call.asked.bucket), ("IsTruncated", "false"), *found])

    async def list_parts(self, call: Call) -> Response:
        upload, after = self._find(call, writes=False), call.asked.number("part-number-marker", 0, PARTS_MAX)
        limit = call.asked.number("max-parts", 1000, 1000)
        numbers = sorted(number for number in upload.parts if number > after)
        about: list[xml.Node] = [
            ("Bucket", call.asked.bucket), ("Key", call.asked.key), ("UploadId", call.asked.query["uploadId"]),
            ("IsTruncated", "true" if len(numbers) > limit else "false"),
        ]  # fmt: skip
        for number in numbers[:limit]:
            part = upload.parts[number]
            about += [("Part", [("PartNumber", number), ("ETag", f'"{part.md5}"'), ("Size", part.size_bytes)])]
        if len(numbers) > limit > 0:
            about += [("NextPartNumberMarker", numbers[limit - 1])]
        return answer("ListPartsResult", about)

    def _find(self, call: Call, *, writes: bool = True) -> Upload:
        """Raises S3Error."""
        path = call.path(writes=writes)
        upload = self._uploads.get(call.asked.query.get("uploadId", ""))
        if upload is None or upload.path != path:
            raise _ended()
        return upload

    async def _forget(self, upload: Upload) -> None:
        for part in upload.parts.values():
            await self._tree.forget(part)
        upload.parts.clear()


def _ended() -> S3Error:
    return S3Error("NoSuchUpload", "There is no such upload: it was ended, or the node was restarted. Begin again")

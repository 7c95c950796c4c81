"""The S3 operations on objects, which are the pool's files: get, put, copy and delete.

A write first *stages* its content in the node's tree, verifies it, and only then commits it under its path. A key that
ends in `/` stands for a folder. `uploads.py` and `tagging.py` reuse the lookups and write steps of `Objects`.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import replace
from functools import partial
from typing import Final
from urllib.parse import unquote

from starlette.responses import Response

from ralnode.api import (
    BadNameError,
    ChangedError,
    Condition,
    Facts,
    FileVersion,
    Item,
    NotEmptyError,
    NotFoundError,
    RalnodeError,
    Staged,
    Tree,
    UsageError,
    VersionedTree,
)
from ralnode.api.httpconditions import condition_of
from ralnode.internal.entrances.http_caching import status_of_file
from ralnode.internal.entrances.known_damage import known_damage_of
from ralnode.serving.dates import parse_http_date
from ralnode.serving.http_refusals import log_refusal
from ralnode.util.filenames import wants_exact_names
from ralnode.util.wall_clock import format_instant
from ralnode_gateway_s3 import xml
from ralnode_gateway_s3.buckets import Buckets, stat_or_none
from ralnode_gateway_s3.call import Call, Streamed, answer
from ralnode_gateway_s3.checksums import PREFIX, Checksums, algorithm_of, as_xml, check_md5, with_type
from ralnode_gateway_s3.download import check_condition, download_of, precondition_failed
from ralnode_gateway_s3.errors import S3Error, translated
from ralnode_gateway_s3.facts import (
    check_facts_size,
    checksums_of,
    dated,
    facts_of,
    headers_of,
    modified_ms,
    parts_of,
    shorter,
    with_content_facts,
)
from ralnode_gateway_s3.headers import CONDITIONS
from ralnode_gateway_s3.parts import part_checksums, part_spans
from ralnode_gateway_s3.tags import TAGGING, tags_in_header, tags_of, with_tags
from ralnode_gateway_s3.versions import missing_version, version_headers

_EMPTY_MD5: Final = hashlib.md5(b"", usedforsecurity=False).hexdigest()
"""The MD5 of empty content, which is the ETag of a folder."""
_DELETED_MAX: Final = 1000
_DELETE_BYTES_MAX: Final = 2 * 1024 * 1024
"""The largest DeleteObjects body. It fits 1,000 escaped keys of 1,024 bytes."""
_AT_ONCE: Final = 32
"""The number of deletions of one request that run concurrently, so that they can share disk syncs."""
_COPY_SOURCE: Final = "x-amz-copy-source"
SOURCE_VERSION: Final = f"{_COPY_SOURCE}-version-id"
_LISTED_PARTS_MAX: Final = 1000
_IF_SIZE: Final = "x-amz-if-match-size"
_IF_TIME: Final = "x-amz-if-match-last-modified-time"
_AT_ONCE_BYTES_MAX: Final = 64 * 1024
"""A larger download is streamed even if it is one piece, so that its reader may pause."""
_DELETE_IF: Final = {"ETag": "if-match", "Size": _IF_SIZE, "LastModifiedTime": _IF_TIME}
"""The conditions in a DeleteObjects body, and the headers that mean the same."""


class Objects:
    """The object operations, and the steps of a write that other operations share."""

    def __init__(self, tree: VersionedTree, buckets: Buckets) -> None:
        self._tree = tree
        self._buckets = buckets
        self._damage = known_damage_of(tree)

    # --- reading ----------------------------------------------------------------------------------------------------

    async def get(self, call: Call) -> Response:
        """Answer GetObject or HeadObject, for the whole object, a range or a part."""
        item = await self.find_requested(call)
        is_not_modified = await self.check_conditions(call.request.headers, item) == 304
        status, about, span = download_of(call.request, item, is_not_modified=is_not_modified)
        if call.request.method == "HEAD" and status != 304:
            await self._damage.check_readable(item.cid)
        if call.request.method == "HEAD" or span.start == span.stop:
            return Response(None, status, about)
        pieces = await self._tree.open(item, span.start, span.stop)
        first = await anext(pieces)
        if len(first) == span.stop - span.start <= _AT_ONCE_BYTES_MAX:
            await pieces.aclose()
            return Response(first, status, about)
        return Streamed(call, status, about, first, pieces)

    async def check_conditions(self, headers: Mapping[str, str], item: Item | None, *, is_read: bool = True) -> int:
        """Evaluate the conditional headers, and return 200 or 304. Raises S3Error instead of returning 412."""
        if item is None:
            return check_condition(headers, None, is_read=is_read)
        status = await status_of_file(self._tree, headers, item, modified_ms, is_read=is_read)
        if status == 412:
            raise precondition_failed()
        return status

    async def attributes(self, call: Call) -> Response:
        """Answer GetObjectAttributes."""
        item = await self.find_requested(call)
        await self._damage.check_readable(item.cid)
        checksums = {name: value.partition("-")[0] for name, value in checksums_of(item.facts).items()}
        checksums = with_type(checksums_of(item.facts)) | checksums  # here S3 leaves out the number of parts
        known: dict[str, str | int | Sequence[xml.Node]] = {
            "ETag": item.facts.etag,
            "Checksum": as_xml(checksums),
            "ObjectParts": _listed_parts(item, call.request.headers),
            "StorageClass": "STANDARD",
            "ObjectSize": item.size_bytes,
        }
        wanted = call.request.headers.get("x-amz-object-attributes", "").replace(",", " ").split()
        if not wanted or not known.keys() >= set(wanted):
            raise S3Error("InvalidArgument", f"x-amz-object-attributes must name some of {', '.join(known)}")
        elements = [(name, value) for name, value in known.items() if name in wanted and value != []]
        found, about = answer("GetObjectAttributesResponse", elements), headers_of(item)
        found.headers.update({name: about[name] for name in ("last-modified", "x-amz-version-id")})
        return found

    async def find_requested(self, call: Call) -> Item:
        """Return the object that a read request names; a folder looks like an empty file. Raises S3Error if it is
        missing or forbidden.
        """
        path = await self._resolve_for_read(call, call.path())
        try:
            item = await self.find(path, call.request.key.endswith("/"), call.request.query.get("versionId", ""))
        except S3Error:
            await self._buckets.check(call)
            raise
        if item.is_folder:
            return replace(item, facts=replace(item.facts, content_type="application/x-directory", etag=_EMPTY_MD5))
        return item

    async def _resolve_for_read(self, call: Call, path: str) -> str:
        """Return the stored Unicode spelling (NFC or NFD) of a path. Only reads do this, because a sync program may
        write one spelling and then delete the other.
        """
        if wants_exact_names(call.request.headers.get("user-agent", "")):
            return path
        found = await self._tree.resolve(path)
        return found if call.program.allows(found) else path

    async def find(self, path: str, is_folder: bool = False, version: str = "") -> Item:
        """Return the file or folder at a path. Raises S3Error if it is missing or of the other kind, since `a` and `a/`
        are different keys in S3.
        """
        try:
            item = await self._tree.stat(path, version)
            if item.is_folder == is_folder and not item.is_vacant:
                return item
        except NotFoundError:
            pass
        if is_folder and not version:
            raise S3Error("NoSuchKey", f"There is no folder {path}")
        if version:
            raise missing_version(path, version, () if is_folder else await self._tree.timeline(path))
        marker = await self._tree.deletion(path)
        raise S3Error("NoSuchKey", f"There is no file {path}", version_headers(marker) if marker else None)

    # --- writing ----------------------------------------------------------------------------------------------------

    async def put(self, call: Call) -> Response:
        path = call.path(writes=True)
        facts = await self.check_write(call)
        if call.request.key.endswith("/"):
            async for _ in call.body.pieces():
                raise S3Error("InvalidObjectName", "A name that ends with / is a folder; it has no content of its own")
            check_md5(call.request.headers, _EMPTY_MD5)
            await self._tree.mark_folder(path, facts=facts)
            return Response(headers={"etag": f'"{_EMPTY_MD5}"'})
        staged = await self.stage(call)
        try:
            call.check_key()
            facts = with_content_facts(facts, call.body.checksums, {})
            item = await self.name(path, [staged], facts, call.request.headers)
        except Exception:  # a cancelled write may still be committed, so it keeps its content
            await self._tree.forget(staged)
            raise
        about = {"etag": f'"{item.facts.etag}"', "x-amz-version-id": item.version}
        return Response(headers=about | call.body.checksums)

    async def name(self, path: str, parts: Sequence[Staged], facts: Facts, headers: Mapping[str, str]) -> Item:
        """Commit staged and verified parts as the file at `path`, if the conditions in the headers hold."""
        only_if = await self.condition(path, headers)
        return await _with_fitting_facts(lambda each: self._tree.put(path, parts, each, only_if), dated(facts))

    async def stage(self, call: Call, *, is_part: bool = False, earlier_bytes: int = 0, upload_id: str = "") -> Staged:
        """Store the request's body as staged content, which has no path yet. Raises S3Error if it fails a check."""
        path, size_bytes = call.path(writes=True), call.body.size_bytes
        pieces = call.body.pieces()
        staged = await self._tree.stage(
            pieces, is_part=is_part, path=path, size_bytes=size_bytes, earlier_bytes=earlier_bytes, upload_id=upload_id
        )
        try:
            check_md5(call.request.headers, staged.md5)
        except S3Error:
            await self._tree.forget(staged)
            raise
        return staged

    async def check_write(self, call: Call) -> Facts:
        """Make the checks of a write that need no body, and return the facts that its headers give. Raises S3Error for
        a refusal.
        """
        headers = call.request.headers
        await self._buckets.check(call)
        facts = with_tags(facts_of(headers, {}), tags_in_header(headers.get(TAGGING, "")))
        check_facts_size(facts)
        await self.condition(call.request.path, headers)
        return facts

    async def condition(self, path: str, headers: Mapping[str, str]) -> Condition:
        """Check a write's conditional headers now, and return the condition that must still hold at the commit. Raises
        S3Error if they fail.
        """
        if CONDITIONS.isdisjoint(headers):
            return condition_of(headers)
        existing = await stat_or_none(self._tree, path)
        existing = None if existing and existing.is_vacant else existing
        if existing is None and "if-match" in headers:
            raise S3Error("NoSuchKey", f"There is no file {path} that If-Match could name. Nothing was changed")
        await self.check_conditions(headers, existing, is_read=False)
        if "if-unmodified-since" not in headers and headers.get("if-none-match", "*") == "*":
            return condition_of(headers)
        return Condition(etags=frozenset({existing.facts.etag})) if existing else Condition(is_absent=True)

    async def copy(self, call: Call) -> Response:
        path = call.path(writes=True)
        given = await self.check_write(call)
        source, headers = await self.source(call), call.request.headers
        if source.is_folder != call.request.key.endswith("/"):
            raise S3Error(
                "InvalidRequest", "A folder can only be copied to a name that ends with /, a file only to another one"
            )
        facts = _copied_facts(source, given, headers)
        if source.path == path and not _changes_something(headers):
            raise S3Error("InvalidRequest", "A copy onto itself must change something, such as its metadata")
        if source.is_folder:  # in S3 that is an empty file
            await self._tree.mark_folder(path, facts=facts)
            item = await self._tree.stat(path)
        else:
            only_if = await self.condition(path, headers)
            write: Callable[[Facts | None], Awaitable[Item]]
            is_onto_itself = source.path == path and "?versionId=" not in headers[_COPY_SOURCE]
            if is_onto_itself and only_if.allows(source):
                write = partial(self._copy_onto_itself, source, headers)
            else:
                write = partial(self._tree.copy, source, path, only_if=only_if)
            if facts != source.facts or algorithm_of(headers):
                checksums = await self._checksums(source, algorithm_of(headers))
                facts = with_content_facts(dated(facts), checksums, parts_of(source.facts))
                item = await _with_fitting_facts(write, facts)
            else:
                item = await write(None)
        about = [("LastModified", format_instant(modified_ms(item))), ("ETag", f'"{item.facts.etag}"')]
        found = answer("CopyObjectResult", [*about, *as_xml(with_type(checksums_of(item.facts)))])
        found.headers.update({"x-amz-version-id": item.version, SOURCE_VERSION: source.version})
        return found

    async def _copy_onto_itself(self, source: Item, headers: Mapping[str, str], stated: Facts | None) -> Item:
        """Answer a copy of a file onto itself, which changes only its facts.

        The request's directives say whether the metadata and the tags come from `stated`, or stay as they are at the
        commit. Without `stated`, the file gets a new version with the same facts.
        """

        def new_facts(current: Facts) -> Facts:
            if stated is None:
                return current
            tags = tags_of(stated) if _replaces(headers, "tagging") else tags_of(current)
            if _replaces(headers, "metadata"):
                facts = replace(stated, mode=current.mode, is_executable=current.is_executable)
            else:
                facts = with_content_facts(current, checksums_of(stated), parts_of(stated))
            return with_tags(facts, tags)

        return await amend(self._tree, source, new_facts)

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
        """Return the object that `x-amz-copy-source` names. Raises S3Error if it is missing or forbidden, or fails the
        source conditions.
        """
        headers = call.request.headers
        path, _, version = headers[_COPY_SOURCE].partition("?versionId=")
        path = unquote(path).removeprefix("/")
        stored = await self._resolve_for_read(call, call.allowed(path.removesuffix("/")))
        try:
            item = await self.find(stored, path.endswith("/"), version)
        except S3Error as error:  # without its headers, which would seem to be about the target
            raise S3Error("InvalidRequest" if error.code == "MethodNotAllowed" else error.code, str(error)) from None
        named = f"{_COPY_SOURCE}-if-"
        conditions = {"if-" + name.removeprefix(named): headers[name] for name in headers if name.startswith(named)}
        if await self.check_conditions(conditions, item) == 304:
            raise precondition_failed()
        return item

    # --- deleting ---------------------------------------------------------------------------------------------------

    async def delete(self, call: Call) -> Response:
        call.path(writes=True)
        await self._buckets.check(call)
        version = call.request.query.get("versionId", "")
        done = await self._delete(call, call.request.key, [version], call.request.headers)
        about = {"x-amz-version-id": version} if version and version.isascii() and version.isprintable() else {}
        return Response(status_code=204, headers=version_headers(done[version]) if done else about)

    async def delete_many(self, call: Call) -> Response:
        call.request.allow_only()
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
        slots, is_quiet = asyncio.Semaphore(_AT_ONCE), request.findtext("Quiet") == "true"

        async def delete_group(key: str, versions: Sequence[str], conditions: Mapping[str, str]) -> list[xml.Node]:
            try:
                async with slots:
                    done = await self._delete(call, key, versions, conditions)
            except (S3Error, RalnodeError) as error:
                found = error if isinstance(error, S3Error) else translated(call.program.grant.redact(error))
                log_refusal(f"{found.status} {found.code}", str(found), part=f"delete {key}")
                why = [("Code", found.code), ("Message", str(found))]
                return [("Error", [*_named(key, each, None), *why]) for each in versions]
            return [] if is_quiet else [("Deleted", _named(key, each, done.get(each))) for each in versions]

        found = await asyncio.gather(*(delete_group(*each) for each in _grouped(wanted)))
        return answer("DeleteResult", [each for group in found for each in group])

    async def _delete(
        self, call: Call, key: str, versions: Sequence[str], conditions: Mapping[str, str]
    ) -> dict[str, FileVersion]:
        """Delete some versions of a key, or add a delete marker if `versions` is `[""]`.

        Return the removed versions by id, or the new marker under the id "". A missing object counts as deleted. Raises
        S3Error if access is denied or a condition fails.
        """
        path = call.allowed(f"{call.request.bucket}/{key}".removesuffix("/"), writes=True)
        with suppress(BadNameError, NotFoundError):
            if key.endswith("/") or not key:
                if key and not {"", "null"}.isdisjoint(versions):
                    await self._delete_folder(path, conditions)
            elif versions[0]:
                for each in await self._tree.timeline(path) if _has_conditions(conditions) else ():
                    if each.item.version in versions:
                        _deletable(conditions, each.item)  # a version never changes
                return {each.item.version: each for each in await self._tree.withdraw(path, set(versions))}
            elif not _has_conditions(conditions):
                return _as_delete_result(await self._tree.add_deletion(path))
            elif marker := await self._tree.deletion(path):
                _deletable(conditions, marker.item)
            elif not (item := await self._tree.stat(path)).is_folder:
                await self.check_conditions(conditions, item, is_read=False)
                return _as_delete_result(await self._tree.add_deletion(path, _deletable(conditions, item)))
        return {}

    async def _delete_folder(self, path: str, conditions: Mapping[str, str]) -> None:
        """Delete only the folder itself: rclone deletes it before its files."""
        try:
            if (item := await self._tree.stat(path)).is_folder:
                await self._tree.delete(path, _deletable(conditions, item), with_content=False)
        except NotEmptyError:
            await self._tree.mark_folder(path, is_marked=False)


def _as_delete_result(marker: FileVersion | None) -> dict[str, FileVersion]:
    return {"": marker} if marker else {}


def _grouped(wanted: Sequence[tuple[str, str, Mapping[str, str]]]) -> list[tuple[str, list[str], Mapping[str, str]]]:
    """Group the unconditional version deletions of each key, so that an older version never becomes current for a
    moment.
    """
    found: dict[str | int, tuple[str, list[str], Mapping[str, str]]] = {}
    for index, (key, version, conditions) in enumerate(wanted):
        found.setdefault(key if version and not conditions else index, (key, [], conditions))[1].append(version)
    return list(found.values())


def _named(key: str, version: str, done: FileVersion | None) -> list[xml.Node]:
    found: list[xml.Node] = [("Key", key), ("VersionId", version)] if version else [("Key", key)]
    if done and done.is_deletion:
        found += [("DeleteMarker", "true"), ("DeleteMarkerVersionId", done.item.version)]
    return found


async def amend(tree: Tree, file: Item, new_facts: Callable[[Facts], Facts]) -> Item:
    """Give a file the facts that `new_facts` computes from its current ones. Raises S3Error if its content has changed."""
    has_same_content = Condition(etags=frozenset({file.facts.etag}))
    try:
        return await tree.update_facts(file.path, lambda current: new_facts(current.facts), has_same_content)
    except ChangedError:
        raise S3Error("OperationAborted", "The file was replaced meanwhile. Nothing was changed") from None


def _copied_facts(source: Item, given: Facts, headers: Mapping[str, str]) -> Facts:
    """Return a copy's facts. Metadata and tags each come from the source or the request, as their directives say.
    Raises S3Error if the headers conflict or the facts do not fit.
    """
    replaces_tags = _replaces(headers, "tagging")
    if headers.get(TAGGING) and not replaces_tags:
        raise S3Error("InvalidRequest", f"{TAGGING} needs {TAGGING}-directive: REPLACE. Nothing was changed")
    tags = tags_of(given if replaces_tags else source.facts)
    facts = with_tags(given if _replaces(headers, "metadata") else source.facts, tags)
    check_facts_size(facts)
    return facts


def _replaces(headers: Mapping[str, str], what: str) -> bool:
    return headers.get(f"x-amz-{what}-directive", "").upper() == "REPLACE"


def _changes_something(headers: Mapping[str, str]) -> bool:
    """Tell whether a copy asks for more than the current file as it is."""
    asks = algorithm_of(headers) or "x-amz-storage-class" in headers or "?versionId=" in headers[_COPY_SOURCE]
    return bool(asks) or _replaces(headers, "metadata") or _replaces(headers, "tagging")


def _listed_parts(item: Item, headers: Mapping[str, str]) -> list[xml.Node]:
    """Return a page of a file's parts as XML elements, or nothing if no parts are recorded."""
    limit = min(_count(headers, "x-amz-max-parts", _LISTED_PARTS_MAX), _LISTED_PARTS_MAX)
    after, spans = _count(headers, "x-amz-part-number-marker", 0), part_spans(item)
    if not spans:
        return []
    page = spans[after : after + limit]
    found: list[xml.Node] = [
        ("PartsCount", len(spans)), ("PartNumberMarker", after), ("NextPartNumberMarker", after + len(page)),
        ("MaxParts", limit), ("IsTruncated", "true" if after + len(page) < len(spans) else "false"),
    ]  # fmt: skip
    for number, span in enumerate(page, after + 1):
        checksums = as_xml(part_checksums(item, number))
        found.append(("Part", [("PartNumber", number), ("Size", span.stop - span.start), *checksums]))
    return found


def _count(headers: Mapping[str, str], name: str, default: int) -> int:
    """Read a header as a whole number. Raises S3Error if it is not one."""
    text = headers.get(name) or str(default)
    if not (text.isascii() and text.isdigit() and len(text) < 12):
        raise S3Error("InvalidArgument", f"{name} must be a number")
    return int(text)


def _has_conditions(headers: Mapping[str, str]) -> bool:
    return not headers.keys().isdisjoint({*CONDITIONS, _IF_SIZE, _IF_TIME})


def _deletable(headers: Mapping[str, str], item: Item) -> Condition:
    """Check a deletion's conditions, and return a condition that holds only while the file keeps its ETag. Raises
    S3Error if they fail.
    """
    if not _has_conditions(headers):
        return Condition()
    facts = replace(item.facts, etag=item.facts.etag or _EMPTY_MD5)
    check_condition(headers, replace(item, facts=facts), is_read=False)
    size, time = headers.get(_IF_SIZE), headers.get(_IF_TIME)
    if (size and size != str(item.size_bytes)) or (time and _seconds(time) != modified_ms(item) // 1000):
        raise precondition_failed()
    return Condition(etags=frozenset({item.facts.etag}))


def _seconds(date: str) -> int:
    """Parse an HTTP or ISO 8601 date into Unix seconds. Raises S3Error if it is neither."""
    seconds = parse_http_date(date, allows_iso=True)
    if seconds is None:
        raise S3Error("InvalidArgument", f"{date[:40]!r} is no date. Nothing was changed")
    return seconds


async def _with_fitting_facts(write: Callable[[Facts], Awaitable[Item]], facts: Facts) -> Item:
    """Write a file, without checksums and part sizes if the client's own metadata leaves no room for them."""
    try:
        return await write(facts)
    except UsageError:
        fewer, plain = shorter(facts)
    with suppress(UsageError):
        return await write(fewer)
    return await write(plain)

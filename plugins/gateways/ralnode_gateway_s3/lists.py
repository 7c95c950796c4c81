"""The S3 operations ListObjects, ListObjectsV2 and ListObjectVersions.

They parse the query, get a page of keys from `listing.py`, and format it as XML.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import Final, NamedTuple
from urllib.parse import quote, unquote

from starlette.responses import Response

from ralnode.api import Summary, VersionedTree
from ralnode.util.folders import is_below
from ralnode.util.wall_clock import format_instant
from ralnode_gateway_s3.buckets import OWNER, Buckets
from ralnode_gateway_s3.call import Call, answer
from ralnode_gateway_s3.errors import S3Error
from ralnode_gateway_s3.listing import KEYS_MAX, ListedKey, Page, common_prefix, keys
from ralnode_gateway_s3.request import S3Request
from ralnode_gateway_s3.xml import Markup, Node, escaped, to_markup

_OWNER: Final = to_markup([OWNER])
_format_time: Final = lru_cache(maxsize=64)(format_instant)
"""The files that were written together have the same time."""


class _Version(NamedTuple):
    entry: ListedKey
    id: str = "null"
    is_latest: bool = True
    is_deletion: bool = False


class Lists:
    """The three operations that list a bucket."""

    def __init__(self, tree: VersionedTree, buckets: Buckets) -> None:
        self._tree = tree
        self._buckets = buckets

    async def objects(self, call: Call) -> Response:
        params, marker = await self._read_params(call, "marker"), call.request.query.get("marker", "")
        page = await self._page(params, marker, params.limit)
        about: list[Node] = [("Marker", params.text(marker))]
        if page.is_truncated:
            about.append(("NextMarker", params.text(page.entries[-1].key)))
        return params.listing(page, about, _OWNER)

    async def objects_v2(self, call: Call) -> Response:
        query = call.request.query
        params = await self._read_params(call, "continuation-token", "start-after", "fetch-owner")
        call.request.choice("list-type", "2")
        owner = _OWNER if call.request.choice("fetch-owner", "true", "false") == "true" else ""
        after = unquote(query.get("continuation-token", "")) or query.get("start-after", "")
        page = await self._page(params, after, params.limit)
        about: list[Node] = [("KeyCount", len(page.entries))]
        if "start-after" in query:
            about.append(("StartAfter", params.text(query["start-after"])))
        if "continuation-token" in query:
            about.append(("ContinuationToken", query["continuation-token"]))
        if page.is_truncated:
            about.append(("NextContinuationToken", quote(page.entries[-1].key)))
        return params.listing(page, about, owner)

    async def versions(self, call: Call) -> Response:
        params = await self._read_params(call, "key-marker", "version-id-marker")
        marker, version = call.request.query.get("key-marker", ""), call.request.query.get("version-id-marker", "")
        if version and not marker:
            raise S3Error("InvalidArgument", "version-id-marker needs a key-marker")
        found = await self._versions_after(params, marker, version) if params.limit else []
        page = Page([each.entry for each in found[: params.limit]], len(found) > params.limit)
        about: list[Node] = [("KeyMarker", params.text(marker)), ("VersionIdMarker", version)]
        if page.is_truncated:
            key, item = page.entries[-1]
            about.append(("NextKeyMarker", params.text(key)))
            about += [("NextVersionIdMarker", found[params.limit - 1].id)] if item else []
        for (key, item), version_id, is_latest, is_deletion in found[: params.limit]:
            if item:
                which = to_markup([("VersionId", version_id), ("IsLatest", "true" if is_latest else "false")])
                facts = params.facts(key, item, is_deletion=is_deletion)
                about.append(("DeleteMarker" if is_deletion else "Version", [Markup(which + facts + _OWNER)]))
        return answer("ListVersionsResult", [*params.head(page), *about, *params.folders(page)])

    async def _versions_after(self, params: _ListParams, marker: str, version: str) -> list[_Version]:
        """Return the versions that follow the key and version markers. The result is longer than the limit if further
        pages exist.
        """
        found: list[_Version] = []
        if version and marker.startswith(params.prefix) and not common_prefix(marker, params.prefix, params.delimiter):
            found = await self._versions_of(params, marker)
            ids = [each.id for each in found]
            if version in ids:  # if the marker has expired, repeating versions is safer than omitting some
                del found[: ids.index(version) + 1]
        while len(found) <= params.limit:  # again only if files have left the trash meanwhile
            page = await self._page(params, marker, params.limit + 1, with_deleted=True)
            for entry in page.entries:
                if len(found) > params.limit:
                    break
                is_file = entry.item and not entry.item.is_folder
                found += await self._versions_of(params, entry.key) if is_file else [_Version(entry)]
                marker = entry.key
            if not page.is_truncated:
                break
        return found

    async def _versions_of(self, params: _ListParams, key: str) -> list[_Version]:
        timeline = await self._tree.timeline(f"{params.bucket}/{key}")
        return [
            _Version(ListedKey(key, Summary.of(each.item)), each.item.version or "null", index == 0, each.is_deletion)
            for index, each in enumerate(timeline)
        ]

    async def _read_params(self, call: Call, *parameters: str) -> _ListParams:
        """Check access and parse the query. `parameters` are the names that only this operation takes. Raises S3Error
        for a refusal.
        """
        await self._buckets.check(call)
        call.request.allow_only("prefix", "delimiter", "max-keys", "encoding-type", "metadata", *parameters)
        params = _ListParams(call.request)
        folder = call.program.folder
        # The folder's own name is no permitted prefix, because `photos` would also list `photos-private`.
        if not is_below(f"{params.bucket}/{params.prefix}", folder):
            raise S3Error("AccessDenied", f"The key {call.program.name} may only list what is in {folder}/")
        return params

    async def _page(self, params: _ListParams, after: str, limit: int, *, with_deleted: bool = False) -> Page:
        if not limit:
            return Page((), False)
        bucket, prefix, delimiter = params.bucket, params.prefix, params.delimiter
        return await keys(self._tree, bucket, prefix, after, limit, delimiter=delimiter, with_deleted=with_deleted)


class _ListParams:
    """The query parameters that all listings share, and the formatting of the shared XML elements."""

    def __init__(self, request: S3Request) -> None:
        """Read the parameters. Raises S3Error for an invalid value."""
        self.bucket = request.bucket
        self.prefix = request.query.get("prefix", "")
        self.delimiter = request.query.get("delimiter", "")
        self.limit = request.number("max-keys", KEYS_MAX, KEYS_MAX)
        self._encoding = request.choice("encoding-type", "url")

    def text(self, name: str) -> str:
        return quote(name) if self._encoding else name

    def head(self, page: Page) -> list[Node]:
        found: list[Node] = [("Name", self.bucket), ("Prefix", self.text(self.prefix)), ("MaxKeys", self.limit)]
        found.append(("IsTruncated", "true" if page.is_truncated else "false"))
        given = {"Delimiter": self.text(self.delimiter), "EncodingType": self._encoding}
        return found + [(name, text) for name, text in given.items() if text]

    def listing(self, page: Page, about: Sequence[Node], owner: str) -> Response:
        """Return the response of ListObjects. `about` holds its paging elements, and `owner` is added to each object."""
        contents = [f"<Contents>{self.facts(key, item)}{owner}</Contents>" for key, item in page.entries if item]
        return answer("ListBucketResult", [*self.head(page), *about, Markup("".join(contents)), *self.folders(page)])

    def folders(self, page: Page) -> Sequence[Node]:
        return [("CommonPrefixes", [("Prefix", self.text(key))]) for key, item in page.entries if not item]

    def facts(self, key: str, item: Summary, *, is_deletion: bool = False) -> str:
        """Return an object's elements as XML. A page has thousands of them, for which nodes would be too slow."""
        head = f"<Key>{escaped(self.text(key))}</Key><LastModified>{_format_time(item.modified_ms)}</LastModified>"
        if is_deletion:
            return head
        return (
            f'{head}<ETag>"{escaped(item.etag)}"</ETag><Size>{item.size_bytes}</Size>'
            "<StorageClass>STANDARD</StorageClass>"
        )

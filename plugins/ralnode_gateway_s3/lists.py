"""ListObjects in its two versions, and ListObjectVersions."""

from __future__ import annotations

from collections.abc import Sequence
from urllib.parse import quote

from starlette.responses import Response

from ralnode.api import Item, NotFoundError, Tree
from ralnode_gateway_s3.buckets import Buckets
from ralnode_gateway_s3.call import Call, answer
from ralnode_gateway_s3.errors import S3Error
from ralnode_gateway_s3.listing import KEYS_MAX, Page, keys
from ralnode_gateway_s3.xml import Node, iso_date


class Lists:
    def __init__(self, tree: Tree, buckets: Buckets) -> None:
        self._tree = tree
        self._buckets = buckets

    async def objects(self, call: Call) -> Response:
        found = await self._find(call, "marker")
        about = [("Marker", found.text(call.asked.query.get("marker", "")))]
        about += [("NextMarker", found.text(key)) for key in found.last]
        return answer("ListBucketResult", [*found.head(), *about, *found.contents(), *found.folders()])

    async def objects_v2(self, call: Call) -> Response:
        query = call.asked.query
        found = await self._find(call, "continuation-token" if "continuation-token" in query else "start-after")
        about: list[Node] = [("KeyCount", len(found.items)), ("StartAfter", found.text(query.get("start-after", "")))]
        about += [("ContinuationToken", query[name]) for name in ("continuation-token",) if name in query]
        about += [("NextContinuationToken", key) for key in found.last]
        return answer("ListBucketResult", [*found.head(), *about, *found.contents(), *found.folders()])

    async def versions(self, call: Call) -> Response:
        """Of files that are there; if there are none, of the one that is called like the prefix and was deleted."""
        found = await self._find(call, "key-marker")
        about: list[Node] = [("KeyMarker", found.text(call.asked.query.get("key-marker", "")))]
        about += [("NextKeyMarker", found.text(key)) for key in found.last]
        deleted = f"{call.asked.bucket}/{call.asked.query.get('prefix', '')}"
        paths = {item.path: item for item in found.items if not found.is_common(item)}
        for path in paths or [deleted]:
            try:
                versions = [paths[path]] if paths and paths[path].is_folder else await self._tree.versions(path)
            except NotFoundError:
                continue
            for place, item in enumerate(versions):
                is_latest = "true" if paths and place == 0 else "false"
                about += [
                    ("Version", [("VersionId", item.version or "null"), ("IsLatest", is_latest), *found.facts(item)])
                ]
        return answer("ListVersionsResult", [*found.head(), *about, *found.folders()])

    async def _find(self, call: Call, after: str) -> _Found:
        """`after`: the parameter that says where to go on. Raises S3Error."""
        await self._buckets.check(call)
        asked, folder = call.asked, call.program.folder
        prefix, delimiter = asked.query.get("prefix", ""), asked.query.get("delimiter", "")
        if delimiter not in ("", "/"):
            raise S3Error("NotImplemented", "The delimiter can only be /")
        if folder and not f"{asked.bucket}/{prefix}".startswith(f"{folder}/"):
            raise S3Error("AccessDenied", f"The key {call.program.name} may only list what is in {folder}/")
        limit = asked.number("max-keys", KEYS_MAX, KEYS_MAX)
        page = Page((), False)
        if limit:
            page = await keys(
                self._tree, asked.bucket, prefix, asked.query.get(after, ""), limit, is_flat=bool(delimiter)
            )
        return _Found(call, page, limit)


class _Found:
    """A page, and how its parts are written."""

    def __init__(self, call: Call, page: Page, limit: int) -> None:
        self.items = page.items
        self._asked = call.asked
        self._prefix = call.asked.query.get("prefix", "")
        self._limit = limit
        self._is_truncated = page.is_truncated
        self._is_escaped = call.asked.query.get("encoding-type") == "url"

    @property
    def last(self) -> Sequence[str]:
        """The last key, if there are more."""
        return [_key(self.items[-1])] if self._is_truncated else []

    def text(self, name: str) -> str:
        return quote(name) if self._is_escaped else name

    def head(self) -> list[Node]:
        query = self._asked.query
        found: list[Node] = [
            ("Name", self._asked.bucket),
            ("Prefix", self.text(self._prefix)),
            ("MaxKeys", self._limit),
        ]
        found += [("IsTruncated", "true" if self._is_truncated else "false")]
        names = {"delimiter": "Delimiter", "encoding-type": "EncodingType"}
        return found + [(names[name], query[name]) for name in names if query.get(name)]

    def contents(self) -> list[Node]:
        return [("Contents", self.facts(item)) for item in self.items if not self.is_common(item)]

    def folders(self) -> list[Node]:
        return [("CommonPrefixes", [("Prefix", self.text(_key(item)))]) for item in self.items if self.is_common(item)]

    def facts(self, item: Item) -> list[Node]:
        return [
            ("Key", self.text(_key(item))), ("LastModified", iso_date(item.facts.mtime_ms)), ("ETag", f'"{item.facts.etag}"'),
            ("Size", item.size_bytes), ("StorageClass", "STANDARD"),
        ]  # fmt: skip

    def is_common(self, item: Item) -> bool:
        """A folder for all that is in it. An empty one is a key of its own where one asks for what is in it."""
        return item.is_folder and bool(self._asked.query.get("delimiter")) and _key(item) != self._prefix


def _key(item: Item) -> str:
    return item.path.partition("/")[2] + "/" * item.is_folder

"""ListObjects in its two versions, and ListObjectVersions."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple
from urllib.parse import quote, unquote

from starlette.responses import Response

from ralnode.api import BadNameError, Item, NotFoundError, Tree
from ralnode_gateway_s3.asked import Asked
from ralnode_gateway_s3.buckets import OWNER, Buckets
from ralnode_gateway_s3.call import Call, answer
from ralnode_gateway_s3.errors import S3Error
from ralnode_gateway_s3.listing import KEYS_MAX, Entry, Page, common_prefix, keys
from ralnode_gateway_s3.xml import Node, iso_date


class _Version(NamedTuple):
    entry: Entry
    is_latest: bool


class Lists:
    def __init__(self, tree: Tree, buckets: Buckets) -> None:
        self._tree = tree
        self._buckets = buckets

    async def objects(self, call: Call) -> Response:
        form, marker = await self._form(call, "marker"), call.asked.query.get("marker", "")
        page = await self._page(form, marker)
        about: list[Node] = [("Marker", form.text(marker))]
        if page.is_truncated:
            about.append(("NextMarker", form.text(page.entries[-1].key)))
        return answer("ListBucketResult", [*form.head(page), *about, *form.contents(page, OWNER), *form.folders(page)])

    async def objects_v2(self, call: Call) -> Response:
        query = call.asked.query
        form = await self._form(call, "continuation-token", "start-after", "fetch-owner")
        call.asked.choice("list-type", "2")
        owner = [OWNER] if call.asked.choice("fetch-owner", "true", "false") == "true" else []
        page = await self._page(form, unquote(query.get("continuation-token", "")) or query.get("start-after", ""))
        about: list[Node] = [("KeyCount", len(page.entries))]
        if "start-after" in query:
            about.append(("StartAfter", form.text(query["start-after"])))
        if "continuation-token" in query:
            about.append(("ContinuationToken", query["continuation-token"]))
        if page.is_truncated:
            about.append(("NextContinuationToken", quote(page.entries[-1].key)))
        return answer("ListBucketResult", [*form.head(page), *about, *form.contents(page, *owner), *form.folders(page)])

    async def versions(self, call: Call) -> Response:
        """Of files that are there; if there are none, of the one that is called like the prefix and was deleted."""
        form = await self._form(call, "key-marker", "version-id-marker")
        marker, version = call.asked.query.get("key-marker", ""), call.asked.query.get("version-id-marker", "")
        if version and not marker:
            raise S3Error("InvalidArgument", "version-id-marker needs a key-marker")
        found = await self._versions_after(form, marker, version) if form.limit else []
        page = Page([each.entry for each in found[: form.limit]], len(found) > form.limit)
        about: list[Node] = [("KeyMarker", form.text(marker)), ("VersionIdMarker", version)]
        if page.is_truncated:
            key, item = page.entries[-1]
            about.append(("NextKeyMarker", form.text(key)))
            about += [("NextVersionIdMarker", _version_id(item))] if item else []
        for (key, item), is_latest in found[: form.limit]:
            if item:
                which: list[Node] = [("VersionId", _version_id(item)), ("IsLatest", "true" if is_latest else "false")]
                about.append(("Version", [*which, *form.facts(key, item), OWNER]))
        return answer("ListVersionsResult", [*form.head(page), *about, *form.folders(page)])

    async def _versions_after(self, form: _Form, marker: str, version: str) -> list[_Version]:
        """More than the limit, if there are more."""
        found: list[_Version] = []
        if version and marker.startswith(form.prefix) and not common_prefix(marker, form.prefix, form.delimiter):
            first = (await keys(self._tree, form.bucket, marker, "", 1)).entries
            found = await self._versions_of(form, marker, is_there=any(each.key == marker for each in first))
            ids = [_version_id(each.entry.item) for each in found if each.entry.item]
            if version in ids:  # if it is gone meanwhile, repeating the others is better than leaving some out
                del found[: ids.index(version) + 1]
        entries = (
            await keys(self._tree, form.bucket, form.prefix, marker, form.limit + 1, delimiter=form.delimiter)
        ).entries
        if form.prefix > marker and not any(entry.item for entry in entries):
            found += await self._versions_of(form, form.prefix, is_there=False)
        for entry in entries:
            if len(found) > form.limit:
                break
            older = await self._versions_of(form, entry.key, is_there=True) if entry.item else []
            found += older or [_Version(entry, True)]
        return found

    async def _versions_of(self, form: _Form, key: str, *, is_there: bool) -> list[_Version]:
        if key.endswith("/"):
            return []
        try:
            items = await self._tree.versions(f"{form.bucket}/{key}")
        except (BadNameError, NotFoundError):
            return []
        return [_Version(Entry(key, item), is_there and place == 0) for place, item in enumerate(items)]

    async def _form(self, call: Call, *parameters: str) -> _Form:
        """`parameters`: those that only this kind of list has. Raises S3Error."""
        await self._buckets.check(call)
        call.asked.takes_only("prefix", "delimiter", "max-keys", "encoding-type", "metadata", *parameters)
        form, folder = _Form(call.asked), call.program.folder
        if folder and not f"{form.bucket}/{form.prefix}".startswith(f"{folder}/"):
            raise S3Error("AccessDenied", f"The key {call.program.name} may only list what is in {folder}/")
        return form

    async def _page(self, form: _Form, after: str) -> Page:
        if not form.limit:
            return Page((), False)
        return await keys(self._tree, form.bucket, form.prefix, after, form.limit, delimiter=form.delimiter)


class _Form:
    """What all kinds of lists are asked, and how their parts are written."""

    def __init__(self, asked: Asked) -> None:
        """Raises S3Error."""
        self.bucket = asked.bucket
        self.prefix = asked.query.get("prefix", "")
        self.delimiter = asked.query.get("delimiter", "")
        self.limit = asked.number("max-keys", KEYS_MAX, KEYS_MAX)
        self._encoding = asked.choice("encoding-type", "url")

    def text(self, name: str) -> str:
        return quote(name) if self._encoding else name

    def head(self, page: Page) -> list[Node]:
        found: list[Node] = [("Name", self.bucket), ("Prefix", self.text(self.prefix)), ("MaxKeys", self.limit)]
        found.append(("IsTruncated", "true" if page.is_truncated else "false"))
        given = {"Delimiter": self.text(self.delimiter), "EncodingType": self._encoding}
        return found + [(name, text) for name, text in given.items() if text]

    def contents(self, page: Page, *more: Node) -> Sequence[Node]:
        return [("Contents", [*self.facts(key, item), *more]) for key, item in page.entries if item]

    def folders(self, page: Page) -> Sequence[Node]:
        return [("CommonPrefixes", [("Prefix", self.text(key))]) for key, item in page.entries if not item]

    def facts(self, key: str, item: Item) -> list[Node]:
        return [
            ("Key", self.text(key)), ("LastModified", iso_date(item.facts.mtime_ms)), ("ETag", f'"{item.facts.etag}"'),
            ("Size", item.size_bytes), ("StorageClass", "STANDARD"),
        ]  # fmt: skip


def _version_id(item: Item) -> str:
    return item.version or "null"

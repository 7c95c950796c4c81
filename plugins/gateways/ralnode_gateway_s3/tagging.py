"""The S3 operations that read, replace and delete the tags of objects and buckets.

`tags.py` validates tags and defines how they are stored.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Final

from starlette.responses import Response

from ralnode.api import Item, Tree, UsageError
from ralnode_gateway_s3.buckets import Buckets
from ralnode_gateway_s3.call import Call, answer
from ralnode_gateway_s3.errors import S3Error
from ralnode_gateway_s3.facts import check_facts_size, shorter
from ralnode_gateway_s3.objects import Objects, amend
from ralnode_gateway_s3.tags import BUCKET_TAGS_MAX, FILE_TAGS_MAX, tags_in_xml, tags_of, with_tags

_XML_BYTES_MAX: Final = 64 * 1024


class TagOperations:
    """The operations on the `tagging` subresource."""

    def __init__(self, tree: Tree, buckets: Buckets, objects: Objects) -> None:
        self._tree = tree
        self._buckets = buckets
        self._objects = objects

    async def get_of_bucket(self, call: Call) -> Response:
        await self._buckets.check_plain_request(call)
        if not (tags := tags_of(await self._buckets.visible_facts(call))):
            raise S3Error("NoSuchTagSet", "The bucket has no tags")
        return _tags_response(tags)

    async def set_of_bucket(self, call: Call) -> Response:
        """Replace a bucket's tags for PUT, or remove them for DELETE."""
        await self._buckets.change(call, partial(with_tags, tags=await _read_tags(call, BUCKET_TAGS_MAX)))
        return Response(status_code=204)

    async def get_of_file(self, call: Call) -> Response:
        item = await self._objects.find_requested(call)
        found = _tags_response(tags_of(item.facts))
        found.headers["x-amz-version-id"] = item.version or "null"
        return found

    async def set_of_file(self, call: Call) -> Response:
        """Replace a file's tags for PUT, or remove them for DELETE. Versions are immutable, so the file gets a new
        version with the same content, ETag and mtime.
        """
        path = call.path(writes=True)
        tags = await _read_tags(call, FILE_TAGS_MAX)
        await self._buckets.check(call)
        call.check_key()
        item = await self._objects.find(path, call.request.key.endswith("/"))
        if (call.request.query.get("versionId") or item.version) != item.version:
            raise S3Error("NotImplemented", "Only the current version's tags can be changed. Nothing was changed")
        if tags != tags_of(item.facts):
            item = await self._retagged(item, tags)
        status = 200 if call.request.method == "PUT" else 204
        return Response(None, status, {"x-amz-version-id": item.version or "null"})

    async def _retagged(self, item: Item, tags: Mapping[str, str]) -> Item:
        facts = with_tags(item.facts, tags)
        check_facts_size(facts)
        if item.is_folder:
            await self._tree.mark_folder(item.path, facts=facts)
            return item
        try:
            return await amend(self._tree, item, lambda current: with_tags(current, tags))
        except UsageError:  # make room by dropping the parts' checksums, but keep the file's own
            return await amend(self._tree, item, lambda current: shorter(with_tags(current, tags))[0])


async def _read_tags(call: Call, count_max: int) -> Mapping[str, str]:
    """Return the tags in the body of a PUT, or none for a DELETE. Raises S3Error if they are invalid."""
    return tags_in_xml(await call.body.read(_XML_BYTES_MAX), count_max) if call.request.method == "PUT" else {}


def _tags_response(tags: Mapping[str, str]) -> Response:
    return answer("Tagging", [("TagSet", [("Tag", [("Key", key), ("Value", tags[key])]) for key in sorted(tags)])])

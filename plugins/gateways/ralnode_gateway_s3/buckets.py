"""The S3 operations on buckets, which are the top-level folders of the pool: list, create, delete, and read settings.

Most bucket settings are fixed or absent. Only tags and CORS rules can be changed; they are stored in the folder's facts
(its metadata).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Final
from urllib.parse import quote, unquote

from starlette.responses import Response

from ralnode.api import NO_FACTS, BadNameError, Facts, Item, NotEmptyError, NotFoundError, VersionedTree
from ralnode.util.folders import is_below
from ralnode.util.wall_clock import format_instant
from ralnode_gateway_s3 import xml
from ralnode_gateway_s3.call import Call, answer
from ralnode_gateway_s3.errors import S3Error
from ralnode_gateway_s3.facts import check_facts_size
from ralnode_gateway_s3.listing import KEYS_MAX, keys, next_name
from ralnode_gateway_s3.xml import Node

OWNER: Final[Node] = ("Owner", [("ID", "ralnode"), ("DisplayName", "ralnode")])
_BUCKETS_MAX: Final = 10_000
_XML_BYTES_MAX: Final = 64 * 1024
_ABSENT: Final[Mapping[str, str]] = {
    "encryption": "ServerSideEncryptionConfigurationNotFoundError",
    "lifecycle": "NoSuchLifecycleConfiguration",
    "object-lock": "ObjectLockConfigurationNotFoundError",
    "ownershipControls": "OwnershipControlsNotFoundError",
    "policy": "NoSuchBucketPolicy",
    "publicAccessBlock": "NoSuchPublicAccessBlockConfiguration",
    "replication": "ReplicationConfigurationNotFoundError",
    "website": "NoSuchWebsiteConfiguration",
}
"""The settings that no bucket has, each with the error code that S3 gives for its absence."""
_FIXED: Final[Mapping[str, tuple[str, Sequence[Node]]]] = {
    "accelerate": ("AccelerateConfiguration", ()),
    "location": ("LocationConstraint", ()),  # means `us-east-1`, which all programs know; any region is taken
    "logging": ("BucketLoggingStatus", ()),
    "notification": ("NotificationConfiguration", ()),
    "requestPayment": ("RequestPaymentConfiguration", [("Payer", "BucketOwner")]),
    "versioning": ("VersioningConfiguration", [("Status", "Enabled")]),
}
"""The settings that have one fixed value, each with the root element and content of its XML."""
SETTINGS: Final = (*_ABSENT, *_FIXED)
"""The bucket settings that `Buckets.setting` answers. They are the same for all buckets."""


class Buckets:
    """The bucket operations, and the access check that other operations share."""

    def __init__(self, tree: VersionedTree) -> None:
        self._tree = tree
        self._changing = asyncio.Lock()

    async def list_all(self, call: Call) -> Response:
        """Answer ListBuckets. Every bucket is reported in whichever region the client asks for."""
        request = call.request
        request.allow_only("prefix", "max-buckets", "continuation-token", "bucket-region")
        limit = request.number("max-buckets", _BUCKETS_MAX, _BUCKETS_MAX + 1)
        if not 1 <= limit <= _BUCKETS_MAX:
            raise S3Error("InvalidArgument", f"max-buckets must be a number from 1 to {_BUCKETS_MAX}")
        prefix, token = request.query.get("prefix", ""), request.query.get("continuation-token", "")
        is_paged = bool(request.query.keys() - {"x-id"})
        found = await self._visible_buckets(call, prefix, max(prefix, unquote(token)), limit + 1 if is_paged else None)
        about: list[Node] = [("Prefix", prefix)] if prefix else []
        if is_paged and len(found) > limit:
            about.append(("ContinuationToken", quote(next_name(found[limit - 1]))))
            del found[limit:]
        region = [("BucketRegion", name) for name in [request.query.get("bucket-region")] if name]
        listed: list[Node] = [
            ("Bucket", [("Name", item.path), ("CreationDate", format_instant(item.facts.mtime_ms)), *region])
            for item in found
        ]
        return answer("ListAllMyBucketsResult", [OWNER, ("Buckets", listed), *about])

    async def _visible_buckets(self, call: Call, prefix: str, start: str, enough: int | None) -> list[Item]:
        """Return the buckets with this prefix that the access key may see, from `start` on. Stop reading once there are
        `enough`.
        """
        if _is_above_users_folder(call, own := call.program.folder.partition("/")[0]):
            return [Item(own, is_folder=True)] if own.startswith(prefix) and own >= start else []
        found: list[Item] = []
        while (enough is None or len(found) < enough) and (page := await self._tree.list("", start, KEYS_MAX)):
            found += [
                item
                for item in page
                if item.is_folder and item.path.startswith(prefix) and call.program.sees(item.path)
            ]
            if not page[-1].path.startswith(prefix):
                break
            start = next_name(page[-1])
        return found

    async def head(self, call: Call) -> Response:
        await self.check_plain_request(call)
        return Response()

    async def create(self, call: Call) -> Response:
        """Answer CreateBucket. An access key that is limited to a folder may create the bucket that holds this
        folder.
        """
        bucket = call.request.bucket
        call.request.allow_only()
        if call.program.scope != "write" or not call.program.sees(bucket):
            raise S3Error("AccessDenied", f"The key {call.program.name} may not make the bucket {bucket}")
        content = await call.body.read(_XML_BYTES_MAX)
        call.check_key()
        for element in xml.read(content, "CreateBucketConfiguration") if content.strip() else ():
            if element.tag != "LocationConstraint" and (len(element) or (element.text or "").strip()):
                raise S3Error("NotImplemented", f"{element.tag} of a bucket is not supported. Nothing was changed")
        try:
            if _is_above_users_folder(call, bucket) or await stat_or_none(self._tree, bucket):
                raise S3Error("BucketAlreadyOwnedByYou", f"There is a file or folder {bucket} already")
            await self._tree.make_folder(bucket)
        except BadNameError as error:
            raise S3Error("InvalidBucketName", str(error)) from None
        return Response(headers={"location": f"/{quote(bucket)}"})

    async def delete(self, call: Call) -> Response:
        await self.check_plain_request(call)
        try:
            await self._delete_if_only_folders(call.path(writes=True))
            await self._tree.delete(call.request.bucket, with_content=False)
        except NotEmptyError as error:
            raise S3Error("BucketNotEmpty", str(error)) from None
        return Response(status_code=204)

    async def _delete_if_only_folders(self, bucket: str) -> None:
        """Delete a bucket's folders if it holds no file. rclone leaves folder keys behind, and some folders never
        appear in a client's listing.
        """
        while True:
            folders: list[str] = []
            after = ""
            while entries := (await keys(self._tree, bucket, "", after, KEYS_MAX)).entries:
                if not all(entry.key.endswith("/") for entry in entries):
                    return
                folders += [f"{bucket}/{entry.key[:-1]}" for entry in entries]
                after = entries[-1].key
            if not folders:
                return
            for folder, following in zip(folders, [*folders[1:], ""], strict=True):
                if not is_below(following, folder):  # the innermost; those above follow in the next round
                    await self._tree.delete(folder, with_content=False)

    async def setting(self, call: Call) -> Response:
        """Answer a request for one of the `SETTINGS`."""
        await self.check_plain_request(call)
        name = call.request.part
        if name in _ABSENT:
            raise S3Error(_ABSENT[name], f"The bucket has no {name} setting")
        return answer(*_FIXED[name])

    async def set_versioning(self, call: Call) -> Response:
        """Answer PutBucketVersioning. Versioning is always enabled, so only that state is accepted."""
        await self.check_plain_request(call)
        if call.program.scope != "write":
            raise S3Error("AccessDenied", f"The key {call.program.name} may not change {call.request.bucket}")
        for element in xml.read(await call.body.read(_XML_BYTES_MAX), "VersioningConfiguration"):
            match element.tag, (element.text or "").strip():
                case ("Status", "Enabled") | ("MfaDelete", "Disabled"):
                    pass
                case "Status", "Suspended":
                    raise S3Error(
                        "NotImplemented",
                        "Versioning cannot be suspended; `ralnode set --keep` says how long versions stay",
                    )
                case "Status", _:
                    raise S3Error("MalformedXML", "Status must be Enabled or Suspended")
                case _:
                    raise S3Error("NotImplemented", f"{element.tag} is not supported")
        return Response()

    async def facts(self, bucket: str) -> Facts:
        """Return a bucket's facts, which hold its tags and CORS rules. They are empty if there is no such bucket."""
        try:
            item = await self._tree.stat(bucket)
        except NotFoundError, BadNameError:
            return NO_FACTS
        return item.facts if item.is_folder else NO_FACTS

    async def visible_facts(self, call: Call) -> Facts:
        """Return the facts of the request's bucket, as far as the access key may see them."""
        return NO_FACTS if _is_above_users_folder(call, call.request.bucket) else await self.facts(call.request.bucket)

    async def change(self, call: Call, changed: Callable[[Facts], Facts]) -> None:
        """Replace a bucket's facts with `changed(facts)`. Raises S3Error unless the access key may write the whole
        bucket and the new facts fit.
        """
        await self.check_plain_request(call)
        bucket = call.path(writes=True)
        call.check_key()
        async with self._changing:
            before = await self.facts(bucket)
            if (facts := changed(before)) != before:
                check_facts_size(facts)
                await self._tree.mark_folder(bucket, facts=facts)

    async def check_plain_request(self, call: Call) -> None:
        """Refuse any query parameter, and then check the bucket with `check`."""
        call.request.allow_only()
        await self.check(call)

    async def check(self, call: Call) -> None:
        """Raise S3Error if the bucket does not exist or the access key may not see it."""
        bucket = call.request.bucket
        if not call.program.sees(bucket):
            raise S3Error("AccessDenied", f"The key {call.program.name} may not read the bucket {bucket}")
        if bucket == call.program.folder.partition("/")[0]:
            return  # the bucket of a key's own folder exists even before its first file
        if not await self._tree.is_folder(bucket):
            raise S3Error("NoSuchBucket", f"There is no folder {bucket!r} at the top of the pool")


def _is_above_users_folder(call: Call, bucket: str) -> bool:
    """Tell whether a user's key opens only a folder within this bucket. The bucket then always seems to exist, without
    a date or facts, because those would tell of other people's changes.
    """
    return bool(call.program.user) and is_below(call.program.folder, bucket)


async def stat_or_none(tree: VersionedTree, path: str) -> Item | None:
    """Return the file or folder at a path, or None if there is none."""
    try:
        return await tree.stat(path)
    except NotFoundError:
        return None

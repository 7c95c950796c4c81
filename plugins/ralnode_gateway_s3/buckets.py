"""Buckets are the folders at the top of the pool."""

from __future__ import annotations

from urllib.parse import quote

from starlette.responses import Response

from ralnode.api import NotEmptyError, NotFoundError, Tree
from ralnode_gateway_s3.call import Call, answer
from ralnode_gateway_s3.errors import S3Error
from ralnode_gateway_s3.listing import KEYS_MAX, keys, next_name
from ralnode_gateway_s3.xml import Node, iso_date


class Buckets:
    def __init__(self, tree: Tree) -> None:
        self._tree = tree

    async def list_all(self, call: Call) -> Response:
        found: list[Node] = []
        start = ""
        while page := await self._tree.list("", start, KEYS_MAX):
            found += [
                ("Bucket", [("Name", item.path), ("CreationDate", iso_date(item.facts.mtime_ms))])
                for item in page
                if item.is_folder and call.program.sees(item.path)
            ]
            start = next_name(page[-1])
        owner = ("Owner", [("ID", "ralnode"), ("DisplayName", "ralnode")])
        return answer("ListAllMyBucketsResult", [owner, ("Buckets", found)])

    async def head(self, call: Call) -> Response:
        await self.check(call)
        return Response()

    async def create(self, call: Call) -> Response:
        """Also the folder of a key that is limited to it: somebody has to make it."""
        bucket = call.asked.bucket
        if call.program.scope != "write" or not call.program.sees(bucket):
            raise S3Error("AccessDenied", f"The key {call.program.name} may not make the bucket {bucket}")
        try:
            await self._tree.stat(bucket)
        except NotFoundError:
            await self._tree.make_folder(bucket)
            return Response(headers={"location": f"/{quote(bucket)}"})
        raise S3Error("BucketAlreadyOwnedByYou", f"There is a file or folder {bucket} already")

    async def delete(self, call: Call) -> Response:
        await self.check(call)
        try:
            await self._delete_if_only_folders(call.path(writes=True))
            await self._tree.delete(call.asked.bucket, with_content=False)
        except NotEmptyError as error:
            raise S3Error("BucketNotEmpty", str(error)) from None
        return Response(status_code=204)

    async def _delete_if_only_folders(self, bucket: str) -> None:
        """Delete a bucket's folders if it has no file: rclone leaves folder keys behind, and others were not listed."""
        while True:
            folders: list[str] = []
            after = ""
            while items := (await keys(self._tree, bucket, "", after, KEYS_MAX, is_flat=False)).items:
                if not all(item.is_folder for item in items):
                    return
                folders += [item.path for item in items]
                after = f"{folders[-1].partition('/')[2]}/"
            if not folders:
                return
            for folder, following in zip(folders, [*folders[1:], ""], strict=True):
                if not following.startswith(f"{folder}/"):  # the innermost; those above follow in the next round
                    await self._tree.delete(folder, with_content=False)

    async def location(self, call: Call) -> Response:
        """Signatures for any region are taken. Nothing means `us-east-1`, which all programs know."""
        await self.check(call)
        return answer("LocationConstraint", "")

    async def versioning(self, call: Call) -> Response:
        await self.check(call)
        return answer("VersioningConfiguration", [("Status", "Enabled")])

    async def check(self, call: Call) -> None:
        """Raises S3Error when there is no such bucket, or this program does not see it."""
        bucket = call.asked.bucket
        if not call.program.sees(bucket):
            raise S3Error("AccessDenied", f"The key {call.program.name} may not read the bucket {bucket}")
        if bucket == call.program.folder.partition("/")[0]:
            return  # `ralnode token add` has named it, so it is there without a file, too
        if not await self._tree.is_folder(bucket):
            raise S3Error("NoSuchBucket", f"There is no folder {bucket!r} at the top of the pool")

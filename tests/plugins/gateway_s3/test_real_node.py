"""S3 over the tree of a real node: parts that are joined, and a pool that is full."""

from __future__ import annotations

import asyncio
import io
import random

import pytest
from boto3.s3.transfer import TransferConfig
from botocore.exceptions import ClientError
from pools.home_nodes import Home

MIB = 1 << 20

pytestmark = pytest.mark.slow


async def test_files_come_back_and_a_full_pool_loses_none(connect, node, tmp_path) -> None:
    async with Home(tmp_path / "home").node("attic", "60 MB") as attic:
        node.tree = attic.api.tree
        s3 = connect()
        data = random.Random(1).randbytes(70 * MIB)
        await s3.create_bucket(Bucket="b")
        await s3.upload_fileobj(
            io.BytesIO(data[: 11 * MIB]), "b", "a/k", Config=TransferConfig(multipart_chunksize=5 * MIB)
        )
        for size_bytes in (70 * MIB, 45_500_000):  # beyond the capacity, and just beyond what is left
            with pytest.raises(ClientError, match=r"XMinioStorageFull.*no room for b/a/k"):
                await s3.put_object(Bucket="b", Key="a/k", Body=data[-size_bytes:])
        found = await s3.list_objects_v2(Bucket="b")
        assert [(each["Key"], each["Size"]) for each in found["Contents"]] == [("a/k", 11 * MIB)]
        answer = await s3.get_object(Bucket="b", Key="a/k")
        assert await asyncio.to_thread(answer["Body"].read) == data[: 11 * MIB]


async def test_small_parts_wait_on_the_disk_and_not_in_memory(connect, node, tmp_path) -> None:
    async with Home(tmp_path / "home").node("attic", "60 MB") as attic:
        node.tree, s3 = attic.api.tree, connect()
        await s3.create_bucket(Bucket="b")
        await s3.put_object(Bucket="b", Key="old", Body=b"hello")
        upload = {"Bucket": "b", "Key": "k"}
        upload["UploadId"] = (await s3.create_multipart_upload(**upload))["UploadId"]
        await s3.upload_part(**upload, PartNumber=1, Body=b"x")
        await s3.upload_part_copy(**upload, PartNumber=2, CopySource="b/old", CopySourceRange="bytes=0-1")
        assert attic.storage.usage().block_count == 3


async def test_deleting_the_listed_keys_empties_a_bucket_whose_folders_stay(connect, node, tmp_path) -> None:
    async with Home(tmp_path / "home").node("attic", "60 MB") as attic:
        node.tree, s3 = attic.api.tree, connect()
        await node.tree.make_folder("b/made/inner")
        written = ["d/", "d/a", "made/inner/a", "o\u0308/a", "x/y/z", "\xf6/a"]
        for key in written:
            await s3.put_object(Bucket="b", Key=key)
        assert [each["Key"] for each in (await s3.list_objects_v2(Bucket="b"))["Contents"]] == written
        versions = (await s3.list_object_versions(Bucket="b"))["Versions"]
        assert [each["Key"] for each in versions] == written
        for each in versions:
            await s3.delete_object(Bucket="b", Key=each["Key"], VersionId=each["VersionId"])
        assert await node.tree.is_folder("b/x/y")
        assert (await s3.list_objects_v2(Bucket="b", Delimiter="/"))["CommonPrefixes"] == [{"Prefix": "made/"}]
        assert (await s3.list_objects(Bucket="b", Delimiter="de"))["CommonPrefixes"] == [{"Prefix": "made"}]
        assert "CommonPrefixes" not in await s3.list_objects(Bucket="b", Delimiter="de", Marker="made")
        for prefix in ("/", "made//", "../", "made/./"):
            assert "Versions" not in await s3.list_object_versions(Bucket="b", Prefix=prefix)
        await s3.put_object(Bucket="b", Key="x", IfNoneMatch="*")
        await s3.copy_object(Bucket="b", Key="d", CopySource="b/x")
        await s3.put_object(Bucket="b", Key="e\u0301", Body=b"12")
        await s3.delete_object(Bucket="b", Key="\xe9")
        assert (await s3.head_object(Bucket="b", Key="\xe9"))["ContentLength"] == 2
        await s3.delete_objects(Bucket="b", Delete={"Objects": [{"Key": key} for key in ("x", "d", "e\u0301")]})
        await s3.delete_bucket(Bucket="b")
        assert not await node.tree.list("")


async def test_an_upload_that_gave_way_is_no_longer_listed_and_cannot_go_on(connect, node, tmp_path) -> None:
    async with Home(tmp_path / "home").node("attic", "30 MB") as attic:
        node.tree, s3 = attic.api.tree, connect()
        await s3.create_bucket(Bucket="b")
        upload = {"Bucket": "b", "Key": "k"}
        upload["UploadId"] = (await s3.create_multipart_upload(**upload))["UploadId"]
        part = await s3.upload_part(**upload, PartNumber=1, Body=random.Random(1).randbytes(15 * MIB))
        attic.writes.uploads.all()[0].active_at -= 3601
        other = io.BytesIO(random.Random(2).randbytes(15 * MIB))
        await s3.upload_fileobj(other, "b", "k", Config=TransferConfig(multipart_chunksize=5 * MIB))
        assert "Uploads" not in await s3.list_multipart_uploads(Bucket="b")
        parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
        with pytest.raises(ClientError, match="NoSuchUpload"):
            await s3.complete_multipart_upload(**upload, MultipartUpload=parts)
        with pytest.raises(ClientError, match="NoSuchUpload"):
            await s3.upload_part(**upload, PartNumber=2, Body=b"x")

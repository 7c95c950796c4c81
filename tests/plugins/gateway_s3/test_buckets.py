"""Buckets, their settings, and the parameters of lists, as boto3 sees them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import Any

import pytest
from botocore.exceptions import ClientError


async def code(call: Awaitable[Any]) -> str:
    with pytest.raises(ClientError) as caught:
        await call
    return caught.value.response["Error"]["Code"]


async def pages(s3: Any, operation: str, size: int, **asked: str) -> list[Any]:
    found = s3.s3.get_paginator(operation).paginate(PaginationConfig={"PageSize": size}, **asked)
    return await asyncio.to_thread(list, found)


@pytest.fixture
async def s3(connect: Any) -> Any:
    client = connect()
    await client.create_bucket(Bucket="b")
    return client


async def test_buckets_come_in_pages(s3, connect) -> None:
    for name in ("a", "backups", "bz", "c"):
        await s3.create_bucket(Bucket=name)

    async def names(client: Any, **asked: str) -> list[list[str]]:
        return [[each["Name"] for each in page["Buckets"]] for page in await pages(client, "list_buckets", 2, **asked)]

    assert await names(s3) == [["a", "b"], ["backups", "bz"], ["c"]]
    assert await names(s3, Prefix="b") == [["b", "backups"], ["bz"]]
    assert await names(connect(2)) == [["backups"]]
    assert await code(connect(parameter_validation=False).list_buckets(MaxBuckets=0)) == "InvalidArgument"


async def test_versioning_can_only_be_enabled(s3, connect) -> None:
    def change(client: Any, **wish: str) -> Any:
        return client.put_bucket_versioning(Bucket="b", VersioningConfiguration=wish)

    await change(s3, Status="Enabled", MFADelete="Disabled")
    assert await code(change(s3, Status="Suspended")) == "NotImplemented"
    assert await code(change(s3, Status="Enabled", MFADelete="Enabled")) == "NotImplemented"
    assert await code(change(s3, Status="on")) == "MalformedXML"
    assert await code(change(connect(1), Status="Enabled")) == "AccessDenied"


async def test_a_bucket_has_no_settings(s3) -> None:
    assert await code(s3.get_bucket_tagging(Bucket="b")) == "NoSuchTagSet"
    assert await code(s3.get_bucket_cors(Bucket="b")) == "NoSuchCORSConfiguration"
    assert await code(s3.get_object_lock_configuration(Bucket="b")) == "ObjectLockConfigurationNotFoundError"
    assert await code(s3.get_bucket_tagging(Bucket="none")) == "NoSuchBucket"
    assert "LoggingEnabled" not in await s3.get_bucket_logging(Bucket="b")
    assert (await s3.get_bucket_location(Bucket="b"))["LocationConstraint"] is None
    assert await code(s3.put_bucket_policy(Bucket="b", Policy="{}")) == "NotImplemented"
    wish = {"Bucket": {"Type": "Directory"}}
    assert await code(s3.create_bucket(Bucket="new", CreateBucketConfiguration=wish)) == "NotImplemented"
    await s3.create_bucket(Bucket="new", CreateBucketConfiguration={"LocationConstraint": "ralnode"})


@pytest.mark.parametrize(
    ("query", "wanted"),
    [
        ("max-keys=-1", "InvalidArgument"),
        ("encoding-type=rot13", "InvalidArgument"),
        ("fetch-owner=perhaps", "InvalidArgument"),
        ("marker=a", "InvalidArgument"),
        ("prefix=%FF", "InvalidArgument"),
        ("unheard=1", "NotImplemented"),
    ],
)
async def test_no_parameter_of_a_list_is_ignored(connect, node, query: str, wanted: str) -> None:
    s3 = connect()
    await node.tree.make_folder("b")

    def add(request: Any, **_: Any) -> None:
        request.url += f"&{query}"

    s3.s3.meta.events.register("before-sign.s3.ListObjectsV2", add)
    assert await code(s3.list_objects_v2(Bucket="b")) == wanted


async def test_any_delimiter_and_the_owner(s3) -> None:
    for key in ("a%41", "a%42", "b/c%d", "e%41 +"):
        await s3.put_object(Bucket="b", Key=key)
    for operation in ("list_objects", "list_objects_v2", "list_object_versions"):
        found = await pages(s3, operation, 1, Bucket="b", Delimiter="%41")
        keys = [each["Key"] for page in found for each in page.get("Contents", page.get("Versions", ()))]
        common = [each["Prefix"] for page in found for each in page.get("CommonPrefixes", ())]
        assert (keys, common, found[0]["Delimiter"]) == (["a%42", "b/c%d"], ["a%41", "e%41"], "%41")
    found = await s3.list_objects_v2(Bucket="b", ContinuationToken="", StartAfter="c", FetchOwner=True)
    assert [(each["Key"], each["Owner"]["ID"]) for each in found["Contents"]] == [("e%41 +", "ralnode")]
    assert "Owner" not in (await s3.list_objects_v2(Bucket="b"))["Contents"][0]


async def test_versions_count_toward_a_page(s3) -> None:
    for key, size in (("a", 1), ("a", 2), ("a", 3), ("b", 4), ("gone", 5), ("gone", 6), ("gone", 7)):
        await s3.put_object(Bucket="b", Key=key, Body=b"x" * size)
    await s3.delete_object(Bucket="b", Key="gone")

    async def listed(prefix: str) -> list[list[tuple[int, bool]]]:
        found = await pages(s3, "list_object_versions", 2, Bucket="b", Prefix=prefix)
        both = ([*page.get("Versions", ()), *page.get("DeleteMarkers", ())] for page in found)
        return [[(each.get("Size", 0), each["IsLatest"]) for each in page] for page in both]

    assert await listed("") == [[(3, True), (2, False)], [(1, False), (4, True)], *await listed("gone")]
    assert await listed("gone") == [[(7, False), (0, True)], [(6, False), (5, False)]]
    assert await code(s3.list_object_versions(Bucket="b", VersionIdMarker="1")) == "InvalidArgument"

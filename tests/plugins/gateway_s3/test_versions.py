"""Delete markers and deleted versions, over a tree in memory and that of a real node."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator
from typing import Any

import pytest
from botocore.exceptions import ClientError
from pools.home_nodes import Home

from ralnode.api import limits

FILE = {"Bucket": "b", "Key": "d/k"}


@pytest.fixture(params=["memory", pytest.param("node", marks=pytest.mark.slow)])
async def s3(request, connect, node, tmp_path) -> AsyncIterator[Any]:
    client = connect()
    if request.param == "memory":
        await client.create_bucket(Bucket="b")
        yield client
        return
    async with Home(tmp_path / "home").node("attic", "60 MB") as attic:
        node.tree = attic.api.tree
        await client.create_bucket(Bucket="b")
        yield client


async def pages(s3, **asked) -> AsyncIterator[dict[str, Any]]:
    while True:
        page = await s3.list_object_versions(Bucket="b", **asked)
        yield page
        if not page["IsTruncated"]:
            return
        asked |= {"KeyMarker": page["NextKeyMarker"], "VersionIdMarker": page.get("NextVersionIdMarker", "")}


def named(page) -> list[dict[str, str]]:
    both = (*page.get("Versions", ()), *page.get("DeleteMarkers", ()))
    return [{"Key": each["Key"], "VersionId": each["VersionId"]} for each in both]


async def test_a_deleted_key_has_a_marker_and_comes_back_without_it(s3) -> None:
    await s3.put_object(**FILE, Body=b"1", Metadata={"mtime": "1500000000"})
    before = await s3.list_object_versions(Bucket="b")
    markers = [await s3.delete_object(**FILE) for _ in range(2)]
    assert [each["DeleteMarker"] for each in markers] == [True, True]
    first, second = ({**FILE, "VersionId": each["VersionId"]} for each in markers)
    for asked, code in ((FILE, "NoSuchKey"), (first, "MethodNotAllowed")):
        with pytest.raises(ClientError, match=code) as caught:
            await s3.get_object(**asked)
        assert caught.value.response["ResponseMetadata"]["HTTPHeaders"]["x-amz-delete-marker"] == "true"
    with pytest.raises(ClientError, match="InvalidRequest"):
        await s3.copy_object(Bucket="b", Key="c", CopySource=second)
    assert (await s3.delete_object(**first))["DeleteMarker"]
    assert "Contents" not in await s3.list_objects_v2(Bucket="b")
    await s3.delete_object(**second)
    after = await s3.list_object_versions(Bucket="b")
    assert (after["Versions"], "DeleteMarkers" in after) == (before["Versions"], False)


async def test_without_the_latest_version_the_one_before_is_current_as_it_was(s3, node) -> None:
    ids = [
        (await s3.put_object(**FILE, Body=body, Metadata={"mtime": "5"}))["VersionId"] for body in (b"1", b"1", b"22")
    ]
    assert len(set(ids)) == 3
    before = await s3.head_object(**FILE, VersionId=ids[1])
    for _ in range(2):
        assert (await s3.delete_object(**FILE, VersionId=ids[2]))["VersionId"] == ids[2]
    after = await s3.head_object(**FILE)
    assert {**after, "ResponseMetadata": None} == {**before, "ResponseMetadata": None}
    assert (await node.tree.stat("b/d/k")).size_bytes == 1
    with pytest.raises(ClientError, match="NoSuchVersion"):
        await s3.get_object(**FILE, VersionId=ids[2])
    copied = await s3.copy_object(**FILE, CopySource={**FILE, "VersionId": ids[1]})
    listed = (await s3.list_object_versions(Bucket="b"))["Versions"]
    assert [each["VersionId"] for each in listed] == [copied["VersionId"], ids[1], ids[0]]
    assert copied["CopySourceVersionId"] == ids[1]


async def test_a_condition_is_about_the_named_version(s3) -> None:
    old, new = [await s3.put_object(**FILE, Body=body) for body in (b"1", b"22")]
    with pytest.raises(ClientError, match="PreconditionFailed"):
        await s3.delete_object(**FILE, VersionId=old["VersionId"], IfMatch=new["ETag"])
    await s3.delete_object(**FILE, VersionId=old["VersionId"], IfMatch=old["ETag"])
    assert named(await s3.list_object_versions(Bucket="b")) == [{"Key": "d/k", "VersionId": new["VersionId"]}]
    assert (await s3.delete_object(**FILE, IfMatch=new["ETag"]))["DeleteMarker"]
    with pytest.raises(ClientError, match="PreconditionFailed"):
        await s3.delete_object(**FILE, IfMatch=new["ETag"])


@pytest.mark.slow
@pytest.mark.parametrize("how", ["pages", "shuffled", "at once", "keys"])
@pytest.mark.release_cases(spare=2, reason="the cases share one path")
async def test_an_emptied_bucket_can_be_deleted(s3, how) -> None:
    keys = ["a", "a.bak", "d/e/k", "d/k", "gone/k"]
    for key in keys * 2:
        await s3.put_object(Bucket="b", Key=key, Body=key.encode())
    done = await s3.delete_objects(Bucket="b", Delete={"Objects": [{"Key": key} for key in ("a", "gone/k", "never")]})
    assert all(each["DeleteMarker"] and each["DeleteMarkerVersionId"] for each in done["Deleted"])
    everything = [each async for page in pages(s3, MaxKeys=1) for each in named(page)]
    assert [each["Key"] for each in everything] == sorted([*keys, *keys, "a", "gone/k", "never"])
    folders = [
        each["Prefix"] async for page in pages(s3, Delimiter="/", MaxKeys=2) for each in page.get("CommonPrefixes", ())
    ]
    assert folders == ["d/", "gone/"]
    random.Random(1).shuffle(everything)
    if how == "pages":
        async for page in pages(s3, MaxKeys=2):
            assert "Errors" not in await s3.delete_objects(Bucket="b", Delete={"Objects": named(page)})
    elif how == "shuffled":
        for each in everything:
            await s3.delete_object(Bucket="b", **each)
    elif how == "at once":
        await asyncio.gather(*(s3.delete_object(Bucket="b", **each) for each in everything))
    else:
        await s3.delete_objects(Bucket="b", Delete={"Objects": [{"Key": key} for key in keys]})
    left = await s3.list_object_versions(Bucket="b", Delimiter="/")
    assert bool(named(left) or left.get("CommonPrefixes")) == (how == "keys")
    await s3.delete_bucket(Bucket="b")


@pytest.mark.parametrize("prefix", ["", "d", "d/", "d/made/"])
async def test_an_empty_folder_is_among_the_versions_though_it_has_deleted_files(s3, node, prefix) -> None:
    for folder in ("b/d", "b/d/made"):
        await node.tree.make_folder(folder)
    for key in ("d/made/implied/k", "d/made/k"):
        await s3.put_object(Bucket="b", Key=key)
        await s3.delete_object(Bucket="b", Key=key)
    assert [each["Key"] for each in (await s3.list_objects_v2(Bucket="b", Prefix=prefix))["Contents"]] == ["d/made/"]
    found = [each async for page in pages(s3, Prefix=prefix, MaxKeys=1) for each in named(page)]
    assert [each["Key"] for each in found] == ["d/made/", *["d/made/implied/k"] * 2, *["d/made/k"] * 2]
    await s3.delete_objects(Bucket="b", Delete={"Objects": found})
    assert "Contents" not in await s3.list_objects_v2(Bucket="b", Prefix="d/made")


@pytest.mark.parametrize("s3", [pytest.param("node", marks=pytest.mark.slow)], indirect=True)
async def test_past_the_limit_a_missing_key_is_deleted_without_a_marker(s3, monkeypatch) -> None:
    monkeypatch.setattr(limits, "BLANK_DELETIONS_MAX", 1)
    await s3.put_object(**FILE, Body=b"1")
    assert (await s3.delete_object(Bucket="b", Key="first"))["DeleteMarker"]
    done = await s3.delete_object(Bucket="b", Key="second")
    assert (done["ResponseMetadata"]["HTTPStatusCode"], list(done)) == (204, ["ResponseMetadata"])
    assert (await s3.delete_objects(Bucket="b", Delete={"Objects": [{"Key": "third"}]}))["Deleted"] == [
        {"Key": "third"}
    ]
    assert (await s3.delete_object(**FILE))["DeleteMarker"]
    assert [each["Key"] for each in (await s3.list_object_versions(Bucket="b"))["DeleteMarkers"]] == ["d/k", "first"]

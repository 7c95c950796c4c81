"""Delete markers, undoing and times, over the tree of a real node."""

from __future__ import annotations

import asyncio
import os
import shutil
import subprocess
from collections.abc import AsyncIterator
from typing import Any

import pytest
from botocore.exceptions import ClientError
from home_nodes import Home

FILE = {"Bucket": "b", "Key": "d/k"}

pytestmark = pytest.mark.slow


@pytest.fixture
async def s3(connect, node, tmp_path) -> AsyncIterator[Any]:
    async with Home(tmp_path / "home").node("attic", "60 MB") as attic:
        node.tree, client = attic.api.tree, connect()
        await client.create_bucket(Bucket="b")
        yield client


async def test_markers_and_undoing(s3) -> None:
    ids = [(await s3.put_object(**FILE, Body=b"x" * size))["VersionId"] for size in (1, 2, 3)]
    both = [{"Key": "d/k", "VersionId": each} for each in ids[1:]]
    found = await s3.delete_objects(Bucket="b", Delete={"Objects": both})
    assert (found["Deleted"], found["Errors"][0]["Code"]) == (both[1:], "NotImplemented")
    marker = {**FILE, "VersionId": (await s3.delete_object(**FILE))["VersionId"]}
    for asked, code in ((FILE, "NoSuchKey"), (marker, "MethodNotAllowed")):
        with pytest.raises(ClientError, match=code) as caught:
            await s3.get_object(**asked)
        assert caught.value.response["ResponseMetadata"]["HTTPHeaders"]["x-amz-delete-marker"] == "true"
    assert (await s3.delete_object(**marker))["DeleteMarker"]
    assert [each["Size"] for each in (await s3.list_object_versions(Bucket="b"))["Versions"]] == [1, 1, 3, 2, 1]
    await s3.put_object(**FILE)
    await s3.copy_object(Bucket="b", Key="c", CopySource=FILE)
    for key in ("d/k", "c"):
        assert (await s3.head_object(Bucket="b", Key=key))["Metadata"] == {}


@pytest.mark.skipif(not shutil.which("rclone"), reason="needs rclone")
async def test_rclone_purges_a_folder_and_restores_it_to_a_time(s3, gateway, tmp_path) -> None:
    given = {"TYPE": "s3", "PROVIDER": "Other", "ACCESS_KEY_ID": "all", "SECRET_ACCESS_KEY": "s1"}
    given["ENDPOINT"] = f"http://127.0.0.1:{gateway.ports.port}"
    env = {"PATH": os.environ["PATH"], "HOME": str(tmp_path)} | {f"RCLONE_CONFIG_P_{n}": v for n, v in given.items()}

    async def rclone(*words: str) -> None:
        await asyncio.to_thread(subprocess.run, ["rclone", *words], env=env, cwd=tmp_path, check=True, timeout=30)

    async def put(key: str, content: bytes) -> None:
        await s3.put_object(Bucket="b", Key=f"in/{key}", Body=content, Metadata={"mtime": "1500000000"})

    for key in ("a", "b", "c"):
        await put(key, b"old")
    then = (await s3.list_objects_v2(Bucket="b"))["Contents"][-1]["LastModified"]
    await s3.delete_object(Bucket="b", Key="in/a")
    for key in ("b", "n"):
        await put(key, b"newer")
    await rclone("purge", "p:b/in")
    assert "Contents" not in await s3.list_objects_v2(Bucket="b")
    await rclone("copy", "--s3-version-at", then.isoformat(), "p:b/in", "back")
    found = {each.name: (each.read_bytes(), each.stat().st_mtime) for each in (tmp_path / "back").iterdir()}
    assert found == dict.fromkeys("abc", (b"old", 1_500_000_000))

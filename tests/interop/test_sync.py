"""In a `sync` folder every change is seen at once through each machine, also through the one that holds no copy."""

from __future__ import annotations

import http.client
import os
from base64 import b64encode
from collections.abc import Iterator, Mapping
from contextlib import closing
from typing import Any

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from interop.gateways import GatewayPool

MIB = 1 << 20


class Pool:
    """Three machines and two copies. Changes go through the first."""

    def __init__(self, gateways: GatewayPool) -> None:
        self.gateways = gateways
        self.clients = [
            boto3.client(
                "s3", endpoint_url=url, aws_access_key_id="all", aws_secret_access_key=gateways.secret,
                region_name="ralnode", config=Config(retries={"max_attempts": 0}),
            )
            for url in gateways.urls
        ]  # fmt: skip
        self.s3: Any = self.clients[0]

    def dav(self, method: str, path: str, body: bytes = b"", *, at: int = 0, **headers: str) -> tuple[int, bytes]:
        headers["Authorization"] = "Basic " + b64encode(f"all:{self.gateways.secret}".encode()).decode()
        with closing(http.client.HTTPConnection(self.gateways.webdav_urls[at].removeprefix("http://"))) as connection:
            connection.request(method, f"/{path}", body, headers)
            answer = connection.getresponse()
            return answer.status, answer.read()

    def change(self, method: str, path: str, body: bytes = b"", **headers: str) -> None:
        assert self.dav(method, path, body, **headers)[0] in (201, 204, 207)

    def assert_seen(self, files: Mapping[str, bytes | None]) -> None:
        """Check these keys of the bucket through the other machines. None: it is gone."""
        for at in (1, 2):
            for key, content in files.items():
                path, s3 = f"box/{key}", self.clients[at]
                assert self.dav("HEAD", path, at=at)[0] == (404 if content is None else 200), (at, key)
                assert (path.encode() in self.dav("PROPFIND", "box", at=at, Depth="1")[1]) == (content is not None)
                listed = {each["Key"]: each["Size"] for each in s3.list_objects_v2(Bucket="box").get("Contents", [])}
                if content is None:
                    assert key not in listed
                    with pytest.raises(ClientError, match="NoSuchKey"):
                        s3.get_object(Bucket="box", Key=key)
                elif not key.endswith("/"):
                    assert listed[key] == s3.head_object(Bucket="box", Key=key)["ContentLength"] == len(content)
                    assert s3.get_object(Bucket="box", Key=key)["Body"].read() == content
                    assert self.dav("GET", path, at=at) == (200, content)


@pytest.fixture(scope="module")
def pool(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pool]:
    with GatewayPool(tmp_path_factory.mktemp("sync") / "pool", 3, 500_000_000) as gateways:
        made = Pool(gateways)
        made.s3.create_bucket(Bucket="box")
        gateways.set_sync("box")
        yield made
        for client in made.clients:
            client.close()


def test_what_s3_changes_is_seen_at_once(pool: Pool) -> None:
    for size_bytes in (0, 100, 101, 102, 3 * MIB):
        pool.s3.put_object(Bucket="box", Key="one", Body=(content := os.urandom(size_bytes)))
        pool.assert_seen({"one": content})
    parts = [os.urandom(5 * MIB), os.urandom(1000)]
    upload = {"Bucket": "box", "Key": "parts"}
    upload["UploadId"] = pool.s3.create_multipart_upload(**upload)["UploadId"]
    sent = [
        {"PartNumber": number, "ETag": pool.s3.upload_part(**upload, PartNumber=number, Body=part)["ETag"]}
        for number, part in enumerate(parts, 1)
    ]
    pool.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": sent})
    pool.assert_seen({"parts": b"".join(parts)})
    pool.s3.copy_object(Bucket="box", Key="copy", CopySource="box/one")
    pool.assert_seen({"copy": content})
    pool.s3.put_object(Bucket="box", Key="marked/")
    pool.assert_seen({"marked/": b""})
    for key in ("one", "marked/"):
        pool.s3.delete_object(Bucket="box", Key=key)
        pool.assert_seen({key: None})
    pool.s3.delete_objects(Bucket="box", Delete={"Objects": [{"Key": "copy"}, {"Key": "parts"}]})
    pool.assert_seen({"copy": None, "parts": None})


def test_a_deleted_version_is_gone_at_once(pool: Pool) -> None:
    file = {"Bucket": "box", "Key": "versioned"}
    ids = [pool.s3.put_object(**file, Body=body)["VersionId"] for body in (b"1", b"22", b"333")]
    for place, content in ((0, b"333"), (-1, b"22"), (0, None)):
        pool.s3.delete_object(**file, VersionId=ids.pop(place))
        for client in pool.clients[1:]:
            listed = client.list_object_versions(Bucket="box", Prefix="versioned").get("Versions", [])
            assert [each["VersionId"] for each in reversed(listed)] == ids
        pool.assert_seen({"versioned": content})


def test_what_webdav_changes_is_seen_at_once(pool: Pool) -> None:
    pool.change("PUT", "box/first", content := os.urandom(2 * MIB))
    pool.assert_seen({"first": content})
    pool.change("COPY", "box/first", Destination="/box/second")
    pool.assert_seen({"second": content})
    pool.change("MOVE", "box/second", Destination="/box/third")
    pool.assert_seen({"second": None, "third": content})
    pool.change("MOVE", "box/third", Destination="/outside")
    pool.assert_seen({"third": None})
    patch = b'<propertyupdate xmlns="DAV:"><set><prop><tint xmlns="x:">mauve</tint></prop></set></propertyupdate>'
    pool.change("PROPPATCH", "box/first", patch)
    assert all(b"mauve" in pool.dav("PROPFIND", "box/first", at=at, Depth="0")[1] for at in (1, 2))
    pool.change("MKCOL", "box/folder")
    pool.assert_seen({"folder/": b""})
    for key in ("first", "folder/"):
        pool.change("DELETE", f"box/{key}")
        pool.assert_seen({key: None})


def test_a_bucket_with_sync_goes_and_comes_at_once(pool: Pool) -> None:
    def have_it() -> list[bool]:
        return [pool.dav("HEAD", "crate", at=at)[0] == 200 for at in (1, 2)]

    pool.s3.create_bucket(Bucket="crate")
    pool.gateways.set_sync("crate")
    assert have_it() == [True, True]
    pool.s3.delete_bucket(Bucket="crate")
    assert have_it() == [False, False]
    pool.s3.create_bucket(Bucket="crate")  # settings outlive their path
    assert have_it() == [True, True]


def test_what_commands_remove_and_restore_is_seen_at_once(pool: Pool) -> None:
    pool.change("PUT", "box/note", b"words")
    pool.gateways.nodes[0].client.command("rm", {"path": "box/note"})
    pool.assert_seen({"note": None})
    pool.gateways.nodes[0].client.command("undelete", {"path": "box/note"})
    pool.assert_seen({"note": b"words"})

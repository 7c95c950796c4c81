"""What boto3 does with its defaults, over HTTP and over TLS."""

from __future__ import annotations

import asyncio
import io
import random
import time
import traceback
import urllib.request
from typing import Any

import pytest
from boto3.s3.transfer import TransferConfig
from botocore.exceptions import ClientError
from waits import until, watching

from ralnode.api import Facts
from ralnode.testing.memory_tree import MemoryTree

DATA = random.Random(1).randbytes(3_000_000)
ODD_KEYS = [
    "sp ace/plus+and%25.txt",
    "ünï/コード",
    "a'b\"c<d>&e",
    "x=1&y=2;z",
    "~tilde*(){}[]|^`",
    "100%",
    "#part?x",
]


async def refusal(call: Any) -> tuple[str, int]:
    with pytest.raises(ClientError) as caught:
        await call
    traceback.clear_frames(caught.tb)  # they hold on to the connection
    found = caught.value.response
    return found["Error"]["Code"], found["ResponseMetadata"]["HTTPStatusCode"]


async def body(answer: Any) -> bytes:
    return await asyncio.to_thread(answer["Body"].read)


@pytest.mark.parametrize("data", [b"", b"hello", DATA], ids=len)
async def test_what_is_put_comes_back_with_all_that_was_said_about_it(s3, data: bytes) -> None:
    facts = {
        "ContentType": "text/plain",
        "CacheControl": "no-store",
        "Metadata": {"a": "1", "mtime": "1500000000.123456789"},
    }
    put = await s3.put_object(Bucket="b", Key="k/x", Body=data, **facts)
    got = await s3.get_object(Bucket="b", Key="k/x")
    assert await body(got) == data
    assert got["ETag"] == put["ETag"] and got["ChecksumCRC32"] == put["ChecksumCRC32"]
    assert {name: got[name] for name in facts} == facts
    assert got["LastModified"].timestamp() == pytest.approx(time.time(), abs=600)
    assert "ContentEncoding" not in got
    head = await s3.head_object(Bucket="b", Key="k/x")
    assert (head["ContentLength"], head["ETag"]) == (len(data), put["ETag"])


async def test_ranges(s3) -> None:
    await s3.put_object(Bucket="b", Key="k", Body=DATA)
    for text, expected in (
        ("0-0", DATA[:1]),
        ("5-2000000", DATA[5:2_000_001]),
        ("-7", DATA[-7:]),
        ("2999999-9999999", DATA[-1:]),
    ):
        got = await s3.get_object(Bucket="b", Key="k", Range=f"bytes={text}")
        assert (await body(got), got["ContentLength"]) == (expected, len(expected))
    assert got["ContentRange"] == "bytes 2999999-2999999/3000000"
    assert await refusal(s3.get_object(Bucket="b", Key="k", Range="bytes=3000000-")) == ("InvalidRange", 416)


async def test_conditions(s3) -> None:
    changed = ("PreconditionFailed", 412)
    first = await s3.put_object(Bucket="b", Key="k", Body=b"1", IfNoneMatch="*")
    assert await refusal(s3.put_object(Bucket="b", Key="k", Body=DATA, IfNoneMatch="*")) == changed
    second = await s3.put_object(Bucket="b", Key="k", Body=b"2", IfMatch=first["ETag"])
    assert await refusal(s3.put_object(Bucket="b", Key="k", Body=DATA, IfMatch=first["ETag"])) == changed
    assert await refusal(s3.get_object(Bucket="b", Key="k", IfMatch=first["ETag"])) == changed
    assert (await refusal(s3.get_object(Bucket="b", Key="k", IfNoneMatch=second["ETag"])))[1] == 304
    assert (
        await refusal(s3.copy_object(Bucket="b", Key="c", CopySource="b/k", CopySourceIfMatch=first["ETag"])) == changed
    )
    assert await body(await s3.get_object(Bucket="b", Key="k")) == b"2"


async def test_checksums_are_checked_before_anything_is_replaced(s3) -> None:
    await s3.put_object(Bucket="b", Key="k", Body=b"old")
    for wrong in (
        {"ChecksumCRC32": "AAAAAA=="}, {"ChecksumSHA1": "2jmj7l5rSw0yVb/vlWAYkK/YBwk="}, {"ContentMD5": "1B2M2Y8AsgTpgAmY7PhCfg=="},
        {"ChecksumSHA256": "47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU="},
    ):  # fmt: skip
        assert await refusal(s3.put_object(Bucket="b", Key="k", Body=b"new", **wrong)) == ("BadDigest", 400)
    for name in ("SHA1", "SHA256", "CRC32"):
        put = await s3.put_object(Bucket="b", Key=name, Body=b"new", ChecksumAlgorithm=name)
        head = await s3.head_object(Bucket="b", Key=name, ChecksumMode="ENABLED")
        assert put[f"Checksum{name}"] == head[f"Checksum{name}"]
    assert await body(await s3.get_object(Bucket="b", Key="k")) == b"old"


async def test_odd_keys_come_back_as_they_are(s3) -> None:
    for key in ODD_KEYS:
        await s3.put_object(Bucket="b", Key=key, Body=key.encode())
        assert await body(await s3.get_object(Bucket="b", Key=key)) == key.encode()
    found = await s3.list_objects_v2(Bucket="b")
    assert [each["Key"] for each in found["Contents"]] == sorted(ODD_KEYS, key=str.encode)
    deleted = await s3.delete_objects(Bucket="b", Delete={"Objects": [{"Key": key} for key in ODD_KEYS]})
    assert len(deleted["Deleted"]) == len(ODD_KEYS)


async def test_keys_that_are_no_paths_are_refused(s3) -> None:
    for key in ("a//b", "a/../b", "./a", "x" * 256, "y/" * 511 + "yy", "nul\0", "new\nline"):
        assert await refusal(s3.put_object(Bucket="b", Key=key, Body=b"1")) == ("InvalidObjectName", 400)
    assert "Contents" not in await s3.list_objects_v2(Bucket="b")


async def test_a_name_is_a_file_or_a_folder(s3) -> None:
    await s3.put_object(Bucket="b", Key="a", Body=b"1")
    assert await refusal(s3.put_object(Bucket="b", Key="a/b", Body=b"2")) == ("NameConflict", 409)
    await s3.put_object(Bucket="b", Key="c/d", Body=b"1")
    assert await refusal(s3.put_object(Bucket="b", Key="c", Body=b"2")) == ("NameConflict", 409)
    await s3.delete_object(Bucket="b", Key="c")
    assert await refusal(s3.get_object(Bucket="b", Key="c")) == ("NoSuchKey", 404)
    assert await body(await s3.get_object(Bucket="b", Key="c/d")) == b"1"


async def test_empty_folders(s3) -> None:
    await s3.put_object(Bucket="b", Key="a/e/", Body=b"")
    await s3.put_object(Bucket="b", Key="a/f/x", Body=b"1")
    assert [each["Key"] for each in (await s3.list_objects_v2(Bucket="b"))["Contents"]] == ["a/e/", "a/f/x"]
    found = await s3.list_objects_v2(Bucket="b", Prefix="a/e/", Delimiter="/")
    assert [(each["Key"], each["Size"]) for each in found["Contents"]] == [("a/e/", 0)]
    assert (await s3.head_object(Bucket="b", Key="a/e/"))["ContentLength"] == 0
    await s3.delete_object(Bucket="b", Key="a/f/")
    await s3.delete_object(Bucket="b", Key="a/e/")
    assert [each["Key"] for each in (await s3.list_objects_v2(Bucket="b"))["Contents"]] == ["a/f/x"]
    assert await refusal(s3.put_object(Bucket="b", Key="a/e/", Body=b"1")) == ("InvalidObjectName", 400)


async def test_copies(s3) -> None:
    await s3.put_object(Bucket="b", Key="ö k", Body=DATA, Metadata={"a": "1"}, ContentType="text/plain")
    await s3.copy_object(Bucket="b", Key="same", CopySource={"Bucket": "b", "Key": "ö k"})
    await s3.copy_object(
        Bucket="b",
        Key="ö k",
        CopySource={"Bucket": "b", "Key": "ö k"},
        Metadata={"b": "2"},
        MetadataDirective="REPLACE",
    )
    same, other = [await s3.get_object(Bucket="b", Key=key) for key in ("same", "ö k")]
    assert await body(same) == await body(other) == DATA
    assert same["ETag"] == other["ETag"]
    assert (same["Metadata"]["a"], same["ContentType"], other["Metadata"]["b"]) == ("1", "text/plain", "2")
    assert await refusal(s3.copy_object(Bucket="b", Key="x", CopySource="b/none")) == ("NoSuchKey", 404)


async def test_old_versions_are_read_and_copied_back(s3) -> None:
    first = await s3.put_object(Bucket="b", Key="k", Body=b"1")
    await s3.put_object(Bucket="b", Key="k", Body=b"22")
    found = (await s3.list_object_versions(Bucket="b"))["Versions"]
    assert [(each["Key"], each["Size"], each["IsLatest"]) for each in found] == [("k", 2, True), ("k", 1, False)]
    old = {"Bucket": "b", "Key": "k", "VersionId": first["VersionId"]}
    assert await body(await s3.get_object(**old)) == b"1"
    await s3.delete_object(Bucket="b", Key="k")
    deleted = (await s3.list_object_versions(Bucket="b"))["Versions"]
    assert [(each["Size"], each["IsLatest"]) for each in deleted] == [(2, False), (1, False)]
    await s3.copy_object(Bucket="b", Key="k", CopySource=old)
    assert await body(await s3.get_object(Bucket="b", Key="k")) == b"1"
    assert await refusal(s3.get_object(Bucket="b", Key="k", VersionId="none")) == ("NoSuchVersion", 404)


async def test_a_key_for_one_folder_sees_no_uploads_outside_it(connect, node) -> None:
    everything, part = connect(), connect(2)
    await node.tree.make_folder("backups")
    for bucket, key in (("backups", "nas/a"), ("backups", "nas-old/b")):
        await everything.create_multipart_upload(Bucket=bucket, Key=key)
    found = await part.list_multipart_uploads(Bucket="backups", Prefix="nas")
    assert [each["Key"] for each in found["Uploads"]] == ["nas/a"]
    await node.tree.make_folder("back")
    assert "Uploads" not in await everything.list_multipart_uploads(Bucket="back")


async def test_the_bucket_of_a_key_is_there_before_its_first_file_and_after_its_last(connect) -> None:
    part = connect(2)
    for _ in range(2):
        await part.head_bucket(Bucket="backups")
        assert (await part.list_objects_v2(Bucket="backups", Prefix="nas/"))["KeyCount"] == 0
        await part.put_object(Bucket="backups", Key="nas/a", Body=b"1")
        await part.delete_object(Bucket="backups", Key="nas/a")


async def test_a_file_stays_when_it_is_to_be_appended_to_or_another_one_deleted(s3) -> None:
    etag = (await s3.put_object(Bucket="b", Key="k", Body=b"old"))["ETag"]
    assert await refusal(s3.put_object(Bucket="b", Key="k", Body=b"new", WriteOffsetBytes=3)) == ("NotImplemented", 501)
    other = await s3.delete_objects(Bucket="b", Delete={"Objects": [{"Key": "k", "ETag": "other"}]})
    assert other["Errors"][0]["Code"] == "PreconditionFailed"
    assert await body(await s3.get_object(Bucket="b", Key="k")) == b"old"
    assert (await s3.delete_objects(Bucket="b", Delete={"Objects": [{"Key": "k", "ETag": etag}]}))["Deleted"]


async def test_a_page_in_the_pool_runs_no_script(s3) -> None:
    await s3.put_object(Bucket="b", Key="k", Body=b"<script></script>", ContentType="text/html")
    headers = (await s3.head_object(Bucket="b", Key="k"))["ResponseMetadata"]["HTTPHeaders"]
    assert (headers["content-security-policy"], headers["x-content-type-options"]) == ("sandbox", "nosniff")


async def test_uploads_that_never_end_hold_up_only_their_own_key(connect, node, monkeypatch) -> None:
    monkeypatch.setattr("ralnode_gateway_s3.uploads.UPLOADS_MAX", 1)
    everything, part = connect(), connect(2)
    await node.tree.make_folder("backups")
    await part.create_multipart_upload(Bucket="backups", Key="nas/a")
    assert await refusal(part.create_multipart_upload(Bucket="backups", Key="nas/b")) == ("SlowDown", 503)
    await everything.create_multipart_upload(Bucket="backups", Key="c")
    assert all(each["Initiated"] for each in (await everything.list_multipart_uploads(Bucket="backups"))["Uploads"])


@pytest.mark.slow
@pytest.mark.release_cases(spare=1)
async def test_uploads_in_parts(s3) -> None:
    data = DATA * 7
    config = TransferConfig(multipart_threshold=1, multipart_chunksize=8 * 1024 * 1024)
    await s3.upload_fileobj(
        io.BytesIO(data), "b", "large", ExtraArgs={"Metadata": {"mtime": "1500000000"}}, Config=config
    )
    target = io.BytesIO()
    await s3.download_fileobj("b", "large", target)
    assert target.getvalue() == data
    head = await s3.head_object(Bucket="b", Key="large")
    assert head["ETag"].endswith('-3"') and head["Metadata"] == {"mtime": "1500000000"}
    await s3.copy({"Bucket": "b", "Key": "large"}, "b", "copied", Config=config)
    assert await body(await s3.get_object(Bucket="b", Key="copied")) == data


async def test_a_part_that_comes_while_its_upload_becomes_a_file_takes_nothing_from_it(s3, node, monkeypatch) -> None:
    upload = {
        "Bucket": "b",
        "Key": "k",
        "UploadId": (await s3.create_multipart_upload(Bucket="b", Key="k"))["UploadId"],
    }
    part = {"PartNumber": 1, "ETag": (await s3.upload_part(**upload, PartNumber=1, Body=b"first"))["ETag"]}
    put, forget, forgotten = node.tree.put, node.tree.forget, []
    joining, may_end = asyncio.Event(), asyncio.Event()

    async def slowly(*arguments, **options):
        joining.set()
        await may_end.wait()
        assert not forgotten
        return await put(*arguments, **options)

    async def noted(staged):
        forgotten.append(staged)
        await forget(staged)

    monkeypatch.setattr(node.tree, "put", slowly)
    monkeypatch.setattr(node.tree, "forget", noted)
    completing = asyncio.create_task(s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]}))
    with watching(completing):
        await until(joining.is_set, pause_seconds=0.001)
    late = asyncio.create_task(refusal(s3.upload_part(**upload, PartNumber=1, Body=b"second")))
    await asyncio.sleep(0.2)
    may_end.set()
    await completing
    assert await late == ("NoSuchUpload", 404)


async def test_what_can_go_wrong_with_parts(s3) -> None:
    await s3.put_object(Bucket="b", Key="k", Body=b"old")
    upload = {
        "Bucket": "b",
        "Key": "k",
        "UploadId": (await s3.create_multipart_upload(Bucket="b", Key="k"))["UploadId"],
    }
    tags = [(await s3.upload_part(**upload, PartNumber=n, Body=bytes([n])))["ETag"] for n in (1, 2, 2)]
    assert [each["PartNumber"] for each in (await s3.list_parts(**upload))["Parts"]] == [1, 2]
    assert len((await s3.list_multipart_uploads(Bucket="b"))["Uploads"]) == 1

    def parts(*numbers: int) -> dict[str, Any]:
        return {"MultipartUpload": {"Parts": [{"PartNumber": n, "ETag": tags[n - 1]} for n in numbers]}}

    assert await refusal(s3.upload_part(**upload, PartNumber=10_001, Body=b"x")) == ("InvalidArgument", 400)
    assert await refusal(s3.complete_multipart_upload(**upload, **parts(2, 1))) == ("InvalidPartOrder", 400)
    assert await refusal(s3.complete_multipart_upload(**upload, **parts(1, 3))) == ("InvalidPart", 400)
    assert await refusal(s3.complete_multipart_upload(**upload, **parts(1, 2), IfNoneMatch="*")) == (
        "PreconditionFailed",
        412,
    )
    assert await body(await s3.get_object(Bucket="b", Key="k")) == b"old"
    done = [await s3.complete_multipart_upload(**upload, **parts(1, 2)) for _ in range(2)]
    assert done[0]["ETag"] == done[1]["ETag"], "the first answer may have been lost"
    assert await body(await s3.get_object(Bucket="b", Key="k")) == b"\x01\x02"
    other = {**upload, "UploadId": (await s3.create_multipart_upload(Bucket="b", Key="k"))["UploadId"]}
    await s3.upload_part(**other, PartNumber=1, Body=b"x")
    await s3.abort_multipart_upload(**other)
    assert await refusal(s3.upload_part(**other, PartNumber=1, Body=b"x")) == ("NoSuchUpload", 404)


async def test_links_that_are_signed_need_no_key(connect) -> None:
    s3 = connect()
    await s3.create_bucket(Bucket="b")
    put = await s3.generate_presigned_url("put_object", {"Bucket": "b", "Key": "k"})
    await asyncio.to_thread(lambda: urllib.request.urlopen(urllib.request.Request(put, b"hello", method="PUT")).close())
    given = {"Bucket": "b", "Key": "k", "ResponseContentType": "text/x-y"}
    with await asyncio.to_thread(
        urllib.request.urlopen, await s3.generate_presigned_url("get_object", given)
    ) as answer:
        assert (answer.read(), answer.headers["content-type"]) == (b"hello", "text/x-y")


async def test_buckets(connect) -> None:
    s3 = connect()
    missing = ("NoSuchBucket", 404)
    assert await refusal(s3.put_object(Bucket="new", Key="k", Body=b"1")) == missing
    assert await refusal(s3.list_objects_v2(Bucket="new")) == missing
    await s3.create_bucket(Bucket="new")
    assert await refusal(s3.create_bucket(Bucket="new")) == ("BucketAlreadyOwnedByYou", 409)
    await s3.put_object(Bucket="new", Key="k", Body=b"1")
    assert await refusal(s3.delete_bucket(Bucket="new")) == ("BucketNotEmpty", 409)
    assert [each["Name"] for each in (await s3.list_buckets())["Buckets"]] == ["new"]
    assert (await s3.get_bucket_versioning(Bucket="new"))["Status"] == "Enabled"
    assert await refusal(s3.get_bucket_policy(Bucket="new")) == ("NoSuchBucketPolicy", 404)
    assert await refusal(s3.put_object_acl(Bucket="new", Key="k", ACL="private")) == ("NotImplemented", 501)
    await s3.delete_object(Bucket="new", Key="k")
    await s3.delete_bucket(Bucket="new")
    assert (await refusal(s3.head_bucket(Bucket="new")))[1] == 404


@pytest.mark.slow
async def test_keys_do_what_they_may(connect, node) -> None:
    everything, reader, part = connect(), connect(1), connect(2)
    denied = ("AccessDenied", 403)
    await everything.create_bucket(Bucket="private")
    await everything.put_object(Bucket="private", Key="k", Body=b"1")
    assert await body(await reader.get_object(Bucket="private", Key="k")) == b"1"
    for call in (
        reader.put_object(Bucket="private", Key="k", Body=b"2"), reader.delete_object(Bucket="private", Key="k"),
        reader.create_bucket(Bucket="x"), part.get_object(Bucket="private", Key="k"), part.list_objects_v2(Bucket="private"),
        part.create_bucket(Bucket="x"),
    ):  # fmt: skip
        assert await refusal(call) == denied
    await part.create_bucket(Bucket="backups")
    await part.put_object(Bucket="backups", Key="nas/x", Body=b"1")
    assert [each["Name"] for each in (await part.list_buckets())["Buckets"]] == ["backups"]
    assert (await part.list_objects_v2(Bucket="backups", Prefix="nas/"))["KeyCount"] == 1
    for call in (
        part.list_objects_v2(Bucket="backups"), part.put_object(Bucket="backups", Key="nasty", Body=b"2"),
        part.copy_object(Bucket="backups", Key="nas/k", CopySource="private/k"), part.get_object(Bucket="backups", Key="nas/../x"),
    ):  # fmt: skip
        assert await refusal(call) in (denied, ("NoSuchKey", 404))
    deleted = await part.delete_objects(Bucket="backups", Delete={"Objects": [{"Key": "nas/x"}, {"Key": "nasty"}]})
    assert [each["Key"] for each in deleted["Deleted"]] == ["nas/x"]
    assert [each["Code"] for each in deleted["Errors"]] == ["AccessDenied"]
    node.keys = {}
    assert await refusal(everything.list_buckets()) == ("InvalidAccessKeyId", 403)


@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_a_full_pool_leaves_what_is_there(connect, node, scheme: str) -> None:
    node.tree = MemoryTree(capacity_bytes=1_000_000)
    s3 = connect(scheme=scheme)
    await s3.create_bucket(Bucket="b")
    await s3.put_object(Bucket="b", Key="k", Body=b"old")
    assert await refusal(s3.put_object(Bucket="b", Key="k", Body=DATA)) == ("XMinioStorageFull", 507)
    assert await body(await s3.get_object(Bucket="b", Key="k")) == b"old"


async def test_dates_and_facts_of_other_gateways_are_shown(connect, node) -> None:
    s3 = connect()
    await s3.create_bucket(Bucket="b")
    await s3.put_object(Bucket="b", Key="k", Body=b"1", Metadata={"mtime": "1500000000.5", "a": "1"})
    there = await node.tree.stat("b/k")
    await node.tree.set_facts(
        "b/k", Facts(1_600_000_000_250, content_type="text/ü", meta={**there.facts.meta, "{DAV:}ü": "ü"})
    )
    head = await s3.head_object(Bucket="b", Key="k")
    assert head["Metadata"] == {"mtime": "1600000000.250", "a": "1"}


async def test_folders_are_copied_like_the_empty_files_that_they_are_in_s3(connect) -> None:
    s3 = connect()
    await s3.create_bucket(Bucket="b")
    await s3.put_object(Bucket="b", Key="a/x", Body=b"1")
    await s3.copy_object(Bucket="b", Key="c/", CopySource="b/a/")
    assert [each["Key"] for each in (await s3.list_objects_v2(Bucket="b"))["Contents"]] == ["a/x", "c/"]
    assert await refusal(s3.copy_object(Bucket="b", Key="d", CopySource="b/a/")) == ("InvalidRequest", 400)
    assert await refusal(s3.create_multipart_upload(Bucket="b", Key="a/")) == ("InvalidObjectName", 400)

"""A header that asks for protection, a condition or a checksum is honoured or refused."""

from __future__ import annotations

import asyncio
import base64
import hashlib
import zlib
from dataclasses import replace
from typing import Any

import pytest
from botocore.exceptions import ClientError

from ralnode_gateway_s3.checksums import Checksums
from ralnode_gateway_s3.errors import S3Error
from ralnode_gateway_s3.headers import check_supported, from_query

FILE = {"Bucket": "b", "Key": "k"}
PIECES = (b"1234", b"5678", b"9")
CHECK_VALUES = {"CRC32": "cbf43926", "CRC32C": "e3069283", "CRC64NVME": "ae8b14860a799888"}
"""Of `123456789`, from the catalogue of CRCs."""


def b64(digest: bytes) -> str:
    return base64.b64encode(digest).decode()


async def code(call: Any) -> str:
    try:
        await call
    except ClientError as error:
        return error.response["Error"]["Code"]
    return "accepted"


@pytest.fixture
async def s3(connect: Any) -> Any:
    client = connect(request_checksum_calculation="when_required", response_checksum_validation="when_required")
    await client.create_bucket(Bucket="b")
    return client


async def uploaded(s3: Any, **options: str) -> dict[str, Any]:
    """Return the arguments that complete an upload of `PIECES`."""
    upload = {**FILE, "UploadId": (await s3.create_multipart_upload(**FILE, **options))["UploadId"]}
    parts = []
    for number, piece in enumerate(PIECES, 1):
        sent = await s3.upload_part(**upload, PartNumber=number, Body=piece)
        parts.append({"PartNumber": number} | {name: sent[name] for name in sent if name.startswith(("ETag", "Check"))})
    return {**upload, "MultipartUpload": {"Parts": parts}}


async def test_protection_that_is_not_given_is_refused(s3) -> None:
    assert await code(s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)) == "NotImplemented"
    for asked in ({"ACL": "public-read"}, {"StorageClass": "GLACIER"}, {"GrantRead": "id=x"}):
        assert await code(s3.put_object(**FILE, **asked)) == "NotImplemented"
    upload = {**FILE, "UploadId": (await uploaded(s3))["UploadId"], "PartNumber": 1}
    assert (
        await code(s3.upload_part(**upload, SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32)) == "NotImplemented"
    )
    assert await code(s3.put_object(**FILE, ACL="private", StorageClass="STANDARD")) == "accepted"
    with pytest.raises(S3Error, match="x-amz-acl"):
        check_supported("file PUT", from_query([("X-Amz-Acl", "public-read")]))


def test_a_copy_may_leave_out_annotations_as_aws_cli_2_asks() -> None:
    check_supported("file PUT copy", {"x-amz-object-annotation-directive": "EXCLUDE"})
    with pytest.raises(S3Error, match="COPY or EXCLUDE"):
        check_supported("file PUT copy", {"x-amz-object-annotation-directive": "REPLACE"})


async def test_every_checksum_is_checked(s3) -> None:
    right = {name: bytes.fromhex(value) for name, value in CHECK_VALUES.items()}
    for name, digest in (
        right | {name: hashlib.new(name, b"123456789").digest() for name in ("MD5", "SHA512")}
    ).items():
        sent = {f"Checksum{name}": b64(digest)}
        assert await code(s3.put_object(**FILE, Body=b"other", **sent)) == "BadDigest"
        assert await code(s3.put_object(**FILE, Body=b"123456789", **sent)) == "accepted"
    copied = await s3.copy_object(Bucket="b", Key="c", CopySource="b/k", ChecksumAlgorithm="CRC32C")
    assert copied["CopyObjectResult"]["ChecksumCRC32C"] == b64(right["CRC32C"])
    with pytest.raises(S3Error, match="announced"):
        Checksums({"x-amz-trailer": "x-amz-checksum-crc32"}).finish({})


@pytest.mark.parametrize("name", CHECK_VALUES)
async def test_the_checksum_of_a_whole_file_is_made_from_its_parts(s3, name: str) -> None:
    upload = await uploaded(s3, ChecksumAlgorithm=name, ChecksumType="FULL_OBJECT")
    field, right = f"Checksum{name}", bytes.fromhex(CHECK_VALUES[name])
    assert await code(s3.complete_multipart_upload(**upload, **{field: b64(right[::-1])})) == "BadDigest"
    await s3.complete_multipart_upload(**upload, **{field: b64(right)})
    head = await s3.head_object(**FILE, ChecksumMode="ENABLED")
    assert (head[field], head["ChecksumType"]) == (b64(right), "FULL_OBJECT")


async def test_completing_checks_parts_size_and_conditions(s3) -> None:
    old = await s3.put_object(**FILE, Body=b"old")
    upload = await uploaded(s3, ChecksumAlgorithm="CRC32")
    wrong = {"Parts": [upload["MultipartUpload"]["Parts"][0] | {"ChecksumCRC32": "AAAAAA=="}]}
    assert await code(s3.complete_multipart_upload(**upload | {"MultipartUpload": wrong})) == "InvalidPart"
    assert await code(s3.complete_multipart_upload(**upload, MpuObjectSize=8)) == "InvalidRequest"
    assert await code(s3.complete_multipart_upload(**upload, IfNoneMatch=old["ETag"])) == "PreconditionFailed"
    composite = b64(zlib.crc32(b"".join(zlib.crc32(piece).to_bytes(4) for piece in PIECES)).to_bytes(4))
    done = await s3.complete_multipart_upload(**upload, MpuObjectSize=9, ChecksumCRC32=composite)
    assert done["ChecksumCRC32"] == f"{composite}-3"
    told = await s3.get_object_attributes(**FILE, ObjectAttributes=["Checksum", "ObjectParts", "ObjectSize"])
    assert told["Checksum"] == {"ChecksumCRC32": composite, "ChecksumType": "COMPOSITE"}
    assert (told["ObjectParts"]["TotalPartsCount"], told["ObjectSize"], "ETag" in told) == (3, 9, False)


async def test_parts_are_listed_and_read_with_their_checksums(s3) -> None:
    await s3.complete_multipart_upload(**await uploaded(s3, ChecksumAlgorithm="CRC32"))
    await s3.copy_object(Bucket="b", Key="c", CopySource="b/k", MetadataDirective="REPLACE")
    second = {"ChecksumCRC32": b64(zlib.crc32(PIECES[1]).to_bytes(4))}
    for file in (FILE, FILE | {"Key": "c"}):
        told = await s3.get_object_attributes(**file, ObjectAttributes=["ObjectParts"], MaxParts=1, PartNumberMarker=1)
        page = told["ObjectParts"]
        assert page["Parts"] == [{"PartNumber": 2, "Size": 4, **second}]
        assert (page["IsTruncated"], page["NextPartNumberMarker"]) == (True, 2)
        head = await s3.head_object(**file, PartNumber=2, ChecksumMode="ENABLED")
        assert head.items() >= (second | {"ChecksumType": "COMPOSITE"}).items()


async def test_a_weak_etag_satisfies_no_if_match(s3) -> None:
    weak = "W/" + (await s3.put_object(**FILE, Body=b"1"))["ETag"]
    for call in (s3.get_object, s3.put_object, s3.delete_object):
        assert await code(call(**FILE, IfMatch=weak)) == "PreconditionFailed"
    assert await code(s3.get_object(**FILE, IfNoneMatch=weak)) == "304"
    assert await code(s3.put_object(Bucket="b", Key="none", IfMatch="*")) == "NoSuchKey"


@pytest.mark.parametrize("parameter", ["versionId=1", "prefix=a", "response-expires=1"])
async def test_a_parameter_of_another_operation_is_refused(s3, parameter: str) -> None:
    upload = await uploaded(s3)

    def add(request: Any, **_: Any) -> None:
        request.url += ("&" if "?" in request.url else "?") + parameter

    s3.s3.meta.events.register("before-sign.s3", add)
    assert await code(s3.put_object(**FILE)) == "InvalidArgument"
    assert await code(s3.complete_multipart_upload(**upload)) == "InvalidArgument"


async def test_uploads_are_listed_by_delimiter_and_in_pages(s3) -> None:
    begun = [
        (key, (await s3.create_multipart_upload(Bucket="b", Key=key))["UploadId"])
        for key in ["a", "a", "d/1", "d/2", "e"]
    ]
    asked = {"Bucket": "b", "Delimiter": "/", "PaginationConfig": {"PageSize": 1}}
    pages = await asyncio.to_thread(list, s3.s3.get_paginator("list_multipart_uploads").paginate(**asked))
    assert [(each["Key"], each["UploadId"]) for page in pages for each in page.get("Uploads", ())] == begun[:2] + begun[
        4:
    ]
    assert [page.get("CommonPrefixes") for page in pages] == [None, None, [{"Prefix": "d/"}], None]
    later = await s3.list_multipart_uploads(Bucket="b", Prefix="d/", KeyMarker="d/1")
    assert [each["Key"] for each in later["Uploads"]] == ["d/2"]


async def test_what_is_read_back_is_what_was_sent(s3, node) -> None:
    await s3.put_object(**FILE, Metadata={"a": "1"}, ContentEncoding="deflate, gzip")
    head = await s3.head_object(**FILE)
    assert (head["Metadata"], head["ContentEncoding"]) == ({"a": "1"}, "deflate, gzip")
    await node.tree.set_facts("b/k", replace((await node.tree.stat("b/k")).facts, mtime_ms=1500))
    assert (await s3.head_object(**FILE))["Metadata"] == {"a": "1", "mtime": "1.500"}


async def test_a_folder_keeps_its_metadata(s3) -> None:
    folder = {"Bucket": "b", "Key": "d/"}
    first, second = ({"mode": mode, "uid": "1000", "mtime": "1500000000"} for mode in ("16832", "16877"))
    await s3.put_object(**folder, Metadata=first)
    await s3.copy_object(Bucket="b", Key="e/", CopySource="b/d/")
    await s3.copy_object(**folder, CopySource="b/d/", Metadata=second, MetadataDirective="REPLACE")
    assert (await s3.head_object(Bucket="b", Key="e/"))["Metadata"] == first
    assert (await s3.head_object(**folder))["Metadata"] == second


async def test_a_copy_onto_itself_must_change_something(s3) -> None:
    version = (await s3.put_object(**FILE))["VersionId"]
    with pytest.raises(ClientError, match="InvalidRequest") as refused:
        await s3.copy_object(**FILE, CopySource=FILE)
    assert refused.value.response["ResponseMetadata"]["RequestId"]
    assert await code(s3.copy_object(**FILE, CopySource=FILE | {"VersionId": version})) == "accepted"


async def test_too_much_metadata_is_refused_before_the_first_part(s3) -> None:
    with pytest.raises(ClientError, match=r"MetadataTooLarge.*2,004 bytes.*below 2,000"):
        await s3.create_multipart_upload(**FILE, Metadata={"a": "x" * 2000})


async def test_parts_are_read_by_number_and_copied_by_exact_ranges(s3) -> None:
    await s3.complete_multipart_upload(**await uploaded(s3))
    for number, piece in enumerate(PIECES, 1):
        got = await s3.get_object(**FILE, PartNumber=number)
        assert (await asyncio.to_thread(got["Body"].read), got["PartsCount"]) == (piece, 3)
    assert await code(s3.get_object(**FILE, PartNumber=4)) == "InvalidPart"
    copy = {**FILE, "UploadId": (await uploaded(s3))["UploadId"], "PartNumber": 1, "CopySource": "b/k"}
    for text, wanted in {"0-2": "InvalidArgument", "bytes=2-": "InvalidArgument", "bytes=0-9": "InvalidRange"}.items():
        assert await code(s3.upload_part_copy(**copy, CopySourceRange=text)) == wanted


async def test_metadata_that_leaves_no_room_for_checksums_is_still_stored(s3) -> None:
    meta: Any = {"a": "x" * 1950}
    await s3.complete_multipart_upload(**await uploaded(s3, ChecksumAlgorithm="SHA256", Metadata=meta))
    assert (await s3.head_object(**FILE))["Metadata"]["a"] == meta["a"]
    assert await code(s3.put_object(**FILE, Metadata=meta, ChecksumAlgorithm="SHA512")) == "accepted"
    assert (
        await code(s3.put_object(**FILE, Metadata={"a": "x" * 2100}, ChecksumAlgorithm="CRC32")) == "MetadataTooLarge"
    )


async def test_a_copy_takes_new_metadata_that_leaves_no_room_for_checksums(s3) -> None:
    await s3.put_object(**FILE, Body=b"old", ChecksumAlgorithm="SHA512")
    await s3.copy_object(**FILE, CopySource="b/k", MetadataDirective="REPLACE", Metadata={"a": "x" * 1950})
    assert (await s3.head_object(**FILE))["Metadata"]["a"] == "x" * 1950


async def test_conditions_of_deleting_and_copying(s3) -> None:
    await s3.put_object(**FILE, Body=b"old")
    time = (await s3.head_object(**FILE))["LastModified"]
    copy = s3.copy_object(Bucket="b", Key="c", CopySource="b/k", CopySourceIfModifiedSince=time)
    assert await code(copy) == "PreconditionFailed"
    for wrong in ({"IfMatchSize": 4}, {"IfMatchLastModifiedTime": "2020-01-01"}):
        assert await code(s3.delete_object(**FILE, **wrong)) == "PreconditionFailed"
    many = await s3.delete_objects(Bucket="b", Delete={"Objects": [{"Key": "k", "Size": 4}]})
    assert many["Errors"][0]["Code"] == "PreconditionFailed"
    await s3.delete_object(**FILE, IfMatchSize=3, IfMatchLastModifiedTime=time)
    assert await code(s3.get_object(**FILE)) == "NoSuchKey"
    for call in (s3.get_object, s3.delete_object):
        assert await code(call(Bucket="none", Key="k")) == "NoSuchBucket"

"""CORS lets pages read answers, and lets nobody in."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Any

import pytest
import urllib3
from botocore.exceptions import ClientError

RULE = {
    "ID": "app", "AllowedOrigins": ["https://*.home.test"], "AllowedMethods": ["GET", "PUT"],
    "AllowedHeaders": ["Content-*"], "ExposeHeaders": ["ETag"], "MaxAgeSeconds": 60,
}  # fmt: skip
ORIGIN = "https://app.home.test"
PREFLIGHT = {"origin": ORIGIN, "access-control-request-method": "PUT", "access-control-request-headers": "content-type"}


@pytest.fixture
async def s3(connect: Any) -> Any:
    client = connect()
    await client.create_bucket(Bucket="b")
    await client.put_bucket_cors(Bucket="b", CORSConfiguration={"CORSRules": [RULE]})
    return client


@pytest.fixture
def browser(gateway: Any) -> Any:
    """`await browser(method, url)`, without a key."""
    with urllib3.HTTPConnectionPool("127.0.0.1", gateway.ports.port, retries=False) as pool:
        yield partial(asyncio.to_thread, pool.urlopen)


async def test_a_page_uploads_by_a_signed_link_and_by_nothing_else(s3, browser) -> None:
    link = await s3.generate_presigned_url("put_object", {"Bucket": "b", "Key": "k"})
    link = urllib3.util.parse_url(link).request_uri
    allowed = await browser("OPTIONS", link, headers=PREFLIGHT)
    told = [allowed.headers[f"access-control-{name}"] for name in ("allow-origin", "allow-headers", "max-age")]
    assert (allowed.status, told) == (200, [ORIGIN, "content-type", "60"])
    done = await browser("PUT", link, body=b"x", headers={"origin": ORIGIN})
    assert (done.status, done.headers["access-control-expose-headers"]) == (200, "ETag")
    unsigned = await browser("GET", "/b/k", headers={"origin": ORIGIN})
    assert (unsigned.status, unsigned.headers["access-control-allow-origin"]) == (403, ORIGIN)
    assert (await browser("OPTIONS", link)).status == 400


@pytest.mark.parametrize(
    "other",
    [
        {"origin": f"{ORIGIN}.example"},
        {"access-control-request-method": "DELETE"},
        {"access-control-request-headers": "content-type, x-other"},
    ],
)
async def test_a_bucket_whose_rules_do_not_match_looks_like_none(s3, browser, other: dict[str, str]) -> None:
    await s3.create_bucket(Bucket="p")
    seen = set()
    for bucket in "bpn":
        found = await browser("OPTIONS", f"/{bucket}/k", headers=PREFLIGHT | other)
        assert not any(name.startswith("access-control") for name in found.headers)
        seen.add((found.status, *found.headers, found.data.partition(b"<Resource>")[0]))
    assert [each[0] for each in seen] == [403]


async def test_rules_are_read_back_checked_and_deleted(s3, browser) -> None:
    for wrong, code in (
        ({"AllowedMethods": ["PATCH"]}, "InvalidRequest"),
        ({"AllowedOrigins": ["*.*"]}, "InvalidRequest"),
        ({"AllowedOrigins": []}, "MalformedXML"),
        ({"AllowedOrigins": ["x" * 2000]}, "MetadataTooLarge"),
    ):
        with pytest.raises(ClientError, match=code):
            await s3.put_bucket_cors(Bucket="b", CORSConfiguration={"CORSRules": [RULE | wrong]})
    assert (await s3.get_bucket_cors(Bucket="b"))["CORSRules"] == [RULE]
    await s3.delete_bucket_cors(Bucket="b")
    assert (await browser("OPTIONS", "/b/k", headers=PREFLIGHT)).status == 403


async def test_only_a_key_that_writes_the_whole_bucket_sets_rules(s3, connect) -> None:
    await s3.create_bucket(Bucket="backups")
    for key in (1, 2):
        with pytest.raises(ClientError, match="AccessDenied"):
            await connect(key).put_bucket_cors(Bucket="backups", CORSConfiguration={"CORSRules": [RULE]})

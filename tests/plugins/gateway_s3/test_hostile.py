"""Requests that no program sends on purpose: broken off, too long, forged. What was there stays."""

from __future__ import annotations

import asyncio
import contextlib
from datetime import UTC, datetime
from typing import Any

import pytest
from waits import LIMIT_SECONDS

from ralnode_gateway_s3.signature import UNSIGNED, Claim, Signed, Signer, canonical_request

LARGE = 40 * 1024 * 1024


def head(method: str, target: str, **headers: str) -> bytes:
    """Signed with the key `all`; names of headers with `_` for `-`."""
    date = datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ")
    given = {"host": "nas", "x-amz-date": date, "x-amz-content-sha256": UNSIGNED}
    given |= {name.replace("_", "-"): value for name, value in headers.items()}
    path, _, query = target.partition("?")
    names = tuple(sorted(given))
    claim = Claim("all", f"{date[:8]}/any/s3/aws4_request", names, "", date)
    asked = Signed(method, path.encode(), tuple((part, "") for part in query.split("&") if part), given)
    signature = Signer("s1", claim).sign(canonical_request(asked, claim))
    given["authorization"] = (
        f"AWS4-HMAC-SHA256 Credential=all/{claim.scope}, SignedHeaders={';'.join(names)}, Signature={signature}"
    )
    return "\r\n".join([f"{method} {target} HTTP/1.1", *(f"{k}: {v}" for k, v in given.items()), "", ""]).encode()


@pytest.fixture
async def wire(gateway, node) -> Any:
    """Sends bytes on one connection; answers with the next status, and its error code."""
    await node.tree.put("b/k", [await node.tree.stage(_pieces(b"old"))])
    reader, writer = await asyncio.open_connection("127.0.0.1", gateway.ports.port)

    async def send(*pieces: bytes) -> tuple[int, str]:
        with contextlib.suppress(ConnectionError):
            for piece in pieces:
                writer.write(piece)
                await writer.drain()
        async with asyncio.timeout(LIMIT_SECONDS):
            top = await reader.readuntil(b"\r\n\r\n")
            if top.startswith(b"HTTP/1.1 100"):
                top = await reader.readuntil(b"\r\n\r\n")
            length = int(dict(line.split(b": ", 1) for line in top.split(b"\r\n")[1:-2]).get(b"content-length", b"0"))
            found = (await reader.readexactly(length)).decode()
        return int(top.split()[1]), found.partition("<Code>")[2].partition("</Code>")[0]

    yield send
    writer.close()
    assert b"".join([piece async for piece in await node.tree.open(await node.tree.stat("b/k"))]) == b"old"


async def _pieces(*pieces: bytes):
    for piece in pieces:
        yield piece


async def test_the_connection_goes_on_after_a_refusal(wire) -> None:
    assert await wire(head("PUT", "/none/k", content_length="5"), b"hello") == (404, "NoSuchBucket")
    assert await wire(head("PUT", "/b/k?acl", content_length="5"), b"hello") == (501, "NotImplemented")
    assert await wire(b"PUT /b/k HTTP/1.1\r\nhost: nas\r\ncontent-length: 5\r\n\r\nhello") == (403, "AccessDenied")
    assert await wire(head("GET", "/b/none")) == (404, "NoSuchKey")


async def test_who_waits_for_us_is_refused_without_its_content(wire) -> None:
    request = head("PUT", "/b/k", content_length=str(LARGE), expect="100-continue", if_none_match="*")
    assert await wire(request) == (412, "PreconditionFailed")


@pytest.mark.slow
async def test_who_has_tired_of_waiting_for_us_can_send_its_content_and_is_refused(gateway, wire) -> None:
    """boto3 waits for a second. Over TLS it reads no answer once its sending has failed."""
    reader, writer = await asyncio.open_connection("127.0.0.1", gateway.ports.port)
    with contextlib.closing(writer):
        writer.write(head("PUT", "/b/k", content_length=str(LARGE), expect="100-continue", if_none_match="*"))
        assert (await reader.readuntil(b"</Error>")).startswith(b"HTTP/1.1 412")
        writer.write(bytes(LARGE))
        await writer.drain()
        assert await reader.read() == b""


async def test_an_upload_that_breaks_off_changes_nothing(gateway, node, wire) -> None:
    count = len(await node.tree.versions("b/k"))
    for request in (head("PUT", "/b/k", content_length="5"), head("PUT", "/b/k", transfer_encoding="chunked")):
        _, writer = await asyncio.open_connection("127.0.0.1", gateway.ports.port)
        writer.write(request + b"4\r\n")
        await writer.drain()
        writer.close()
    assert await wire(head("GET", "/b/none")) == (404, "NoSuchKey")
    assert len(await node.tree.versions("b/k")) == count


@pytest.mark.parametrize(
    ("length", "code"), [("4", "IncompleteBody"), ("6", "IncompleteBody"), ("x", "InvalidArgument")]
)
async def test_pieces_must_be_as_long_as_was_said(wire, length: str, code: str) -> None:
    kind = {"x_amz_content_sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER", "x_amz_decoded_content_length": length}
    assert await wire(head("PUT", "/b/k", content_length="15", **kind), b"5\r\nhello\r\n0\r\n\r\n") == (400, code)


async def test_content_that_is_not_what_was_signed_is_refused(wire) -> None:
    request = head("PUT", "/b/k", content_length="5", x_amz_content_sha256="0" * 64)
    assert await wire(request, b"hello") == (400, "XAmzContentSHA256Mismatch")


@pytest.mark.parametrize(
    "xml",
    ["", "<Delete>", "<Other/>", "<Delete/>", "<Delete>" + "<Object><Key>k</Key></Object>" * 1001 + "</Delete>",
     '<!DOCTYPE d [<!ENTITY a "aaaa">]><Delete><Object><Key>&a;</Key></Object></Delete>'],
    ids=["nothing", "half", "other", "empty", "too many", "entities"],
)  # fmt: skip
async def test_bad_xml_deletes_nothing(wire, xml: str) -> None:
    request = head("POST", "/b?delete", content_length=str(len(xml)))
    assert await wire(request, xml.encode()) == (400, "MalformedXML")


async def test_a_part_without_its_upload_does_not_replace_the_file(wire) -> None:
    assert await wire(head("PUT", "/b/k?partNumber", content_length="4"), b"PART") == (400, "InvalidArgument")


async def test_a_key_that_is_removed_during_an_upload_writes_nothing(gateway, node, wire) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", gateway.ports.port)
    writer.write(head("PUT", "/b/k", content_length="3", expect="100-continue"))
    async with asyncio.timeout(LIMIT_SECONDS):
        assert b" 100 " in await reader.readuntil(b"\r\n\r\n")  # it has signed in
        node.keys = {}
        writer.write(b"new")
        assert b" 403 " in await reader.readuntil(b"\r\n\r\n")
    writer.close()

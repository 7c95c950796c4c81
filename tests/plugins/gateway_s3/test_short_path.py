"""The short path over the tree and the store of a real node."""

from __future__ import annotations

import asyncio
import re
import threading
from dataclasses import replace
from datetime import UTC, datetime

import pytest
from pools.home_nodes import Home
from waits import LIMIT_SECONDS, NEVER_SECONDS, until

from ralnode.blocks.reader import RecentFiles
from ralnode.core import shuttle
from ralnode_gateway_s3.signature import UNSIGNED, Claim, Signed, Signer, canonical_request

pytestmark = pytest.mark.slow

CONTENT = b"the content of a small file"
REQUESTS = {
    "boto3": ("/b/k", {"x-amz-checksum-mode": "ENABLED", "amz-sdk-request": "attempt=1", "accept-encoding": "identity"}),
    "rclone": ("/b/k?x-id=GetObject", {"user-agent": "rclone/v1.70", "amz-sdk-invocation-id": "1", "content-length": "0"}),
    "restic": ("/b/k", {"user-agent": "MinIO (linux; amd64) minio-go/v7", "range": "bytes=4-10"}),
    "mc": ("/b/k", {"if-match": "*"}),
    "a cache": ("/b/k", {"if-none-match": "*"}),
    "an umlaut": ("/b/%C3%B6", {}),
    "an empty file": ("/b/empty", {}),
    "the last": ("/b/k", {"connection": "close"}),
}  # fmt: skip


def get(target: str, headers: dict[str, str]) -> bytes:
    date = datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ")
    given = {"host": "nas", "x-amz-date": date, "x-amz-content-sha256": UNSIGNED, **headers}
    path, _, query = target.partition("?")
    claim = Claim("all", f"{date[:8]}/any/s3/aws4_request", tuple(sorted(given)), "", date)
    signed = Signed("GET", path.encode(), (tuple(query.split("=")),) if query else (), given)
    signature = Signer("s1", claim).sign(canonical_request(signed, claim))
    given["authorization"] = (
        f"AWS4-HMAC-SHA256 Credential=all/{claim.scope}, SignedHeaders={';'.join(sorted(given))}, Signature={signature}"
    )
    return "\r\n".join([f"GET {target} HTTP/1.1", *(f"{k}: {v}" for k, v in given.items()), "", ""]).encode()


async def exchange(gateway, *requests: bytes) -> bytes:
    """Send requests in one piece, and return all responses without their dates. The last must close the connection."""
    reader, writer = await asyncio.open_connection("127.0.0.1", gateway.ports.port)
    writer.write(b"".join(requests))
    async with asyncio.timeout(LIMIT_SECONDS):
        received = await reader.read()
    writer.close()
    return re.sub(rb"\r\ndate: [^\r]*", b"", received)


async def put(tree, path: str, content: bytes) -> None:
    async def pieces():
        yield content

    await tree.put(path, [await tree.stage(pieces())])


@pytest.fixture
async def attic(node, tmp_path, monkeypatch):
    """A node with the file `b/k`, and without its cache of recent files."""
    monkeypatch.setattr(shuttle, "OVERDUE_CHECK_SECONDS", NEVER_SECONDS)
    monkeypatch.setattr(RecentFiles, "put", lambda *_: None)
    async with Home(tmp_path / "home").node("attic", "60 MB") as made:
        node.tree = made.api.tree
        await put(node.tree, "b/k", CONTENT)
        yield made


LAST = REQUESTS["the last"]


async def test_both_paths_send_the_same_bytes_in_the_order_of_the_requests(attic, gateway) -> None:
    for path, content in (("b/\xf6", b"umlaut"), ("b/empty", b""), ("b/large", bytes(200_000))):
        await put(attic.tree, path, content)
    declined = [get("/b/large", {}), get("/b/o%CC%88", {}), get("/b/k", {"origin": "http://nas"})]
    first, *others = [get(*each) for each in REQUESTS.values()]
    short = await exchange(gateway, first, *declined, *others)
    assert gateway.app.short_answer_count == len(REQUESTS)
    assert short.count(b"HTTP/1.1 ") == len(REQUESTS) + len(declined) and short.endswith(CONTENT)
    gateway.app._small_files = None
    assert await exchange(gateway, first, *declined, *others) == short
    assert gateway.app.short_answer_count == len(REQUESTS)


@pytest.mark.parametrize(
    "header", ["x-amz-content-sha256", "x-amz-trailer", "x-amz-checksum-algorithm", "x-amz-sdk-checksum-algorithm"]
)
async def test_an_invalid_header_about_the_body_is_refused_although_a_get_has_none(attic, gateway, header) -> None:
    answer = await exchange(gateway, get("/b/k", {header: "nonsense", "connection": "close"}))
    assert answer.startswith((b"HTTP/1.1 400", b"HTTP/1.1 501"))


async def test_a_key_for_another_folder_gets_no_file(attic, gateway, node, monkeypatch) -> None:
    narrowed = {"all": replace(node.program_keys()["all"], folder="other")}
    monkeypatch.setattr(node, "program_keys", lambda: narrowed)
    assert (await exchange(gateway, get(*LAST))).startswith(b"HTTP/1.1 403")


async def test_a_file_is_found_with_one_statement(attic, gateway) -> None:
    statements = []
    attic.namespace_db._blocking_txn.table.db.set_trace_callback(statements.append)
    assert (await exchange(gateway, get(*LAST))).endswith(CONTENT)
    statements.clear()  # the first read also looks up the row's writer
    assert (await exchange(gateway, get(*LAST))).endswith(CONTENT)
    assert gateway.app.short_answer_count == 2
    assert len(statements) == 1


async def test_a_change_a_repair_and_a_bad_block_are_noticed(attic, gateway) -> None:
    assert (await exchange(gateway, get(*LAST))).endswith(CONTENT)
    await put(attic.tree, "b/k", b"the second version")
    await attic.namespace_db.repair(attic.engine.content_set, lambda *_: None)
    assert (await exchange(gateway, get(*LAST))).endswith(b"the second version")
    assert gateway.app.short_answer_count == 2
    (segment,) = attic.data.path.rglob("*.car")
    segment.write_bytes(segment.read_bytes().replace(b"the second", b"the rotten"))
    assert (await exchange(gateway, get(*LAST))).startswith(b"HTTP/1.1 503")
    assert gateway.app.short_answer_count == 2


async def test_a_stuck_read_leaves_its_request_and_later_ones_to_the_ordinary_path(attic, gateway, monkeypatch) -> None:
    disk, goes_on = attic.store._disk, threading.Event()
    read = disk.read

    def stuck_read(*arguments):
        if threading.current_thread().name == "small files":
            goes_on.wait(LIMIT_SECONDS)
        return read(*arguments)

    monkeypatch.setattr(disk, "read", stuck_read)
    monkeypatch.setattr(shuttle, "OVERDUE_CHECK_SECONDS", 0.01)
    try:
        assert (await exchange(gateway, get("/b/k", {}), get(*LAST))).count(CONTENT) == 2
        assert gateway.app.short_answer_count == 0
    finally:
        goes_on.set()
    monkeypatch.setattr(shuttle, "OVERDUE_CHECK_SECONDS", NEVER_SECONDS)
    await until(lambda: not attic.tree.small_files._shuttle._is_overdue, pause_seconds=0.005)
    assert (await exchange(gateway, get(*LAST))).endswith(CONTENT)
    assert gateway.app.short_answer_count == 1

"""Files through WebDAV: what players, phones, editors and sync programs do with them."""

import asyncio
import hashlib
import http.client
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator
from random import Random
from xml.etree import ElementTree

import pytest
from stand_ins.webdav_drive import Drive, sign_in
from waits import LIMIT_SECONDS

from ralnode.api import NotFoundError, UnavailableError

DATA = Random(1).randbytes(300_000)
MD5 = hashlib.md5(DATA).hexdigest()


async def has(drive: Drive, path: str) -> bool:
    try:
        await drive.node.tree.stat(path)
    except NotFoundError:
        return False
    return True


async def test_a_file_comes_back_with_its_date_and_checksum(drive: Drive) -> None:
    written = await drive.ask("PUT", "/film%20%23%2525.mp4", DATA, x_oc_mtime="1500000000", oc_checksum=f"MD5:{MD5}")
    assert (written.status, written.headers["x-oc-mtime"], written.headers["etag"]) == (201, "accepted", f'"{MD5}"')
    read = await drive.ask("GET", "/film%20%23%2525.mp4")
    assert (read.status, read.body) == (200, DATA)
    assert read.headers["last-modified"] == "Fri, 14 Jul 2017 02:40:00 GMT"
    assert read.headers["content-type"] == "video/mp4"
    assert (await drive.node.tree.stat("film #%25.mp4")).size_bytes == len(DATA)
    assert (await drive.ask("PUT", "/film%20%23%2525.mp4", b"")).status == 204


@pytest.mark.parametrize(
    ("wanted", "start", "stop"),
    [("0-0", 0, 1), ("-1", 299_999, 300_000), ("299999-400000", 299_999, 300_000), ("200000-", 200_000, 300_000)],
)
async def test_players_read_parts(drive: Drive, wanted: str, start: int, stop: int) -> None:
    await drive.ask("PUT", "/a", DATA)
    for method, body in (("GET", DATA[start:stop]), ("HEAD", b"")):
        part = await drive.ask(method, "/a", range=f"bytes={wanted}")
        assert (part.status, part.body, part.headers["content-length"]) == (206, body, str(stop - start))
        assert part.headers["content-range"] == f"bytes {start}-{stop - 1}/300000"


async def test_less_than_finder_has_announced_replaces_nothing(drive: Drive) -> None:
    for body, status in ((DATA, 201), (DATA[:4096], 400)):
        assert (await drive.ask("PUT", "/a", iter([body]), x_expected_entity_length="300000")).status == status
    assert (await drive.ask("GET", "/a")).body == DATA


async def test_a_name_that_xml_cannot_have_hides_no_folder(drive: Drive) -> None:
    await drive.ask("PUT", "/a%EF%BF%BF", b"1")
    listing = ElementTree.fromstring((await drive.ask("PROPFIND", "/", depth="1")).body)
    assert [each.text for each in listing.iter("{DAV:}href")] == ["/", "/a%EF%BF%BF"]


async def test_xml_that_is_nested_thousands_of_times_is_refused(drive: Drive) -> None:
    owner = "<a>" * 3000 + "</a>" * 3000
    body = f'<lockinfo xmlns="DAV:"><lockscope/><locktype><write/></locktype><owner>{owner}</owner></lockinfo>'
    assert (await drive.ask("LOCK", "/a", body.encode())).status == 400


async def test_a_part_outside_of_the_file_is_refused(drive: Drive) -> None:
    await drive.ask("PUT", "/a", DATA)
    outside = await drive.ask("GET", "/a", range="bytes=300000-")
    assert (outside.status, outside.headers["content-range"]) == (416, "bytes */300000")


async def test_what_the_client_has_is_not_sent_again(drive: Drive) -> None:
    await drive.ask("PUT", "/a", DATA)
    assert (await drive.ask("GET", "/a", if_none_match=f'"{MD5}"')).status == 304
    assert (await drive.ask("GET", "/a", if_none_match='"other"')).body == DATA


async def test_what_has_changed_meanwhile_is_not_overwritten(drive: Drive) -> None:
    assert (await drive.ask("PUT", "/a", b"new", if_match="*")).status == 412
    await drive.ask("PUT", "/a", DATA)
    assert (await drive.ask("PUT", "/a", b"new", if_none_match="*")).status == 412
    assert (await drive.ask("PUT", "/a", b"new", if_match='"other"')).status == 412
    assert (await drive.ask("DELETE", "/a", if_match='"other"')).status == 412
    assert (await drive.ask("GET", "/a")).body == DATA
    assert (await drive.ask("PUT", "/a", b"new", if_match=f'"{MD5}"')).status == 204


async def test_conditions_hold_for_dates_and_for_new_names(drive: Drive) -> None:
    await drive.ask("PUT", "/a", b"old", x_oc_mtime="1500000000")
    before, same = "Mon, 01 Jan 2001 00:00:00 GMT", "Fri, 14 Jul 2017 02:40:00 GMT"
    for method in ("PUT", "DELETE", "MOVE"):
        assert (await drive.ask(method, "/a", destination="/b", if_unmodified_since=before)).status == 412
    for method in ("COPY", "MOVE"):
        assert (await drive.ask(method, "/a", destination="/b", if_match='"other"')).status == 412
    assert (await drive.ask("PUT", "/a", b"new", if_unmodified_since=same)).status == 204
    assert (
        await drive.ask("MOVE", "/a", destination="/b", if_match=f'"{hashlib.md5(b"new").hexdigest()}"')
    ).status == 201


async def put_slowly(drive: Drive, meanwhile: Callable[[], Awaitable[object]], header: str = "x: y") -> int:
    """The status for a PUT of /a. `meanwhile`: done when the node has begun to wait for the content."""
    reader, writer = await asyncio.open_connection("127.0.0.1", drive.port)
    sign = sign_in("ann")["authorization"]
    head = f"PUT /a HTTP/1.1\r\nhost: x\r\nauthorization: {sign}\r\ncontent-length: 4\r\nexpect: 100-continue\r\n{header}\r\n\r\n"
    writer.write(head.encode())
    async with asyncio.timeout(LIMIT_SECONDS):
        assert b" 100 " in await reader.readuntil(b"\r\n\r\n")
        await meanwhile()
        writer.write(b"mine")
        status = int((await reader.readuntil(b"\r\n\r\n")).split()[1])
    writer.close()
    return status


async def test_who_has_tired_of_waiting_for_us_can_send_its_content_and_is_refused(drive: Drive) -> None:
    content = bytes(20_000_000)
    reader, writer = await asyncio.open_connection("127.0.0.1", drive.port)
    writer.write(b"PUT /a HTTP/1.1\r\nhost: x\r\ncontent-length: %d\r\nexpect: 100-continue\r\n\r\n" % len(content))
    assert (await reader.readuntil(b"wrong.\n")).startswith(b"HTTP/1.1 401")
    writer.write(content)
    await writer.drain()
    assert await reader.read() == b""
    writer.close()


async def test_what_others_write_during_an_upload_is_not_overwritten(drive: Drive) -> None:
    await drive.ask("PUT", "/a", b"old")
    old = hashlib.md5(b"old").hexdigest()
    for header in (f'if: (["{old}"])', f'if-match: "{old}"', f'if-none-match: "{MD5}"'):
        await drive.ask("PUT", "/a", b"old")
        assert await put_slowly(drive, lambda: drive.ask("PUT", "/a", DATA, user="eve"), header) == 412
    assert (await drive.ask("GET", "/a")).body == DATA
    wish = '<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'
    assert await put_slowly(drive, lambda: drive.ask("LOCK", "/a", wish, user="eve")) == 423
    assert (await drive.ask("GET", "/a")).body == DATA


async def test_a_key_that_is_removed_during_an_upload_writes_nothing(drive: Drive) -> None:
    async def remove() -> None:
        del drive.node.keys["ann"]

    assert await put_slowly(drive, remove) == 403
    assert not await has(drive, "a")


@pytest.mark.parametrize("length", ["content-length: 300000", "transfer-encoding: chunked"])
async def test_an_upload_that_breaks_off_leaves_the_old_file_whole(drive: Drive, length: str) -> None:
    await drive.ask("PUT", "/a", DATA)
    _, writer = await asyncio.open_connection("127.0.0.1", drive.port)
    head = f"PUT /a HTTP/1.1\r\nhost: x\r\nauthorization: {sign_in('ann')['authorization']}\r\n{length}\r\n\r\n"
    writer.write(head.encode() + b"5\r\nhello\r\n")
    await writer.drain()
    writer.close()
    await writer.wait_closed()
    await drive.gateway.stop()  # when all requests have ended
    assert (await drive.node.tree.stat("a")).facts.etag == MD5
    assert len(await drive.node.tree.versions("a")) == 1


@pytest.mark.parametrize("checksum", [f"MD5:{'0' * 32}", f"SHA1:{'0' * 40}"])
async def test_a_file_that_came_damaged_is_refused(drive: Drive, checksum: str) -> None:
    assert (await drive.ask("PUT", "/a", DATA, oc_checksum=checksum)).status == 400
    assert not await has(drive, "a")
    assert (await drive.ask("PUT", "/a", DATA, oc_checksum=f"SHA1:{hashlib.sha1(DATA).hexdigest()}")).status == 201


async def test_a_full_pool_says_so_and_keeps_what_it_has(drive: Drive) -> None:
    await drive.ask("PUT", "/a", DATA)
    drive.node.tree._capacity_bytes = 400_000
    assert (await drive.ask("PUT", "/a", DATA)).status == 507  # said before the body is read

    def unannounced() -> Iterator[bytes]:
        yield from (DATA[:1000] for _ in range(300))

    assert (await drive.ask("PUT", "/a", unannounced())).status == 507
    assert (await drive.ask("GET", "/a")).body == DATA


async def test_the_next_request_is_understood_after_a_refusal(drive: Drive) -> None:
    assert (await drive.ask("PUT", "/missing/a", DATA)).status == 409
    assert (await drive.ask("PUT", "/a", DATA, user="tv")).status == 403
    assert (await drive.ask("GET", "/")).status == 200


@pytest.mark.parametrize(
    "path",
    ["/%00", "/a//b", "/a/../b", "/a/./b", f"/{'x' * 256}", "/" + "%ff" * 100, "/a/" + "y" * 200 + "/" + "z" * 255 * 4],
)
async def test_bad_names_are_refused(drive: Drive, path: str) -> None:
    await drive.ask("MKCOL", "/a")
    assert (await drive.ask("PUT", path, b"x")).status in (400, 409)
    assert (await drive.ask("MKCOL", path)).status in (400, 409)
    assert (await drive.ask("GET", path)).status in (400, 404)
    assert [item.path for item in await drive.node.tree.list("")] == ["a"]
    assert not await drive.node.tree.list("a")


async def test_names_that_macos_has_taken_apart_are_found(drive: Drive) -> None:
    await drive.ask("MKCOL", "/caf%C3%A9")
    assert (await drive.ask("PUT", "/cafe%CC%81/e%CC%81.txt", b"x")).status == 201
    assert (await drive.ask("PROPFIND", "/cafe%CC%81", depth="1")).hrefs == ["/caf%C3%A9/", "/caf%C3%A9/e%CC%81.txt"]
    await drive.node.tree.make_folder("e\u0301")
    assert (await drive.ask("PROPFIND", "/e%CC%81", depth="0")).hrefs == ["/e%CC%81/"]


async def test_case_and_similar_names_are_different_files(drive: Drive) -> None:
    for name in ("a", "A", "a.", "a "):
        assert (await drive.ask("PUT", f"/{name.replace(' ', '%20')}", name.encode())).status == 201
    assert (await drive.ask("GET", "/A")).body == b"A"


async def test_a_page_of_the_pool_cannot_use_the_browsers_password(drive: Drive) -> None:
    await drive.ask("PUT", "/a.html", b"<script>")
    answer = await drive.ask("GET", "/a.html")
    assert (answer.headers["content-security-policy"], answer.headers["x-content-type-options"]) == (
        "sandbox",
        "nosniff",
    )


async def test_folders_are_moved_with_what_is_in_them(drive: Drive) -> None:
    for path in ("/a", "/a/b", "/c"):
        await drive.ask("MKCOL", path)
    await drive.ask("PUT", "/a/b/file", b"x", x_oc_mtime="1500000000")
    await drive.ask("PUT", "/c/old", b"x")
    assert (await drive.ask("MOVE", "/a", destination="/c", overwrite="F")).status == 412
    assert (await drive.ask("MOVE", "/a", destination="/a/b/c")).status == 403
    assert (await drive.ask("MOVE", "/a/b", destination="/a")).status == 403
    assert (await drive.ask("MOVE", "/a", destination="http://proxy/c", x_forwarded_host="proxy")).status == 204
    assert [item.path for item in await drive.node.tree.list("c")] == ["c/b"]
    assert (await drive.node.tree.stat("c/b/file")).facts.mtime_ms == 1_500_000_000_000
    assert not await has(drive, "a")


async def test_a_download_whose_machine_has_gone_is_cut_off(drive: Drive, monkeypatch: pytest.MonkeyPatch) -> None:
    await drive.ask("PUT", "/a", DATA)

    async def failing(*_: object) -> AsyncGenerator[bytes]:
        yield DATA[:1000]
        raise UnavailableError("no machine that is online has the rest")

    async def opened(*arguments: object) -> AsyncGenerator[bytes]:
        return failing(*arguments)

    monkeypatch.setattr(drive.node.tree, "open", opened)
    with pytest.raises(http.client.IncompleteRead):
        await drive.ask("GET", "/a")


async def test_a_mistake_of_ours_is_logged_and_answered(
    drive: Drive, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(drive.node.tree, "stat", None)
    assert (await drive.ask("GET", "/a")).status == 500
    assert "not callable" in caplog.text


async def test_a_name_that_was_not_encoded_does_not_mean_its_folder(drive: Drive) -> None:
    await drive.ask("MKCOL", "/a")
    assert (await drive.ask("DELETE", "/a/#1")).status == 404
    assert await has(drive, "a")


async def test_odd_paths_never_mean_another_file(drive: Drive) -> None:
    for path in ("/photos", "/photos/2025", "/2025", "/what"):
        await drive.ask("MKCOL", path)
    await drive.ask("PUT", "/a", b"x")
    assert (await drive.ask("DELETE", "//photos/2025")).status == 204
    assert (await drive.ask("DELETE", "/what?.jpg")).status == 400
    assert (await drive.ask("MOVE", "/a", destination="http://nas/photos/#1.jpg")).status == 400
    assert [item.path for item in await drive.node.tree.list("")] == ["2025", "a", "photos", "what"]
    assert not await has(drive, "photos/2025")


async def test_a_move_that_fails_leaves_what_it_would_have_replaced(drive: Drive) -> None:
    for path in ("/new", "/old"):
        await drive.ask("MKCOL", path)
    await drive.ask("PUT", "/old/a", b"x")
    answer = await drive.ask("MOVE", "/new", destination="/old", **{"if": "(<urn:uuid:no-such-lock>)"})
    assert answer.status == 412
    assert await has(drive, "old/a")


async def test_the_whole_pool_is_not_deleted_or_moved(drive: Drive) -> None:
    await drive.ask("PUT", "/a", b"x")
    assert (await drive.ask("DELETE", "/")).status == 403
    assert (await drive.ask("MOVE", "/", destination="/b")).status == 403
    assert (await drive.ask("COPY", "/a", destination="/")).status == 403
    assert await has(drive, "a")

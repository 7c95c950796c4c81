"""What a request asks for in its headers is done, or the request is refused."""

import base64
import hashlib
import zlib

import pytest
from stand_ins.webdav_drive import Drive

from ralnode_gateway_webdav.lock_tokens import Terms
from ralnode_gateway_webdav.locks import Locks

ETAG = f'"{hashlib.md5(b"old").hexdigest()}"'
BODIES = {
    "LOCK": '<lockinfo xmlns="DAV:"><lockscope><shared/></lockscope><locktype><write/></locktype></lockinfo>',
    "PROPPATCH": '<propertyupdate xmlns="DAV:"><set><prop><x xmlns="y">1</x></prop></set></propertyupdate>',
    "PUT": "new",
}


def checksums_of(data: bytes) -> list[dict[str, str]]:
    def encoded(kind: str) -> str:
        return base64.b64encode(hashlib.new(kind, data).digest()).decode()

    return [
        {"content-md5": encoded("md5")},
        {"oc-checksum": f"SHA256:{hashlib.sha256(data).hexdigest()}"},
        {"oc-checksum": f"MD5:{hashlib.md5(b'new').hexdigest()} Adler32:{zlib.adler32(data):x}"},
        {"content-digest": f"sha-256=:{encoded('sha256')}:"},
        {"repr-digest": f"sha-256=:{encoded('sha256')}:, sha-512=:{encoded('sha512')}:"},
        {"digest": f"SHA={encoded('sha1')}"},
    ]


async def test_a_file_gets_its_name_only_if_every_checksum_is_right(drive: Drive) -> None:
    await drive.ask("PUT", "/a", b"old")
    unusable = [{"content-md5": "?"}, {"oc-checksum": "MD5:xyz"}, {"content-digest": "unixsum=:AAA=:"}]
    for headers in checksums_of(b"other") + unusable:
        assert (await drive.ask("PUT", "/a", b"new", **headers)).status == 400, headers
    assert (await drive.ask("PROPPATCH", "/a", BODIES["PROPPATCH"], **checksums_of(b"")[0])).status == 400
    assert (await drive.ask("GET", "/a")).body == b"old"
    for headers in checksums_of(b"new"):
        assert (await drive.ask("PUT", "/a", b"new", **headers)).status == 204, headers


@pytest.mark.parametrize("method", ["GET", "PROPFIND", "PUT", "PROPPATCH", "LOCK", "COPY", "MOVE", "DELETE"])
async def test_conditions_hold_for_every_method(drive: Drive, method: str) -> None:
    async def status(headers: dict[str, str]) -> int:
        return (await drive.ask(method, "/a", BODIES.get(method), destination="/b", depth="0", **headers)).status

    await drive.ask("PUT", "/a", b"old")
    assert await status({"if-match": '"other"'}) == 412
    assert await status({"if-match": f"W/{ETAG}"}) == 412
    assert await status({"if-unmodified-since": "Thu, 01 Jan 1970 00:00:01 GMT"}) == 412
    assert await status({"if": '(["other"])'}) == 412
    assert await status({"if-none-match": f"W/{ETAG}"}) == (304 if method == "GET" else 412)
    assert await status({"if-match": f'W/"other", {ETAG}', "if": f"([{ETAG}])"}) < 300


async def test_nothing_is_made_where_something_was_expected(drive: Drive) -> None:
    for method in ("MKCOL", "LOCK"):
        assert (await drive.ask(method, "/a", BODIES.get(method), if_match="*")).status == 412
    assert (await drive.ask("MKCOL", "/a", if_none_match="*")).status == 201


async def test_a_condition_tells_nothing_of_files_outside_the_keys_folder(drive: Drive) -> None:
    await drive.ask("PUT", "/a", b"old")
    assert (await drive.ask("PUT", "/photos/camera/1", b"x", user="camera", **{"if": f"</a> ([{ETAG}])"})).status == 412


async def test_a_folder_is_not_taken_whole_when_less_was_asked_for(drive: Drive) -> None:
    await drive.ask("MKCOL", "/a")
    for method, depth in (("DELETE", "0"), ("MOVE", "0"), ("COPY", "1"), ("LOCK", "1")):
        assert (await drive.ask(method, "/a", BODIES.get(method), destination="/b", depth=depth)).status == 400
    assert (await drive.ask("MOVE", "/a", destination="/b", overwrite="no")).status == 400


@pytest.mark.parametrize(
    ("destination", "headers", "status"),
    [
        ("http://other/b", {}, 502),
        ("http://nas:8080/b", {}, 502),
        ("http://other/b", {"x-forwarded-host": "front", "x-forwarded-for": "192.0.2.1"}, 502),
        ("http://nas:port/b", {}, 400),
        ("http://ann@NAS:9071/b", {}, 201),
        ("https://front:8443/b", {"host": "front"}, 201),
        ("https://front/b", {"forwarded": 'for=192.0.2.1;host="front"'}, 201),
        ("https://front/b", {"x-forwarded-for": "192.0.2.1"}, 201),
    ],
)
async def test_a_destination_is_on_this_host_or_its_proxy(
    drive: Drive, destination: str, headers: dict[str, str], status: int
) -> None:
    await drive.ask("PUT", "/a", b"old")
    assert (await drive.ask("MOVE", "/a", destination=destination, **{"host": "nas:9071", **headers})).status == status
    assert (await drive.ask("GET", "/b" if status == 201 else "/a")).body == b"old"


def test_a_lock_reports_the_time_that_remains() -> None:
    now = 0.0
    locks = Locks(lambda: now)
    locks.add(Terms("a", "ann", is_deep=False, is_exclusive=True), 600, "")
    now = 100.5
    assert "Second-500<" in locks.covering("a")[0].described("/a")

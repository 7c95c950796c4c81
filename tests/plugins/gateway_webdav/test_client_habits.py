"""Real clients and proxies send requests that are unusual but valid."""

import pytest
from pools.home_nodes import Home
from pools.household import household
from stand_ins.webdav_drive import Drive

TYPE = "{DAV:}getcontenttype"
BYTES = "application/octet-stream"


async def test_a_folder_is_made_with_an_empty_chunked_body(drive):
    assert (await drive.ask("MKCOL", "/empty", iter([]))).status == 201
    assert (await drive.ask("MKCOL", "/full", iter([b"<x/>"]))).status == 415
    assert (await drive.ask("PROPFIND", "/", depth="1")).hrefs == ["/", "/empty/"]


async def test_a_granted_folder_and_those_above_it_exist_already(drive):
    for path in ("/photos/camera/", "/photos/", "/"):
        assert (await drive.ask("MKCOL", path, user="camera")).status == 405
    assert (await drive.ask("MKCOL", "/photos/other", user="camera")).status == 404
    assert not await drive.node.tree.list("")


async def test_a_header_may_name_a_file_in_raw_utf8(drive: Drive):
    raw = "/Köln à.txt".encode().decode("latin-1")
    etag = (await drive.ask("PUT", "/a", b"x")).headers["etag"]
    assert (await drive.ask("MOVE", "/a", destination=raw)).status == 201
    assert [each.name for each in await drive.node.tree.list("")] == ["Köln à.txt"]
    assert (await drive.ask("PUT", "/b", b"x", **{"if": f"<{raw}> ([{etag}])"})).status == 201


@pytest.mark.parametrize(
    ("name", "sent", "listed", "served"),
    [
        ("a.jpg", BYTES, "image/jpeg", "image/jpeg"),
        ("a.JPG", "Text/Plain; charset=utf-8", "image/jpeg", "image/jpeg"),
        ("a.jpg", "image/png", "image/png", "image/png"),
        ("a.txt", "text/plain; charset=latin1", "text/plain; charset=latin1", "text/plain; charset=latin1"),
        ("README", "text/plain", "text/plain", "text/plain"),
        ("a.unheard-of", "", None, BYTES),
        ("a.unheard-of", BYTES, None, BYTES),
        ("a.unheard-of", "text/plain", None, "text/plain"),
        ("a.txt.gz", "", None, BYTES),
    ],
)
async def test_a_vague_type_yields_to_the_name_and_an_unknown_one_is_not_listed(drive, name, sent, listed, served):
    await drive.ask("PUT", f"/{name}", b"x", **({"content_type": sent} if sent else {}))
    assert (await drive.ask("PROPFIND", f"/{name}", depth="0")).value(TYPE) == listed
    assert (await drive.ask("GET", f"/{name}")).headers["content-type"] == served


@pytest.mark.slow
async def test_a_key_sees_the_room_that_a_quota_leaves(tmp_path):
    asked = b'<propfind xmlns="DAV:"><prop><quota-available-bytes/></prop></propfind>'
    async with household(Home(tmp_path)) as house:
        await house.put("photos/phone/a")
        await house.tree.set_policy("photos", {"quota_bytes": 5_000_000})
        await house.tree.set_policy("photos/phone", {"quota_bytes": 9_000_000})
        use = (await house.tree.policy("photos")).quotas[0]
        for name, folder, url in (("phone", "photos/phone", "/"), ("all", "", "/photos/phone/")):
            key = await house.node.program_keys.add(name, "write", folder)
            answer = await house.webdav(key.name, key.secret, "PROPFIND", url, asked, Depth="0")
            assert f">{use.quota_bytes - use.used_bytes}<" in answer.text

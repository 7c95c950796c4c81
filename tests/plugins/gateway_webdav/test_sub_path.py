"""WebDAV's URLs when a reverse proxy shows the drive at a sub-path."""

from functools import partial

import pytest
from stand_ins.webdav_drive import Drive

LOCK = '<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'
PATCH = '<propertyupdate xmlns="DAV:"><set><prop><a xmlns="x:">1</a></prop></set></propertyupdate>'


@pytest.fixture
async def ask(drive: Drive):
    assert (await drive.ask("PUT", "/a", "text")).status == 201
    return partial(drive.ask, x_forwarded_prefix="/dav")


async def test_every_href_has_the_prefix(ask) -> None:
    assert (await ask("PROPFIND", "/", depth="1")).hrefs == ["/dav/", "/dav/a"]
    assert (await ask("PROPPATCH", "/a", PATCH)).hrefs == ["/dav/a"]
    for answer in (await ask("LOCK", "/a", LOCK), await ask("PROPFIND", "/a", depth="0")):
        assert b"<D:lockroot><D:href>/dav/a<" in answer.body


@pytest.mark.parametrize(
    ("destination", "status", "name"),
    [
        ("https://front/dav/b", 201, "b"), ("/dav/dav", 201, "dav"), ("/%64av/b", 201, "b"),
        ("/b", 502, "a"), ("https://front/davit", 502, "a"), ("/dav/", 403, "a"),
    ],
)  # fmt: skip
async def test_a_destination_must_be_under_the_prefix(drive: Drive, ask, destination, status, name) -> None:
    assert (await ask("MOVE", "/a", destination=destination)).status == status
    assert (await drive.ask("PROPFIND", "/", depth="1")).hrefs == ["/", f"/{name}"]


async def test_an_if_header_names_a_lock_by_its_url_with_the_prefix(ask) -> None:
    token = (await ask("LOCK", "/a", LOCK)).headers["lock-token"]
    assert (await ask("PUT", "/a", "new", If=f"<https://front/a> ({token})")).status == 412
    assert (await ask("PUT", "/a", "new", If=f"<https://front/dav/a> ({token})")).status == 204

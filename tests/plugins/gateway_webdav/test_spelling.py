"""Names are listed as written, found by any spelling, and never replaced by accident."""

import pytest
from stand_ins.webdav_drive import SECRET, Drive

from ralnode.api import ProgramKey

NFC, NFD = "/K%C3%B6ln", "/Ko%CC%88ln"
LOCK = '<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'


async def listed(drive: Drive, folder: str = "/") -> list[str]:
    return (await drive.ask("PROPFIND", folder, depth="1")).hrefs[1:]


@pytest.mark.parametrize("path", [NFC, NFD, "/K%F6ln", "/Icon%0D", "/50%2525"])
async def test_a_name_is_listed_as_written(drive: Drive, path: str) -> None:
    assert (await drive.ask("PUT", path, b"x")).status == 201
    assert await listed(drive) == [path]
    assert (await drive.ask("GET", path)).body == b"x"


@pytest.mark.parametrize(("one", "other"), [(NFC, NFD), (NFD, NFC)])
async def test_another_spelling_finds_a_file_and_does_not_replace_it(drive: Drive, one: str, other: str) -> None:
    await drive.ask("PUT", one, b"1")
    assert (await drive.ask("GET", other)).body == b"1"
    assert (await drive.ask("DELETE", other, user_agent="rclone/v1.60.1")).status == 404
    assert (await drive.ask("PUT", other, b"2")).status == 201
    assert [(await drive.ask("GET", path)).body for path in (one, other)] == [b"1", b"2"]


@pytest.mark.parametrize("headers", [{"if_match": "*"}, {"user_agent": "WebDAVFS/3.0.0"}])
async def test_a_client_that_means_the_file_replaces_it(drive: Drive, headers: dict[str, str]) -> None:
    await drive.ask("PUT", NFC, b"1")
    assert (await drive.ask("PUT", NFD, b"2", **headers)).status == 204
    assert await listed(drive) == [NFC]
    assert (await drive.ask("MOVE", NFC, destination=NFD, **headers)).status == 201
    assert await listed(drive) == [NFD]


async def test_a_lock_holds_for_every_spelling(drive: Drive) -> None:
    await drive.ask("PUT", NFC, b"1")
    token = (await drive.ask("LOCK", NFD, LOCK)).headers["lock-token"]
    for path in (NFC, NFD):
        assert [(await drive.ask(method, path, user="eve")).status for method in ("PUT", "DELETE")] == [423, 423]
    assert (await drive.ask("PUT", NFD, b"2", **{"if": f"<{NFD}> ({token})"})).status == 204


async def test_a_key_never_reaches_another_spelling_of_its_folder(drive: Drive) -> None:
    drive.node.keys["k"] = ProgramKey("k", SECRET, "write", "K\xf6ln")
    await drive.ask("MKCOL", NFD)
    await drive.ask("PUT", f"{NFD}/secret", b"1")
    assert [(await drive.ask("GET", f"{path}/secret", user="k")).status for path in (NFC, NFD)] == [404, 404]
    assert (await drive.ask("PUT", f"{NFD}/own", b"2", user="k")).status == 201
    assert (await listed(drive, NFC), await listed(drive, NFD)) == ([f"{NFC}/own"], [f"{NFD}/secret"])

"""Who may use the drive."""

import asyncio
import socket
from pathlib import Path

import pytest
from stand_ins.webdav_drive import Drive, sign_in
from waits import in_background, until

from ralnode.api import ConfigError
from ralnode_gateway_webdav.options import WebdavOptions


@pytest.mark.parametrize(
    "header",
    ["", "Basic", "Basic !", "Basic YW5u", "Bearer YW5uOmdlaGVpbQ==", sign_in("ann", "wrong")["authorization"]],
)
async def test_nobody_gets_in_without_the_password(drive: Drive, header: str) -> None:
    for method in ("GET", "PROPFIND", "PUT", "DELETE"):
        refused = await drive.ask(method, "/", authorization=header)
        assert (refused.status, refused.headers["www-authenticate"][:5]) == (401, "Basic")
    assert (await drive.ask("OPTIONS", "/", authorization=header)).headers["dav"] == "1, 2"


async def test_a_key_that_may_only_read_changes_nothing(drive: Drive) -> None:
    await drive.ask("PUT", "/a", b"x")
    assert (await drive.ask("GET", "/a", user="tv")).body == b"x"
    before = await drive.node.tree.list("")
    for method in ("PUT", "DELETE", "MKCOL", "PROPPATCH", "LOCK", "UNLOCK"):
        assert (await drive.ask(method, "/a", user="tv")).status == 403
    for method in ("COPY", "MOVE"):
        assert (await drive.ask(method, "/a", user="tv", destination="/b")).status == 403
    assert await drive.node.tree.list("") == before


async def test_a_key_for_one_folder_sees_nothing_else(drive: Drive) -> None:
    for path in ("/other", "/photos", "/photos/mine"):
        await drive.ask("MKCOL", path)
    await drive.ask("PUT", "/photos/a", b"secret")
    assert (await drive.ask("PROPFIND", "/photos/camera", user="camera", depth="1")).hrefs == ["/photos/camera/"]
    assert (await drive.ask("PUT", "/photos/camera/1", b"x", user="camera")).status == 201  # makes the folder
    assert (await drive.ask("PROPFIND", "/", user="camera", depth="1")).hrefs == ["/", "/photos/"]
    assert (await drive.ask("PROPFIND", "/photos", user="camera", depth="1")).hrefs == ["/photos/", "/photos/camera/"]
    for path in ("/photos/a", "/other", "/photos/mine"):
        assert (await drive.ask("GET", path, user="camera")).status == 404
        assert (await drive.ask("PUT", path, b"x", user="camera")).status == 404
        assert (await drive.ask("COPY", path, user="camera", destination="/photos/camera/2")).status == 404
        assert (await drive.ask("COPY", "/photos/camera/1", user="camera", destination=path)).status == 403
    for path in ("/photos", "/photos/camera"):
        assert (await drive.ask("DELETE", path, user="camera")).status == 403
        assert (await drive.ask("MOVE", path, user="camera", destination="/photos/camera/2")).status == 403
    assert (await drive.ask("COPY", "/photos", user="camera", destination="/photos/camera/2")).status == 403


@pytest.mark.slow
async def test_it_listens_while_there_is_a_key(drive: Drive) -> None:
    port, keys = drive.port, dict(drive.node.keys)
    drive.node.keys.clear()
    async with in_background(drive.gateway.wait()):
        await until(lambda: not drive.gateway.url)
        with pytest.raises(ConnectionRefusedError):
            await asyncio.to_thread(socket.create_connection, ("127.0.0.1", port))
        drive.node.keys.update(keys)
        await until(lambda: drive.gateway.url)


async def test_people_are_told_what_to_type(drive: Drive, tmp_path: Path) -> None:
    key = drive.node.keys["camera"]
    told = drive.gateway.sign_in("192.168.1.5", key)
    assert told.fields == {
        "Address": f"http://192.168.1.5:{drive.port}/photos/camera/", "User name": "camera", "Password": key.secret,
    }  # fmt: skip
    assert drive.gateway.sign_in("fd00::1", key).fields["Address"].startswith("http://[fd00::1]:")
    options = WebdavOptions(tls_certificate="nas.pem")
    safe = Drive(tmp_path, options).gateway.sign_in("192.168.1.5", key).fields
    assert safe["With TLS"] == "https://192.168.1.5:9471/photos/camera/"


def test_settings_that_cannot_work_are_refused(drive: Drive) -> None:
    for options in (WebdavOptions(port=70_000), WebdavOptions(connections_max=0)):
        with pytest.raises(ConfigError):
            type(drive)(drive.gateway._context.settings.data_dir, options)


async def test_the_way_to_the_folder_of_a_new_key_can_be_browsed(drive: Drive) -> None:
    """GNOME mounts the top, whatever address it is given."""
    for folder, inner in (("/", "/photos/"), ("/photos/", "/photos/camera/")):
        assert (await drive.ask("PROPFIND", folder, user="camera", depth="1")).hrefs == [folder, inner]

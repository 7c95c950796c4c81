"""Through every entrance that speaks HTTP, a client never keeps old content, and a paused download goes on."""

import asyncio
import http.client
import random
from contextlib import asynccontextmanager, closing
from types import SimpleNamespace
from urllib.parse import urlsplit

import boto3
import pytest
from botocore.config import Config
from page.client import Client
from page.nodes import page_of, put, share
from pools.home_nodes import Home, know_each_other
from stand_ins.webdav_drive import sign_in
from waits import LIMIT_SECONDS, free_port, until

from ralnode import __version__
from ralnode.api import Facts
from ralnode.api.httpconditions import http_date
from ralnode.api.serve import BoundedBodyProtocol, _PausableTakingWatch
from ralnode.blocks import read_ahead
from ralnode.control.commands.registry import run
from ralnode.serving import pauses

pytestmark = pytest.mark.slow

PATH = "box/a.svg"
OLD_MS = 1_600_000_000_000


@asynccontextmanager
async def serving(home, name="attic", **flags):
    """Run a node with WebDAV, S3 and the page. `target(entrance)` gives the port, URL and headers that fetch `PATH`."""
    settings = home.path / ".config/ralnode/ralnode.toml"
    settings.parent.mkdir(parents=True, exist_ok=True)
    settings.write_text("[gateway.webdav]\nport = 0\n[gateway.s3]\nport = 0\n")
    async with home.node(name, **{"use.gateway": "webdav,s3", **flags}) as node:
        key = await node.program_keys.add("ann", "write", "")
        services = {type(each.service).__name__: each.service for each in node.gateways}
        webdav, s3_gateway = services["WebdavGateway"], services["S3Gateway"]
        await until(lambda: webdav._server.listening().port and s3_gateway.ports.port)
        s3 = boto3.client(
            "s3", "ralnode", endpoint_url=s3_gateway.url, aws_access_key_id=key.name, aws_secret_access_key=key.secret,
            config=Config(signature_version="s3v4"),
        )  # fmt: skip
        page = await page_of(node)

        async def target(entrance):
            if entrance == "webdav":
                return urlsplit(webdav.url).port, f"/{PATH}", sign_in(key.name, key.secret)
            if entrance == "s3":
                url = urlsplit(s3.generate_presigned_url("get_object", {"Bucket": "box", "Key": "a.svg"}))
                return url.port, f"{url.path}?{url.query}", {}
            if entrance.startswith("link"):
                return page.port, f"{await share(node, 'box')}/a.svg?{entrance.partition(' ')[2]}", {}
            cookie = "; ".join(f"{name}={value}" for name, value in page.cookies.items())
            return page.port, f"/{entrance}/{PATH}", {"Cookie": cookie}

        async def ask(entrance, method="GET", body=None, **headers):
            port, url, own = await target(entrance)
            return await Client(port).ask(method, url, body, **own, **headers)

        with closing(s3):
            yield SimpleNamespace(node=node, target=target, ask=ask, s3=s3, page=page)


@pytest.fixture
async def attic(tmp_path):
    async with serving(Home(tmp_path)) as made:
        yield made


async def test_no_entrance_lets_a_client_keep_or_resume_content_that_has_changed_under_the_same_date(attic):
    for entrance in ("webdav", "s3", "content", "small", "link download", "link small"):
        await put(attic.node, PATH, b"old " + entrance.encode(), Facts(OLD_MS))
        old = await attic.ask(entrance)
        assert "no-cache" in old.headers["cache-control"], entrance
        if not entrance.startswith("link"):  # each request makes a new link, which has ETags of its own
            assert (await attic.ask(entrance, If_None_Match=old.headers["etag"])).status == 304
        new = b"new " + entrance.encode()
        await put(attic.node, PATH, new, Facts(OLD_MS))
        date, etag = old.headers.get("last-modified", http_date(OLD_MS // 1000)), old.headers["etag"]
        for headers in ({"If_None_Match": etag}, {"If_Modified_Since": date}, {"If_Range": date}, {"If_Range": etag}):
            ranged = {"Range": "bytes=2-"} if "If_Range" in headers else {}
            answer = await attic.ask(entrance, **headers, **ranged)
            assert (answer.status, answer.body) == (200, new), (entrance, headers)
        if "small" not in entrance:
            assert (await attic.ask(entrance, Range="bytes=2-", If_Match=etag)).status == 412, entrance
        if "last-modified" in old.headers:
            assert (await attic.ask(entrance, Range="bytes=2-", If_Unmodified_Since=date)).status == 412, entrance


@pytest.mark.parametrize("new_ms", [OLD_MS, OLD_MS - 5000], ids=["same", "earlier"])
async def test_a_date_does_not_hide_a_change_from_a_reader_or_writer_of_webdav(attic, new_ms):
    await put(attic.node, PATH, b"spoilt", Facts(OLD_MS))
    date = (await attic.ask("webdav")).headers["last-modified"]
    assert (await attic.ask("webdav", If_Unmodified_Since=date)).status == 200
    await put(attic.node, PATH, b"restored", Facts(new_ms))
    assert (await attic.ask("webdav", "PUT", b"spoilt again", If_Unmodified_Since=date)).status == 412
    assert (await attic.ask("webdav", If_Modified_Since=date)).body == b"restored"


async def test_a_file_that_was_created_empty_can_be_read_and_saved_with_its_own_date(attic):
    await put(attic.node, PATH, b"", Facts(OLD_MS))
    await put(attic.node, PATH, b"filled", Facts(OLD_MS))
    date = (await attic.ask("webdav")).headers["last-modified"]
    assert (await attic.ask("webdav", If_Unmodified_Since=date)).status == 200
    assert (await attic.ask("webdav", "PUT", b"saved", If_Unmodified_Since=date)).status == 204


async def test_a_client_does_not_keep_an_empty_version_of_the_same_date(attic):
    after_arrival = Facts(2 * OLD_MS)
    await put(attic.node, PATH, b"", after_arrival)
    date = (await attic.ask("webdav")).headers["last-modified"]
    await put(attic.node, PATH, b"filled", after_arrival)
    assert (await attic.ask("webdav", If_Modified_Since=date)).body == b"filled"


async def test_a_date_after_the_last_change_still_saves_the_download(attic):
    await put(attic.node, PATH, b"only")
    later = http_date((await attic.node.api.tree.stat(PATH)).written_ms // 1000 + 1)
    for entrance in ("webdav", "s3"):
        answer = await attic.ask(entrance, If_Modified_Since=later)
        assert (answer.status, answer.headers["cache-control"]) == (304, "no-cache")
        assert (await attic.ask(entrance, If_Unmodified_Since=later)).status == 200


async def test_s3_sends_the_earlier_version_after_the_latest_is_deleted_and_keeps_a_stored_cache_control(attic):
    await attic.node.api.tree.make_folder("box")
    names = {"Bucket": "box", "Key": "a.svg"}
    await asyncio.to_thread(attic.s3.put_object, **names, Body=b"first", CacheControl="max-age=60")
    await put(attic.node, PATH, b"second")
    second = await attic.ask("s3")
    assert "CacheControl" not in await asyncio.to_thread(attic.s3.head_object, **names)
    await asyncio.to_thread(attic.s3.delete_object, **names, VersionId=second.headers["x-amz-version-id"])
    answer = await attic.ask("s3", If_Modified_Since=second.headers["last-modified"])
    assert (answer.body, answer.headers["cache-control"]) == (b"first", "max-age=60")


async def test_the_files_of_the_page_itself_are_checked_by_their_content(attic):
    url = f"/static/page.js?v={__version__}"
    assert f'src="{url}"' in (await attic.page.get("/files")).text
    script = await attic.page.get(url, If_Modified_Since=http_date(2**32))
    assert (script.status, script.headers["cache-control"]) == (200, "no-cache")
    assert "javascript" in script.headers["content-type"]
    assert (await attic.page.get(url, If_None_Match=script.headers["etag"])).status == 304


@pytest.mark.release(reason="it is expensive, no data or access depends on it, and CI tests the feature")
async def test_paused_films_go_on_after_the_machine_with_their_blocks_has_restarted(tmp_path, monkeypatch):
    film, home = random.Random(1).randbytes(24 << 20), Home(tmp_path)
    ports = {"node.transport_port": str(free_port()), "node.gossip_port": str(free_port())}
    expired, expire = set(), _PausableTakingWatch._expire
    monkeypatch.setattr(_PausableTakingWatch, "_expire", lambda watch: (expired.add(watch), expire(watch)))
    monkeypatch.setattr(read_ahead, "PAUSE_SECONDS", 0.05)

    def begin(port, url, headers):
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=LIMIT_SECONDS)
        connection.request("GET", url, headers={**headers, "Connection": "close"})
        return connection.getresponse()

    async with serving(home, capacity="10 MB") as attic:

        async def is_film_known():
            return (await attic.ask("webdav", "HEAD")).status == 200

        async with home.node("desk", **ports) as desk:
            await until(lambda: know_each_other(attic.node, desk))
            await run(desk, "set", {"path": "box", "settings": {"copies": 1}, "create": True})  # attic is small
            await put(desk, PATH, film)
            await until(is_film_known)
            targets = [await attic.target(each) for each in ("webdav", "s3", "content", "link download")]
            monkeypatch.setattr(BoundedBodyProtocol, "taking_seconds", 0.2)
            answers = [await asyncio.to_thread(begin, *each) for each in targets]
            await until(lambda: len(expired) >= len(answers))
        async with home.node("desk", **ports) as desk:
            await until(lambda: know_each_other(attic.node, desk))
            for answer in answers:
                with answer:
                    assert await asyncio.to_thread(answer.read) == film


async def test_a_paused_download_ends_with_its_key_or_link(attic, monkeypatch):
    monkeypatch.setattr(pauses, "RECHECK_SECONDS", 0.0)
    await put(attic.node, PATH, random.Random(1).randbytes(24 << 20))

    def begin(port, url, headers):
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=LIMIT_SECONDS)
        connection.request("GET", url, headers={**headers, "Connection": "close"})
        return connection.getresponse()

    targets = [await attic.target(each) for each in ("webdav", "s3", "link download")]
    answers = [await asyncio.to_thread(begin, *each) for each in targets]
    await attic.node.program_keys.add("another", "read", "")  # the gateways close with their last key
    await attic.node.program_keys.remove("ann")
    (link,) = (await run(attic.node, "link_list", {}))["links"]
    await run(attic.node, "link_remove", {"link": link["id"]})
    for answer in answers:
        with answer, pytest.raises((http.client.IncompleteRead, ConnectionError)):
            await asyncio.to_thread(answer.read)

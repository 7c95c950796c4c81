"""The page of one real node at work on two: files added and taken back, the other one resized, drained, checked, stopped."""

from __future__ import annotations

import asyncio
import html
import random
import re
from collections.abc import AsyncIterator, Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest
from markupsafe import escape
from page.client import Client
from page.nodes import page_of, running
from waits import LIMIT_SECONDS, until

from ralnode.api import Content, Facts
from ralnode.control.commands.mutations import join_code
from ralnode.node.node import Node
from ralnode_ui_web.repairs import repairs
from ralnode_ui_web.text_format import address
from ralnode_ui_web.zones import day

pytestmark = pytest.mark.slow

DATA = random.Random(7).randbytes(14_000_000)


async def quiet(measure: Callable[[], int]) -> None:
    """Until it has grown and then not changed for a while."""
    before, unchanged = measure(), 0
    async with asyncio.timeout(LIMIT_SECONDS):
        while unchanged < 15:
            await asyncio.sleep(0.1)
            now = measure()
            unchanged = unchanged + 1 if now == before and now > 10 << 20 else 0
            before = now


async def press(client: Client, action: str, **fields: str) -> str:
    """As a person does: looks at the confirmation, types the name, presses the button. Returns the preview."""
    look = await client.post(f"/actions/{action}", fields)
    assert look.status == 200, look.text
    typed = fields.pop("_typed", "")
    done = await client.post(f"/actions/{action}", {**fields, "typed": typed, "confirmed": "yes"})
    assert done.status == 303, done.text
    return look.text


@pytest.fixture
async def pair(tmp_path: Path) -> AsyncIterator[tuple[Node, Node, Client]]:
    async with (
        running(tmp_path, "attic") as attic,
        running(tmp_path, "cellar", join_code(attic)) as cellar,
    ):
        await until(lambda: len(attic.engine.live()) == 2 == len(cellar.engine.live()), LIMIT_SECONDS)
        yield attic, cellar, await page_of(attic)


def peer_id(node: Node) -> str:
    return next(each.id for each in node.status().nodes if each.is_me)


async def send(client: Client, query: str, data: bytes) -> Any:
    return await client.ask(
        "PUT",
        f"/actions/upload?{query}",
        data,
        Origin=client.origin,
        Accept="application/json",
    )


async def test_a_file_goes_in_at_one_page_and_comes_out_at_the_other(
    pair: tuple[Node, Node, Client],
) -> None:
    attic, cellar, client = pair
    added = await send(client, "name=film.mp4&mtime_ms=1700000000000", DATA)
    assert added.status == 201, added.text
    await until(lambda: [entry.name for entry in cellar.status().entries] == ["film.mp4"], LIMIT_SECONDS)
    other = await page_of(cellar)
    whole = await other.get("/content/film.mp4")
    assert whole.body == DATA and "film.mp4" in whole.headers["content-disposition"]
    part = await other.get("/content/film.mp4", Range="bytes=3000000-3000999")
    assert (part.status, part.body) == (206, DATA[3_000_000:3_001_000])
    await until(lambda: attic.status().health.value == "healthy", LIMIT_SECONDS)
    why = await other.get("/api/v1/why/film.mp4?index=0")
    assert set(why.json["holders"]) == {"attic", "cellar"} and why.json["lines"]
    await press(other, "remove", path="film.mp4")
    await until(lambda: not attic.status().entries, LIMIT_SECONDS)
    assert "film.mp4" in (await client.get("/trash")).text
    await press(client, "remove", path="film.mp4", now="yes", _typed="film.mp4")
    await until(lambda: attic.storage.usage().block_count == 0 == cellar.storage.usage().block_count, LIMIT_SECONDS)


async def test_a_file_in_a_folder_is_seen_changed_renamed_deleted_and_brought_back(tmp_path: Path) -> None:
    """With a name that would break an address, a form or a page that takes it as it is."""
    folder, name = "2026 #1?", """100% "a&b" <i>+'c'@d\\e;grüße.txt"""
    async with running(tmp_path, "attic") as attic:
        client = await page_of(attic)
        query = urlencode({"folder": folder, "name": name, "replace": "yes"})
        assert (await send(client, query, b"old")).status == (await send(client, query, b"new")).status == 201
        top = await follow(client, (await client.get("/files")).text, folder)
        page = await follow(client, top, name)
        assert "<i>" not in page and [each["copies"] for each in (await client.get("/api/v1/status")).json["entries"]]
        versions = re.findall(r'href="(/content/[^"?]+)"', page)
        assert [(await client.get(html.unescape(each))).body for each in versions] == [b"new", b"old"]

        earlier = re.findall(r'name="path" value="([^"]+Z)"', page)
        await press(client, "undelete", path=html.unescape(earlier[0]))
        path = f"{folder}/{name}"
        assert (await client.get(address("content", path))).body == b"old"

        await press(client, "move", path=path, new=f"{folder}/in/{name}")
        assert name not in await names_in(client, "trash"), "what was renamed was not deleted"
        await press(client, "remove", path=f"{folder}/in/{name}")
        (gone,) = (await client.get("/api/v1/trash")).json["deleted"]
        assert gone["path"] == folder, "nothing else was in it"
        await press(client, "undelete", path=f"{folder}/in/{name}")
        assert (await client.get(address("content", f"{folder}/in/{name}"))).body == b"old"
        refused = await send(client, urlencode({"folder": folder, "name": "in"}), b"x")
        assert refused.status == 409 and "there is a folder called in" in refused.json["error"]


@pytest.mark.parametrize("folder", ["", "album"])
async def test_files_of_one_name_are_all_kept_and_none_twice(tmp_path: Path, folder: str) -> None:
    async with running(tmp_path, "attic") as attic:
        client, photos = await page_of(attic), (b"one", b"two", b"three")
        query = f"folder={folder}&name=image.jpg&mtime_ms=5"
        for _ in range(2):
            answers = await asyncio.gather(*(send(client, query, each) for each in photos))
            for answer, data in zip(answers, photos, strict=True):
                assert (await client.get(address("content", answer.json["name"]))).body == data
                assert bool(answer.json["note"]) == ("(" in answer.json["name"])
        replaced = await send(client, f"{query}&replace=yes", b"four")
        assert (await client.get(address("content", replaced.json["name"]))).body == b"four"
        assert [each.name for each in await attic.tree.list(folder)] == ["image (2).jpg", "image (3).jpg", "image.jpg"]


@pytest.mark.parametrize(
    ("name", "second"),
    [
        ("a", "a (2)"),
        (".a", ".a (2)"),
        ("ä" * 125 + ".jpg", "ä" * 123 + " (2).jpg"),
        ("1." + "x" * 253, "1." + "x" * 249 + " (2)"),
    ],
    ids=range(4),
)
async def test_a_name_that_is_taken_during_an_upload_is_kept(tmp_path: Path, name: str, second: str) -> None:
    async with running(tmp_path, "attic") as attic:

        async def pieces() -> AsyncIterator[bytes]:
            await attic.tree.make_folder(f"{name}/inner")
            yield b"x"

        assert (await attic.api.add(Content(name, 1, keeps_both=True), pieces()))["name"] == second


async def test_a_screenshot_from_a_mac_keeps_its_name(tmp_path: Path) -> None:
    async with running(tmp_path, "attic") as attic:
        assert (await send(await page_of(attic), "name=9.41%E2%80%AFAM.png", b"x")).json["name"] == "9.41\u202fAM.png"


async def test_a_key_for_a_device_is_made_shown_once_and_removed(tmp_path: Path) -> None:
    async with running(tmp_path, "attic") as attic:
        client, fields = await page_of(attic), {"name": "anns-mac", "scope": "write", "folder": "album"}
        await client.post("/account/tokens", {"name": "grafana", "scope": "metrics"})
        made = await client.post("/account/keys", fields)
        key = attic.program_keys.all()["anns-mac"]
        assert (key.scope, key.folder) == ("write", "album") and key.secret in made.text
        page = await follow(client, (await client.get("/files")).text, "Connect a device or program")
        assert key.name in page and key.secret not in page and "grafana" not in page
        for bad in (fields, {**fields, "name": "a b"}, {"name": "other", "scope": "admin"}):
            assert (await client.post("/account/keys", bad)).status == 400
        assert (await client.post("/account/keys/remove", {"name": key.name})).status == 303
        assert not attic.program_keys.all()


async def test_what_finder_writes_for_itself_is_not_listed(tmp_path: Path) -> None:
    async with running(tmp_path, "attic") as attic:
        client = await page_of(attic)
        for name in ("._a.jpg", "._b.jpg", ".DS_Store", "a.jpg"):
            await send(client, f"folder=album&name={name}", b"x")
        await attic.tree.delete("album/._b.jpg")
        for place in ("files/album", "files/album/a.jpg", "files?q=jpg", "trash"):
            page = await client.get(f"/{place}")
            assert page.status == 200 and "._" not in page.text and "DS_Store" not in page.text, place


async def test_a_search_says_when_it_shows_only_some_results(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ralnode.api.ordering.MATCHES_MAX", 2)
    async with running(tmp_path, "attic") as attic:
        client = await page_of(attic)
        for name in ("a1.jpg", "a2.jpg", "b.jpg"):
            await send(client, f"folder=album&name={name}", b"x")
        page = (await client.get("/files/album?q=jpg")).text
        assert "2 results for “jpg”, and more that are not shown" in page and "b.jpg" not in page
        page = (await client.get("/files/album?q=a+jpg")).text
        assert "2 results for “a jpg”" in page and "not shown" not in page


async def test_earlier_versions_say_how_long_they_stay_and_empty_ones_are_not_offered(tmp_path: Path) -> None:
    async with running(tmp_path, "attic") as attic:
        client = await page_of(attic)
        for data in (b"", b"old", b"newer"):
            await send(client, "name=a&replace=yes", data)
        (old,) = [each for each in (await client.get("/api/v1/versions/a")).json["versions"] if each["size_bytes"] == 3]
        page = (await client.get("/files/a")).text
        assert page.count("Bring back") == 1 and f"kept until {day(old['kept_until_unix_ms'])}" in page


async def test_the_api_gives_the_sizes_of_folders(tmp_path: Path) -> None:
    async with running(tmp_path, "attic") as attic:
        client = await page_of(attic)
        for folder, data in (("K\u00f6ln", b"1"), ("K\u00f6ln/a", b"22"), ("K\u00f6ln/a/b", b"4444")):
            assert (await send(client, urlencode({"folder": folder, "name": "x"}), data)).status == 201

        async def sizes(path: str) -> dict[str, tuple[int | None, int | None]]:
            entries = (await client.get(f"/api/v1/files{path}")).json["entries"]
            return {each["path"]: (each["file_count"], each["total_bytes"]) for each in entries}

        assert await sizes("") == {"K\u00f6ln": (3, 7)}
        assert await sizes("/K%C3%B6ln") == await sizes("/Ko%CC%88ln") == {"a": (2, 6), "x": (None, None)}


async def test_a_folder_comes_in_pages(tmp_path: Path) -> None:
    async with running(tmp_path, "attic") as attic:
        client = await page_of(attic)
        there = ["a-b", "a.txt", "a/x", "b", "photo 10", "photo 9"]
        for path in there:
            query = urlencode({"folder": f"album/{path}".rpartition("/")[0], "name": path.rpartition("/")[2]})
            assert (await send(client, query, b"x")).status == 201
        for limit in range(1, 8):
            found, start = [], ""
            while True:
                query = urlencode({"limit": limit, "start": start})
                page = (await client.get(f"/api/v1/files/album?{query}")).json
                found += [each["path"] for each in page["entries"]]
                assert len(page["entries"]) <= limit
                if not (start := page["next"]):
                    break
            assert found == ["a-b", "a.txt", "a", "b", "photo 10", "photo 9"]
        text = (await client.get("/files/album")).text
        assert text.index("photo 9</a>") < text.index("photo 10</a>")


async def follow(client: Client, page: str, name: str) -> str:
    """The page behind the link with this name."""
    href = re.search(f'href="([^"]+)">{re.escape(str(escape(name)))}</a>', page)
    assert href, f"{name} is no link"
    answer = await client.get(html.unescape(href[1]))
    assert answer.status == 200, answer.text
    return answer.text


async def names_in(client: Client, place: str) -> list[str]:
    return [each["path"] for each in (await client.get(f"/api/v1/{place}")).json["deleted"]]


async def test_a_long_upload_that_broke_off_goes_on_where_it_was_noted_last(tmp_path: Path) -> None:
    block = random.Random(8).randbytes(1 << 20)
    data = b"".join(bytes([n]) + block[1:] for n in range(104))
    async with running(tmp_path, "attic", capacity="200 MB") as attic:
        client = await page_of(attic)
        await send(client, "name=film", b"another")
        query = f"name=film&size={len(data)}&mtime_ms=1700000000000"
        head = (
            f"PUT /actions/upload?{query} HTTP/1.1\r\nHost: 127.0.0.1:{client.port}\r\nOrigin: {client.origin}\r\n"
            f"Cookie: {'; '.join(f'{k}={v}' for k, v in client.cookies.items())}\r\n"
            f"Content-Length: {len(data)}\r\n\r\n"
        )
        _reader, writer = await asyncio.open_connection("127.0.0.1", client.port)
        writer.write(head.encode() + data[:-10])
        await writer.drain()
        await quiet(lambda: attic.storage.usage().used_bytes)
        writer.close()
        async with asyncio.timeout(LIMIT_SECONDS):
            while not (offset := (await client.get(f"/actions/upload?{query}")).json["offset"]):
                await asyncio.sleep(0.1)
        assert offset == 64 << 20 and len(attic.status().entries) == 1
        await until(lambda: not attic.writes.open, LIMIT_SECONDS)
        # It fits only in the room of the interrupted one, which is not given up for a question.
        assert (await client.get("/actions/upload?name=other&size=180000000")).json["refusal"] == ""
        assert (await client.get(f"/actions/upload?{query}")).json["offset"] == offset
        rest = await send(client, f"{query}&offset={offset}", data[offset:])
        assert rest.status == 201, rest.text
        assert (await client.get("/content/film%20(2)")).body == data
        await attic.policies.set("small", {"quota_bytes": 10**6}, makes_folder=True)
        refused = await send(client, "name=huge&folder=small&size=900000000", b"x")
        assert refused.status == 507 and "does not fit the quota" in refused.json["error"]


async def test_an_upload_may_be_larger_than_the_machine_of_the_page(
    pair: tuple[Node, Node, Client], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ralnode.engine.engine._SETTLING_SECONDS", 0.5)  # so long a new node deletes no copy
    data = random.Random(9).randbytes(24_000_000)
    async with running(tmp_path, "desk", join_code(pair[0]), "20 MB") as desk:
        await until(
            lambda: desk.status().storable_bytes > len(data) and desk.writes.room.balance().free_bytes(2) >= len(data),
            LIMIT_SECONDS,
        )
        client = await page_of(desk)
        assert (await client.get(f"/actions/upload?name=film&size={len(data)}")).json["refusal"] == ""
        added = await send(client, "name=film&mtime_ms=5", data)
        assert added.status == 201, added.text
        assert (await client.get("/content/film")).body == data


@pytest.mark.release(reason="it repeats with real nodes or commands what shorter tests check in CI")
async def test_the_other_node_is_resized_drained_and_taken_back(
    pair: tuple[Node, Node, Client],
) -> None:
    attic, cellar, client = pair
    there = peer_id(cellar)
    await send(client, "name=film", DATA)
    await until(lambda: attic.status().health.value == "healthy" == cellar.status().health.value, LIMIT_SECONDS)

    await press(client, "capacity", node=there, capacity="70 MB")
    assert cellar.storage.usage().capacity_bytes == 70_000_000
    refused = await client.post("/actions/capacity", {"node": there, "capacity": "1 MB"})
    assert refused.status == 200 and "Choose at least" in refused.text and 'name="confirmed"' not in refused.text

    asked = await client.post("/actions/capacity", {"node": there, "capacity": "11 MB"})
    assert "Other machines take over what no longer fits" in asked.text and 'name="one_copy"' in asked.text
    asked = await client.post("/actions/drain", {"node": there})
    assert "would be on one machine only" in asked.text and 'name="one_copy"' in asked.text
    await press(client, "drain", node=there, one_copy="yes")
    await until(lambda: next(n.draining for n in attic.status().nodes if n.name == "cellar"), LIMIT_SECONDS)
    await until(lambda: any(each.title == "cellar is drained" for each in repairs(attic.status())), LIMIT_SECONDS)
    assert (await (await page_of(cellar)).get("/content/film")).body == DATA  # it serves on
    await press(client, "undrain", node=there)
    await until(lambda: attic.status().health.value == "healthy" and not cellar.engine.me.draining, LIMIT_SECONDS)


async def test_the_other_node_is_checked_and_stopped(pair: tuple[Node, Node, Client]) -> None:
    attic, cellar, client = pair
    there = peer_id(cellar)
    await press(client, "scrub", node=there, do="start")
    await until(lambda: cellar.verify_job.state.state == "done", LIMIT_SECONDS)
    assert cellar.verify_job.state.bad_count == 0

    await press(client, "stop", node=there, _typed="cellar")
    await until(lambda: len(attic.engine.live()) == 1, LIMIT_SECONDS)
    gone = await client.post("/actions/stop", {"node": there})
    assert gone.status == 503 and "is offline" in gone.text
    assert any("admin at 127.0.0.1: cellar is stopping" in line.text for line in attic.engine.events)


async def test_draining_outlives_a_restart(tmp_path: Path) -> None:
    async with running(tmp_path, "attic") as attic:
        code = join_code(attic)
        async with running(tmp_path, "cellar", code) as cellar:
            await until(lambda: len(cellar.engine.live()) == 2, LIMIT_SECONDS)
            await cellar.admin.set_draining(True)
            await until(lambda: cellar.engine.me.draining, LIMIT_SECONDS)
        async with running(tmp_path, "cellar", code) as cellar:
            assert cellar.engine.me.draining


async def test_the_page_restores_a_folder_and_keeps_a_replaced_file_private(tmp_path: Path) -> None:
    async with running(tmp_path, "attic") as attic:
        client = await page_of(attic)
        await send(client, "folder=d&name=key", b"old")
        await attic.tree.set_facts("d/key", Facts(mode=0o600))
        then = datetime.fromtimestamp((await attic.tree.history("d")).versions[0].born_unix_ms / 1000, UTC)
        await send(client, "folder=d&name=key&replace=yes", b"new")
        assert (await attic.tree.stat("d/key")).facts.mode == 0o600
        await send(client, "folder=d&name=later", b"later")
        await press(client, "undelete", path="d", time=then.isoformat(), trash_later="yes")
        page = (await client.get("/files/d")).text
        assert "1 later file moved to the trash: d/later" in page
        assert (await client.get(address("content", "d/key"))).body == b"old"


async def test_folders_have_sizes_and_can_be_seen_as_they_were(tmp_path: Path) -> None:
    def links(page: str) -> dict[str, str]:
        return {name: html.unescape(href) for href, name in re.findall(r'class="name" href="(.*?)">(.*?)<', page)}

    async with running(tmp_path, "attic") as attic:
        client = await page_of(attic)
        for name, size_bytes in (("a", 2), ("b", 3100), ("c", 300)):
            await send(client, f"folder=d/{name}&name={name}.HEIC", b"x" * size_bytes)
        page = (await client.get("/files/d?order=size")).text
        assert list(links(page)) == ["b", "c", "a"]
        page = (await client.get("/files/d?moments")).text
        assert 'type="date"' in page and "time zone" in page
        assert len(links((await client.get("/files/d?q=*.heic")).text)) == 3
        then = datetime.fromtimestamp((await attic.tree.history("d")).versions[0].born_unix_ms / 1000, UTC)
        await attic.tree.remove("d/b")
        await send(client, "folder=d&name=later", b"later")
        page = (await client.get(f"/files/d?{urlencode({'at': then.isoformat(), 'order': 'size'})}")).text
        assert list(links(page)) == ["b", "c", "a"] and "1 file was added since" in page
        inner = (await client.get(links(page)["b"])).text
        assert (await client.get(links(inner)["b.HEIC"])).body == b"x" * 3100
        await press(client, "undelete", path=re.findall(r'name="path" value="(.*?)"', inner)[0])
        assert (await client.get("/content/d/b/b.HEIC")).body == b"x" * 3100
        assert list(links((await client.get("/files?at=2999-01-01&clock=12:30")).text)) == ["d"]
        early = await client.get("/files/d?at=2001-01-01&clock=")
        assert early.status == 404 and "Nothing is kept" in early.text and 'value="2001-01-01"' in early.text
        for wrong in ("soon", "a@b", "%00", "../x", "0001-01-01", "9999-12-31T23:59"):
            assert (await client.get(f"/files/d?at={wrong}")).status in (200, 400, 404)

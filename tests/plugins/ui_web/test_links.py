"""Links to one file or folder, on real nodes: what they open, what they never open, and how they end."""

from __future__ import annotations

import asyncio
import io
import logging
import re
import tarfile
from collections.abc import AsyncIterator, Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from urllib.parse import urlsplit

import pytest
from page.client import Answer, Client, RecordingNode
from page.nodes import href, page_of, put, running, share
from starlette.requests import Request
from waits import LIMIT_SECONDS

from ralnode.access.shared_links import SharedLinks
from ralnode.api import Facts, NotFoundError, RalnodeError, RefusedError, UnavailableError, UsageError
from ralnode.blocks.reader import DagReading
from ralnode.control.commands import links
from ralnode.control.commands.mutations import join_code
from ralnode.control.commands.registry import run
from ralnode.core.clock import clock
from ralnode.dag import cid
from ralnode.namespace.model.rows import Content, Kind, encode_facts
from ralnode.node.node import Node
from ralnode_ui_web import link_views
from ralnode_ui_web.shown_addresses import LinkAddresses

pytestmark = pytest.mark.slow

FILES = {
    "trips/rome/a.txt": b"0123456789",
    "trips/rome/day 2/<b>ö?#%.html": b"<script>1</script>",
    "trips/rome2/twin.txt": b"private twin",
    "trips/rome-old/twin.txt": b"private twin",
    "trips/diary.txt": b"private diary",
}


async def listed(node: Node) -> list[Mapping[str, Any]]:
    return list((await run(node, "link_list", {}))["links"])


def stranger(node: Node) -> Client:
    return Client(urlsplit(node.engine.me.page_url).port or 0)


def members(answer: Answer) -> dict[str, bytes]:
    with tarfile.open(fileobj=io.BytesIO(answer.body)) as tar:
        return {each.name: tar.extractfile(each).read() if each.isfile() else b"" for each in tar}  # type: ignore[union-attr]


@pytest.fixture
async def attic(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Node]:
    monkeypatch.setattr(link_views, "LINK_MISSES_PER_MINUTE", 1000)
    async with running(tmp_path, "attic") as node:
        for path, data in FILES.items():
            await put(node, path, data)
        await run(node, "page", {"action": "password", "role": "viewer", "password": "only looking"})
        yield node


async def test_a_kept_listing_opens_no_deleted_file_and_ends_with_its_link(attic: Node, monkeypatch) -> None:
    monkeypatch.setattr("ralnode_ui_web.link_views.KEPT_ENTRIES_MIN", 1)
    link, visitor = await share(attic, "trips/rome"), stranger(attic)
    first = await visitor.get(link)
    await attic.api.tree.remove("trips/rome/a.txt")
    assert (await visitor.get(link)).body == first.body
    assert (await visitor.get(f"{link}/a.txt?download")).status == 404
    await run(attic, "link_remove", {"link": link})
    assert (await visitor.get(link)).status == 404


async def test_a_file_is_shown_and_downloaded_in_ranges(attic: Node) -> None:
    link, visitor = await share(attic, "trips/rome/a.txt"), stranger(attic)
    page = await visitor.get(link)
    assert "a.txt" in page.text and "rome" not in page.text.replace(link, "") and "<script" not in page.text
    whole = await visitor.get(href(page, "Download"))
    assert whole.body == b"0123456789" and "sandbox" in whole.headers["content-security-policy"]
    part = await visitor.get(href(page, "Download"), Range="bytes=2-4", If_Range=whole.headers["etag"])
    assert (part.status, part.body) == (206, b"234")
    root = cid.to_text((await attic.api.tree.stat("trips/rome/a.txt")).cid)
    for answer in (page, whole, part, await visitor.get(f"{link}/a.txt")):
        assert answer.headers["referrer-policy"] == "no-referrer" and not answer.cookies
        assert root not in f"{answer.headers}{answer.text}"


async def test_a_folder_is_browsed_and_opens_nothing_else(attic: Node) -> None:
    target = encode_facts(Facts(target="../diary.txt"))
    await attic.namespace.change(lambda batch: batch.put("trips/rome/way-out", Content(Kind.LINK), target))
    link, visitor = await share(attic, "trips/rome"), stranger(attic)
    top = await visitor.get(link)
    assert "way-out" not in top.text
    page = await visitor.get(href(await visitor.get(href(top, "day 2")), "<b>ö?#%.html"))
    for suffix in ("", "&show"):
        active = await visitor.get(href(page, "Download") + suffix)
        assert active.body == b"<script>1</script>" and "html" not in active.headers["content-type"]
    inside = {"rome", "rome/a.txt", "rome/day 2", "rome/day 2/<b>ö?#%.html"}
    assert members(await visitor.get(f"{link}?download")).keys() == inside
    wrong = await visitor.get("/s/" + "a" * 32)
    root = cid.to_text((await attic.api.tree.stat("trips/diary.txt")).cid)
    for rest in (
        "/..", "/../diary.txt", "/%2e%2e%2fdiary.txt", "/..%5Cdiary.txt", "//trips/diary.txt", "/../rome2/twin.txt",
        "2/twin.txt", "-old/twin.txt", "/way-out", "/way-out/x", "/a.txt@1s", "/@1s", f"/{root}", "/./a.txt", "/%00",
        "/%ff", "/a.txt/x", "/" + "x" * 2000,
    ):  # fmt: skip
        found = await visitor.get(f"{link}{rest}?download")
        assert (found.status, found.body) == (404, wrong.body), rest
    secret = link.rpartition("/")[2]
    for path in ("/files", "/content/trips/rome/a.txt", "/trash", "/api/v1/status", "/account/links"):
        assert (await visitor.get(path)).status in (303, 401)
        assert (await visitor.get(path, Authorization=f"Bearer {secret}")).status == 401
    assert (await visitor.post(link)).status == 405
    assert not attic.program_keys.all() and not visitor.cookies


async def test_a_folder_with_the_other_spelling_is_another_folder(attic: Node) -> None:
    await put(attic, "K\u00f6ln/a", b"shared")
    link = await share(attic, "Ko\u0308ln")
    await put(attic, "Ko\u0308ln/b", b"private")
    assert members(await stranger(attic).get(f"{link}?download")) == {"K\u00f6ln": b"", "K\u00f6ln/a": b"shared"}


async def test_what_comes_later_is_never_opened(attic: Node) -> None:
    file, folder = await share(attic, "trips/rome/a.txt"), await share(attic, "trips/rome")
    tree, visitor = attic.api.tree, stranger(attic)
    await put(attic, "trips/rome/a.txt", b"changed")
    await put(attic, "trips/rome/later/new.txt", b"new")
    await tree.move("trips/diary.txt", "trips/rome/diary.txt")
    for path in (file, f"{folder}/a.txt", f"{folder}/later", f"{folder}/later/new.txt", f"{folder}/diary.txt"):
        assert (await visitor.get(path)).status == 404
    assert len(members(await visitor.get(f"{folder}?download"))) == 3
    assert {each["path"]: each["is_there"] for each in await listed(attic)} == {
        "trips/rome": True, "trips/rome/a.txt": False,
    }  # fmt: skip
    await tree.delete("trips/rome")
    assert (await visitor.get(folder)).status == 404
    await tree.move("trips/rome2", "trips/rome")
    for path in (folder, f"{folder}/twin.txt"):
        assert (await visitor.get(path)).status == 404


async def test_a_folder_that_came_by_its_cid_is_shared_in_part(attic: Node) -> None:
    root = cid.parse((await run(attic, "cid", {"path": "trips"}))["cid"])
    await attic.namespace.change(lambda batch: batch.put("pinned", Content(Kind.DAG, root)))
    link, visitor = await share(attic, "pinned/rome"), stranger(attic)
    assert len(members(await visitor.get(f"{link}?download"))) == 4
    page = await visitor.get(href(await visitor.get(link), "a.txt"))
    assert (await visitor.get(href(page, "Download"))).body == b"0123456789"
    assert (await visitor.get(f"{link}/../diary.txt")).status == 404


async def test_wrong_expired_and_revoked_links_look_alike(attic: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    expired, revoked = await share(attic, "trips", expires_seconds=3600), await share(attic, "trips/rome")
    visitor, (first, second) = stranger(attic), await listed(attic)
    assert (await visitor.get(expired)).status == (await visitor.get(revoked)).status == 200
    assert second["expires_unix_ms"] - second["created_unix_ms"] == 7 * 86_400_000
    await run(attic, "link_remove", {"link": f"http://attic:9080{revoked}"})
    monkeypatch.setattr(links, "clock", lambda: clock()._replace(unix_ms=first["expires_unix_ms"]))
    vars(attic.api).pop("access", None)  # it holds the earlier clock
    answers = [await visitor.get(path) for path in (expired, revoked, "/s/" + "a" * 32, "/s/x", "/s/")]
    assert {(each.status, each.body) for each in answers} == {(404, answers[0].body)}
    assert not await listed(attic)


async def test_a_new_secret_of_the_pool_ends_all_links(attic: Node) -> None:
    secret = (await share(attic, "trips")).rpartition("/")[2]
    rotated = SharedLinks(attic.identity.with_secret(bytes(32)), attic.namespace, clock, attic.admin.require_feature)
    assert (await attic.api.open_link(secret)).name == "trips" and not await rotated.all()
    with pytest.raises(NotFoundError):
        await rotated.open(secret, "")


async def test_a_large_folder_is_listed_in_pages(attic: Node) -> None:
    names = [f"{number:03}" for number in range(201)]
    await attic.namespace.change(lambda batch: [batch.put(f"many/{name}", Content(Kind.FOLDER)) for name in names])
    await put(attic, "many/.DS_Store", b"notes of macOS")
    first = await stranger(attic).get(await share(attic, "many"))
    assert ".DS_Store" not in first.text
    second = await stranger(attic).get(href(first, "Next"))
    assert re.findall(r">(\d{3})</a>", first.text + second.text) == names and "Next ›" not in second.text


async def test_guessing_is_slowed_but_a_visitor_goes_on(tmp_path: Path) -> None:
    async with running(tmp_path, "attic") as attic:
        await put(attic, "a", b"a")
        link, visitor = await share(attic, "a"), stranger(attic)
        assert {(await visitor.get(link)).status for _ in range(20)} == {200}
        assert {(await visitor.get(f"/s/{number:032}")).status for number in range(20)} == {404, 429}
        assert (await visitor.get(link)).status == 200


async def test_wrong_links_from_behind_the_same_proxy_do_not_shut_out_a_valid_one(tmp_path: Path) -> None:
    async with running(tmp_path, "attic") as attic:
        await put(attic, "a", b"a")
        link, proxy = await share(attic, "a"), stranger(attic)
        assert 429 in {(await proxy.get("/s/ended", X_Forwarded_For="192.0.2.1")).status for _ in range(20)}
        assert (await proxy.get(link, X_Forwarded_For="192.0.2.2")).status == 200


async def test_the_secret_is_in_no_file_and_no_log(
    attic: Node, tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def failing(_self: DagReading, offset: int = 0, _length: int | None = None) -> AsyncIterator[bytes]:
        if not offset:
            yield b"0"
            raise OSError("the disk has failed")
        raise UnavailableError("trips/rome/a.txt needs the machine cellar")

    caplog.set_level(logging.INFO)
    link = await share(attic, "trips/rome/a.txt")
    monkeypatch.setattr(DagReading, "read", failing)
    refused = await stranger(attic).get(f"{link}?download", Range="bytes=1-")
    assert refused.status == 503 and "cellar" not in refused.text
    with pytest.raises(Exception, match="IncompleteRead"):
        await stranger(attic).get(f"{link}?download")
    secret = link.rpartition("/")[2]
    assert "cut off" in caplog.text and secret not in caplog.text + str(attic.api.status()) + str(await listed(attic))
    assert not any(secret.encode() in each.read_bytes() for each in tmp_path.rglob("*") if each.is_file())


async def test_bad_requests_make_no_link(attic: Node) -> None:
    for path in ("", "/", "nothing", "trips/..", "trips@1s", ".ralnode links"):
        with pytest.raises((UsageError, NotFoundError, RefusedError)):
            await share(attic, path)
    for seconds in (0, -1, 10**12):
        with pytest.raises(UsageError):
            await share(attic, "trips", expires_seconds=seconds)
    with pytest.raises(RalnodeError, match="no such link"):
        await run(attic, "link_remove", {"link": "0123456789ab"})
    assert not await listed(attic)


async def test_a_link_made_on_one_page_works_and_ends_on_the_other(attic: Node, tmp_path: Path) -> None:
    async def becomes(status: int) -> None:
        async with asyncio.timeout(LIMIT_SECONDS):
            while (await stranger(cellar).get(link)).status != status:
                await asyncio.sleep(0.2)

    admin, viewer = await page_of(attic), stranger(attic)
    await viewer.post("/sign-in", {"role": "viewer", "password": "only looking"})
    form = await admin.get(href(await admin.get("/files/trips/rome"), "Share a link"))
    fields = {"path": "trips/rome", "expires": "1d"}
    assert 'value="trips/rome"' in form.text
    assert (await admin.post("/account/links", {**fields, "expires": "soon"})).status == 400
    made = await admin.post("/account/links", fields)
    link, (line,) = re.findall(r"/s/\w{32}", made.text)[0], await listed(attic)
    assert "only on this machine" in made.text and line["expires_unix_ms"] - line["created_unix_ms"] == 86_400_000
    overview = await admin.get("/account/links")
    assert line["id"] in overview.text and link not in overview.text
    assert (await viewer.get("/account/links")).status == 403
    for path, sent in (("/account/links", fields), ("/account/links/remove", {"link": line["id"]})):
        assert (await viewer.post(path, sent)).status == 403
        assert (await admin.post(path, sent, Origin="http://other.example")).status == 403
    async with running(tmp_path, "cellar", join_code(attic)) as cellar:
        await becomes(200)
        assert (await stranger(cellar).get(f"{link}/a.txt?download")).body == b"0123456789"
        assert (await admin.post("/account/links/remove", {"link": line["id"]})).status == 303
        await becomes(404)


async def test_no_search_or_earlier_state_shows_the_links(attic: Node) -> None:
    await share(attic, "trips")
    admin, (line,) = await page_of(attic), await listed(attic)
    for folder in ("/files", "/files/.ralnode%20links"):
        for query in ("q=*", "at=now", "at=now&q=*"):
            assert line["id"] not in (await admin.get(f"{folder}?{query}")).text, (folder, query)


@pytest.mark.parametrize(
    ("origin", "own", "warning", "shown"),
    [
        ("https://192.0.2.7:9080", "https://nas.example:9080", "", "https://nas.example:9080"),
        ("https://proxy.example", "https://nas.example:9080", "", "https://proxy.example"),
        ("https://192.0.2.7:9080", "https://192.0.2.8:9080", "", "https://192.0.2.7:9080"),
        ("https://192.0.2.7", "https://localhost:9080", "only here", "https://192.0.2.7"),
    ],
)
def test_the_page_prefers_the_certificates_name_to_the_browsers_ip_address(origin, own, warning, shown) -> None:
    request = Request({"type": "http", "headers": [(b"origin", origin.encode())]})
    made = {"url": f"{own}/s/secret", "warning": warning}
    request.state.who = SimpleNamespace(is_local=False, by_token=False)
    addresses = LinkAddresses(RecordingNode(), has_public_url=False)
    assert addresses.as_reached(request, made) == {"url": f"{shown}/s/secret", "warning": ""}

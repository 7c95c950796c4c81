"""The order of whole folders on a real node: now, in the past, in search results, behind a link, and between files."""

from __future__ import annotations

import re
import time
from collections import Counter
from dataclasses import replace
from pathlib import Path

import pytest
from page.client import Answer
from page.nodes import href, page_of, put, running, share

from ralnode.api import Facts
from ralnode.control.commands.registry import run
from ralnode.dag import cid
from ralnode.files.tree import sorted_listings
from ralnode.namespace.model.rows import Content, Kind, encode_facts
from ralnode.namespace.query.views import View
from ralnode_ui_web.text_format import version

pytestmark = pytest.mark.slow


def names(answer: Answer) -> list[str]:
    return re.findall(r'class="name"[^>]*>([^<]*)<', answer.text)


async def test_every_listing_is_sorted_as_a_whole(tmp_path: Path) -> None:
    async with running(tmp_path, "attic") as attic:
        await put(attic, "seed", b"x")
        content = (await attic.namespace.stat("seed")).row.content
        rows = [(f"camera/IMG_{number}.jpg", content, encode_facts(Facts(number))) for number in range(1, 2101)]
        await attic.namespace.change(lambda batch: [batch.put(*row) for row in rows])
        await put(attic, "camera/IMG_9998.jpg", b"xx", Facts(-1))
        await put(attic, "camera/IMG_9999.jpg", b"", Facts(9999))
        client, link = await page_of(attic), await share(attic, "camera")
        then = version("", int(time.time() * 1000) + 5000)[1:]
        for place in ("/files/camera?", f"/files/camera?at={then}&", "/files/camera?q=img&", f"{link}?"):
            latest = await client.get(f"{place}order=new")
            assert names(latest)[:2] == ["IMG_9999.jpg", "IMG_2100.jpg"] and "of 2,102" in latest.text, place
            assert names(await client.get(href(latest, "Next")))[0] == "IMG_1901.jpg"
            assert names(await client.get(href(latest, "Largest first")))[:3] == [
                "IMG_9998.jpg",
                "IMG_1.jpg",
                "IMG_2.jpg",
            ]
            assert names(await client.get(f"{place}page=11"))[0] == "IMG_2001.jpg"
            if "at=" not in place:
                first = await client.get(href(latest, "IMG_9999.jpg"))
                second = await client.get(href(first, "Next"))
                assert 'rel="prev"' not in first.text and "IMG_2099" in href(second, "Next")
                assert href(second, "‹ Previous") == href(latest, "IMG_9999.jpg")
        await put(attic, "camera/today.jpg", b"x")
        assert names(await client.get("/files/camera?order=new"))[0] == "today.jpg", "a change empties the cache"


async def test_folders_links_and_imported_folders_take_their_places(tmp_path: Path) -> None:
    async with running(tmp_path, "attic") as attic:
        for path, data in {"top/a/hit 10": b"1", "top/a/hit 9": b"1", "top/b/hit": b"12345", "top/c": b"123"}.items():
            await put(attic, path, data)
        root, target = (await run(attic, "cid", {"path": "top/a"}))["cid"], encode_facts(Facts(target="b/hit"))
        await attic.namespace.change(lambda batch: batch.put("pinned", Content(Kind.DAG, cid.parse(root))))
        await attic.namespace.change(lambda batch: batch.put("top/link.txt", Content(Kind.LINK), target))
        client = await page_of(attic)
        page = await client.get("/files/top?order=size")
        assert names(page) == ["b", "c", "a", "link.txt"]
        assert "link to b/hit" in page.text and ">0 B" not in page.text
        assert "symbolic link to <code>b/hit" in (await client.get(href(page, "link.txt"))).text
        assert names(await client.get("/files?order=size")) == ["top", "pinned"]
        for place in ("pinned", root):
            assert names(await client.get(f"/files/{place}")) == ["hit 9", "hit 10"]
        result = await client.get(href(await client.get("/files?q=hit"), "top/a/hit 10"))
        assert href(result, "Next").startswith("/files/top/b/hit?")


async def test_no_entry_is_lost_or_repeated_between_two_steps(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(View, "RANGE_NAMES_MAX", 5)
    async with running(tmp_path, "attic") as attic:
        for name in ("a/a", "a-b", "a.txt", "ba", "d", "fa", "h/i/a", "z"):
            await put(attic, f"top/{name}", name.encode())
        for name in ("a", "a-c", "ca", "e", "ga"):
            await attic.tree.make_folder(f"top/{name}")
        for words, plain in (("", await attic.tree.browse("top")), ("a", await attic.tree.search("top", "a"))):
            for step, order in enumerate(("name", "new", "size"), 1):
                monkeypatch.setattr(sorted_listings, "STEP_ENTRIES", step)
                found = await attic.tree.sorted_listing("top", order, words)
                assert Counter(list(found)) == Counter(replace(line, cid="") for line in plain.entries)

"""Lists and downloads on one real node whose names refer to blocks that it does not have.

RALNODE_DAMAGED_FILES=100000 makes the long list that long, and with `-s` prints how long the event loop stood still.
"""

import asyncio
import html
import http.client
import io
import json
import logging
import os
import re
import shlex
import sys
import tempfile
import time
import zipfile
from pathlib import Path

import pytest
from names.name_tables import content
from page.client import Client, signed_in
from pools.home_nodes import Home, whole
from samples.memory_dags import file_of, folder_of
from waits import until

from ralnode.api import Block, NotFoundError, UsageError
from ralnode.cli.client import NodeClient
from ralnode.cli.main import main
from ralnode.control.app import control_app
from ralnode.control.server import serve_control
from ralnode.core.clock import clock
from ralnode.namespace.model.rows import Content, Kind

pytestmark = pytest.mark.slow

LONG_COUNT = int(os.environ.get("RALNODE_DAMAGED_FILES", "1200"))


@pytest.fixture
async def attic(tmp_path):
    async with Home(tmp_path).node("attic") as node:
        yield node


@pytest.fixture
async def socket(attic):
    with tempfile.TemporaryDirectory(prefix="ral-", dir="/tmp") as folder:
        async with serve_control(control_app(attic, logging.getLogger("test"), lambda _: None), Path(folder, "s")):
            yield Path(folder, "s")


@pytest.fixture
def cli(socket, tmp_path, monkeypatch, capsysbinary):
    """Run a command line in this process, check its exit code, and return (output, errors)."""

    async def run(line, code=0):
        capsysbinary.readouterr()
        ended = await asyncio.to_thread(main, ["--socket", str(socket), *shlex.split(line)])
        out, err = (each.decode("utf-8", "surrogateescape") for each in capsysbinary.readouterr())
        assert ended == code, (out, err)
        return out, err

    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    return run


@pytest.fixture
async def page(attic):
    service = attic.pages[0].service
    port = int(service.url.split(":")[2].partition("/")[0])
    return await signed_in(Client(port), (await service.administer("link", {}))["link"])


async def put(node, *paths):
    async def pieces(path):
        yield path.encode()

    for path in paths:
        await node.api.tree.put(path, [await node.api.tree.stage(pieces(path))])


async def lose(node, *paths):
    """Write versions whose blocks are nowhere."""
    await node.namespace_db.change(lambda batch: [batch.put(path, content(f"lost {path}")) for path in paths])
    await found_damaged(node, *(content(f"lost {path}").root for path in paths))


async def found_damaged(node, *roots):
    await until(lambda: all(map(node.engine.damage(clock()).__contains__, roots)))


async def damaged(node, path=""):
    return [file.path for file in (await node.api.tree.damaged(path)).files]


async def test_the_list_has_what_is_below_a_path_and_follows_the_names(attic, cli):
    assert (await cli("ls --damaged"))[0].startswith("no file is known to be damaged\n")
    await put(attic, "a/good")
    await lose(attic, "a/b/one", "a-b/two", "a/b.txt", "a0", "ab/three")
    assert await damaged(attic) == ["a-b/two", "a/b.txt", "a/b/one", "a0", "ab/three"]
    assert await damaged(attic, "a") == ["a/b.txt", "a/b/one"]
    assert (await damaged(attic, "a0"), await damaged(attic, "a/good")) == (["a0"], [])
    await cli("mv a/b moved")
    await cli("rm a0")
    assert await damaged(attic) == ["a-b/two", "a/b.txt", "ab/three", "moved/one"]
    with pytest.raises(NotFoundError):
        await damaged(attic, "typo")
    with pytest.raises(UsageError):
        await attic.api.tree.damaged(limit=0)
    assert "do not go together" in (await cli("ls --damaged --deleted", 64))[1]


async def test_ls_get_and_the_page_name_the_last_whole_version(attic, cli, page, tmp_path):
    odd = "a/<b>my plan"
    await put(attic, odd, "a/good", "a/NOT INCLUDED.txt")
    await lose(attic, odd, "a/new")
    plan, new = json.loads((await cli("ls --damaged --json"))[0])["files"]
    assert (await whole(attic, plan["last_whole"]), new["last_whole"]) == (odd.encode(), "")
    assert f"last whole version: '{plan['last_whole']}'" in (await cli("ls --damaged a"))[0]
    assert "cannot be opened" in (await cli("ls a/new"))[0] and "cannot" not in (await cli("ls a/good"))[0]
    for line in ("get a", f"get '{odd}'"):
        assert f"ralnode get '{plan['last_whole']}'" in (await cli(line, 69))[1]
    assert sorted(each.name for each in (tmp_path / "a").iterdir()) == ["NOT INCLUDED.txt", "good"]

    listed = (await page.get("/damaged/a")).text
    assert "<b>my" not in listed and odd in html.unescape(listed)
    assert (await page.get(re.findall('href="(/content/.*?)"', listed)[0])).body == odd.encode()
    assert (await page.get("/api/v1/damaged?limit=1")).json | {"is_exact": True} == {
        "is_exact": True,
        "path": "",
        "count": 2,
        "files": [plan],
        "next": "a/new",
    }
    assert "no known machine" in (await page.get("/files/a/new")).text
    assert b"a/_NOT INCLUDED.txt" in (await page.get("/content/a?readable")).body
    with zipfile.ZipFile(io.BytesIO((await page.get("/content/a?readable&zip")).body)) as archive:
        assert b"a/new" in archive.read("a/_NOT INCLUDED.txt") and "a/new" not in archive.namelist()
    refused = await page.get("/zip/a?item=new")
    assert refused.status == 503 and "Not all of new can be read" in refused.text


@pytest.mark.needs_plugin("import")
async def test_no_bulk_read_passes_for_whole(attic, cli, page, socket, tmp_path, caplog):
    await put(attic, "a/first", "a/third")
    await lose(attic, "a/second", "all/lost")
    with pytest.raises(http.client.IncompleteRead):
        await page.get("/content/a")
    car, _ = await cli("export a -o -", 69)
    (tmp_path / "cut.car").write_bytes(car.encode("utf-8", "surrogateescape"))
    assert car.endswith("a/first\x7f\x01") or "a/first" not in car
    assert "CAR" in (await cli("import cut.car", 64))[1]
    assert "nothing was saved" in (await cli("get all", 69))[1] and not (tmp_path / "all").exists()
    with pytest.raises(Exception, match="cannot read"):  # a client of an earlier release
        await asyncio.to_thread(list, NodeClient([socket]).frames("/v1/read", {"ref": "a"}))


async def test_a_folder_that_came_by_cid_is_listed_once_and_saved_file_by_file(attic, cli, page, tmp_path):
    inner = {"a": file_of(b"a"), "big": file_of(bytes(range(250)) * 40), "small": file_of(b"s"), "z": file_of(b"z")}
    built = folder_of(inner)
    lost = {list(inner["big"].blocks)[-1], inner["small"].root}
    await attic.storage.put([Block(key, data) for key, data in built.blocks.items() if key not in lost])
    dag = Content(Kind.DAG, built.root, 10_003, 0, 6, 10_003, 2, sum(map(len, built.blocks.values())) - 10_003)
    await attic.namespace_db.change(lambda batch: batch.put("album", dag))
    await found_damaged(attic, built.root)
    assert await damaged(attic, "album/big") == ["album"]
    assert "(for some of its files)" in (await cli("ls --damaged"))[0]
    got = json.loads((await cli("get album --json", 69))[0])
    assert [each["path"] for each in got["unreadable"]] == ["big", "small"]
    assert {each.name: each.read_bytes() for each in (tmp_path / "album").iterdir()} == {"a": b"a", "z": b"z"}
    assert "ralnode get" in (await page.get("/content/album?readable")).text


@pytest.mark.slow
async def test_a_long_list_comes_in_pages(attic, socket, page):
    paths = [f"many/{number % 7}/{number}" for number in range(LONG_COUNT)]
    await lose(attic, *paths)
    command = [sys.executable, "-m", "ralnode", "--socket", socket, "ls", "--damaged"]
    process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
    output, began, still_seconds = asyncio.create_task(process.communicate()), time.monotonic(), 0.0
    while not output.done():
        before = time.thread_time()
        await asyncio.sleep(0.001)
        still_seconds = max(still_seconds, time.thread_time() - before)
    print(f"{LONG_COUNT:,} files in {time.monotonic() - began:.1f} s; longest turn {still_seconds:.3f} s of CPU")
    assert re.findall(r"^(many/\S+)", output.result()[0].decode(), re.MULTILINE) == sorted(paths)
    following = re.findall('rel="next" href="(.*?)"', (await page.get("/damaged")).text)[0]
    assert re.findall(r">(many/[^<]+)<", (await page.get(following)).text) == sorted(paths)[200:400]

"""No HTTP entrance vouches for a file that is known to be unreadable, and an upload of the same bytes repairs it."""

import asyncio
import hashlib
import os
import random
from urllib.parse import urlsplit

import pytest
from interop.gateways import is_open
from interop.tools import tool
from page.client import Client
from page.nodes import page_of, put
from pools.entrances import signed_for_s3
from pools.home_nodes import Home, know_each_other, whole
from stand_ins.webdav_drive import sign_in
from waits import LIMIT_SECONDS, free_port, until

from ralnode.api import Facts, UnavailableError
from ralnode.control.commands.registry import run
from ralnode.core.clock import clock
from ralnode.dag import cid
from ralnode.namespace.query.queries import ReadTransaction

pytestmark = pytest.mark.slow

DATE = 1_500_000_000
LARGE_BYTES = 3 << 20


class Gateways:
    """The clients of one node's S3, WebDAV and IPFS gateways."""

    def __init__(self):
        self.ports = {name: free_port() for name in ("s3", "webdav", "ipfs")}
        self.node, self.secret = None, ""

    async def s3(self, method, path, body=None, **headers):
        signed = signed_for_s3("all", self.secret, self.ports["s3"], method, f"/{path}", headers)
        signed["Host"] = signed.pop("host")
        return await Client(self.ports["s3"]).ask(method, f"/{path}", body, **signed)

    async def webdav(self, method, path, body=None, **headers):
        return await Client(self.ports["webdav"]).ask(
            method, f"/{path}", body, **sign_in("all", self.secret), **headers
        )


@pytest.fixture
async def gateways(tmp_path):
    found = Gateways()
    config = tmp_path / "ralnode.toml"
    config.write_text("".join(f"[gateway.{name}]\nport = {port}\n" for name, port in found.ports.items()))
    async with Home(tmp_path, config=config).node("attic", **{"use.gateway": "s3,webdav,ipfs"}) as found.node:
        found.secret = (await run(found.node, "token", {"action": "add", "name": "all", "scopes": ["write"]}))["secret"]
        await run(found.node, "share", {"readers": "lan"})
        await until(lambda: all(is_open(f":{port}") for port in found.ports.values()))
        yield found


async def put_and_lose_last_leaf(node, path, data):
    await put(node, path, data, Facts(DATE * 1000))
    root = (await node.tree.stat(path)).cid
    leaf = (await node.dag.dag(node.engine.content_set.get(root))).leaves[-1]
    await node.storage.delete([leaf])
    node.lost_blocks.add([leaf])
    await until(lambda: root in node.engine.damage(clock()))


async def put_only_the_name(node, path, data, folder):
    """Give a node the row of a file without any of its blocks, as if the machine that took the upload had died."""
    async with Home(folder).node("stranger") as stranger:
        await put(stranger, path, data)
        row = (await stranger.namespace_db.read(lambda txn: ReadTransaction.stat(txn, path))).row
    await node.namespace_db.change(lambda batch: batch.put(path, row.content, row.facts))
    await until(lambda: row.content.root in node.engine.damage(clock()))


@pytest.mark.parametrize("loss", ["the only block", "the last leaf", "all blocks"])
async def test_head_fails_until_the_same_bytes_are_uploaded_again(gateways, loss, tmp_path):
    node, data = gateways.node, random.Random(loss).randbytes(1000 if loss == "the only block" else LARGE_BYTES)
    md5 = hashlib.md5(data, usedforsecurity=False).hexdigest()
    await put(node, "photos/good", b"good")
    if loss == "all blocks":
        await put_only_the_name(node, "photos/bad", data, tmp_path / "other")
    else:
        await put_and_lose_last_leaf(node, "photos/bad", data)
    page = await page_of(node)

    async def heads(name):
        link = urlsplit((await run(node, "link_add", {"path": "photos"}))["url"]).path
        root = cid.to_text((await node.tree.stat(f"photos/{name}")).cid)
        answers = {
            "webdav": await gateways.webdav("HEAD", f"photos/{name}"),
            "s3": await gateways.s3("HEAD", f"photos/{name}"),
            "attributes": await gateways.s3("GET", f"photos/{name}?attributes", **{"x-amz-object-attributes": "ETag"}),
            "page": await page.ask("HEAD", f"/content/photos/{name}"),
            "link": await Client(page.port).ask("HEAD", f"{link}/{name}?download"),
            "ipfs": await Client(gateways.ports["ipfs"]).ask("HEAD", f"/ipfs/{root}?filename=a.jpg"),
        }
        return {entrance: answer.status for entrance, answer in answers.items()}

    refused = await heads("bad")
    assert refused.pop("ipfs") == (503 if loss == "the last leaf" else 404), "it has always refused a missing root"
    assert set(refused.values()) == {503}, str(refused)
    assert set((await heads("good")).values()) == {200}
    listing = (await gateways.webdav("PROPFIND", "photos", Depth="1")).text
    assert f'"{md5}"' in listing and f"MD5:{md5}" not in listing and listing.count("MD5:") == 1
    assert f"MD5:{md5}" not in (await gateways.webdav("PROPFIND", "photos/bad", Depth="0")).text
    assert md5 in (await gateways.s3("GET", "photos?list-type=2")).text

    assert (await gateways.s3("PUT", "photos/bad", data)).status == 200
    repaired = await heads("bad")
    assert set(repaired.values()) == {200}, str(repaired)
    assert await whole(node, "photos/bad") == data
    await until(lambda: not node.engine.damage(clock()))
    assert f"MD5:{md5}" in (await gateways.webdav("PROPFIND", "photos", Depth="1")).text


async def test_a_file_that_was_repaired_on_another_machine_is_not_refused(tmp_path, monkeypatch):
    home, data = Home(tmp_path), random.Random(1).randbytes(LARGE_BYTES)
    async with home.node("attic") as attic, home.node("cellar") as cellar:
        await until(lambda: know_each_other(attic, cellar))
        await put_only_the_name(attic, "bad", data, tmp_path / "other")
        root, damage = (await attic.tree.stat("bad")).cid, attic.tree.known_damage
        with pytest.raises(UnavailableError):
            await damage.check_readable(root)
        monkeypatch.setattr(damage, "roots", lambda: {root})  # the engine has not noticed the repair yet
        await put(cellar, "bad", data)
        await damage.check_readable(root)


@pytest.fixture
def rclone(gateways, tmp_path):
    """Return a function that runs rclone with the remotes `webdav:` and `s3:`, and returns its exit code and log."""
    program = tool("rclone", "apt-get install rclone")
    settings = {
        "WEBDAV_TYPE": "webdav", "WEBDAV_VENDOR": "owncloud", "WEBDAV_URL": f"http://127.0.0.1:{gateways.ports['webdav']}",
        "WEBDAV_HEADERS": "Authorization," + next(iter(sign_in("all", gateways.secret).values())),
        "S3_TYPE": "s3", "S3_PROVIDER": "Other", "S3_ENDPOINT": f"http://127.0.0.1:{gateways.ports['s3']}",
        "S3_ACCESS_KEY_ID": "all", "S3_SECRET_ACCESS_KEY": gateways.secret,
    }  # fmt: skip
    env = {"HOME": str(tmp_path)} | {f"RCLONE_CONFIG_{name}": value for name, value in settings.items()}

    async def run_rclone(*arguments):
        words = [*map(str, arguments), "-v", "--retries", "1", "--low-level-retries", "1"]
        process = await asyncio.create_subprocess_exec(program, *words, env=env, stderr=asyncio.subprocess.PIPE)
        _, log = await asyncio.wait_for(process.communicate(), LIMIT_SECONDS)
        return process.returncode, log.decode()

    return run_rclone


@pytest.mark.parametrize("remote", ["webdav", "s3"])
async def test_rclone_finds_replaces_and_deletes_an_unreadable_file(gateways, rclone, remote, tmp_path):
    node, folder, target = gateways.node, tmp_path / "photos", f"{remote}:photos"
    folder.mkdir()
    for name in ("same", "changed", "deleted"):
        (folder / name).write_bytes(random.Random(name).randbytes(LARGE_BYTES))
        os.utime(folder / name, (DATE, DATE))
        await put_and_lose_last_leaf(node, f"photos/{name}", (folder / name).read_bytes())

    if remote == "webdav":
        assert "3 hashes could not be checked" in (await rclone("check", folder, target))[1]
    else:
        code, log = await rclone("copy", folder, target)
        assert code == 1 and "Failed to read metadata: ServiceUnavailable" in log
    assert (await rclone("check", "--download", folder, target))[0] == 1

    assert (await rclone("delete", target, "--include", "deleted"))[0] == 0
    (folder / "deleted").unlink()
    assert [item.name for item in await node.tree.list("photos")] == ["changed", "same"]

    (folder / "changed").write_bytes(b"new")
    assert (await rclone("copy", folder, target, "--include", "changed"))[0] == 0
    assert await whole(node, "photos/changed") == b"new"

    await put_and_lose_last_leaf(node, "photos/single", single := random.Random("single").randbytes(LARGE_BYTES))
    (tmp_path / "single").write_bytes(single)
    assert (await rclone("copyto", "--no-check-dest", tmp_path / "single", f"{target}/single"))[0] == 0
    assert await whole(node, "photos/single") == single

    assert (await rclone("move", "--ignore-times", folder, target))[0] == 0
    assert not list(folder.iterdir())
    assert await whole(node, "photos/same") == random.Random("same").randbytes(LARGE_BYTES)

"""A key with only the scope `add` changes nothing that is stored. Keys of earlier releases keep their rights."""

import json
from urllib.parse import urlsplit

import pytest
from page.client import Client
from page.nodes import running
from pools.home_nodes import whole

from ralnode.control.commands.registry import run

pytestmark = pytest.mark.slow


async def new_key(node, scope):
    return (await run(node, "token", {"action": "add", "name": scope, "scopes": [scope]}))["secret"]


async def upload(node, key, query, data):
    return await Client(urlsplit(node.engine.me.page_url).port, key).ask("PUT", f"/api/v1/upload?{query}", data)


async def test_a_new_key_neither_replaces_a_file_nor_sets_copies_even_after_a_restart(tmp_path):
    async with running(tmp_path, "attic") as node:
        key = await new_key(node, "add")
        assert (await upload(node, key, "name=a&replace=yes", b"first")).status == 201
    async with running(tmp_path, "attic") as node:
        for query, data in (("name=a&replace=yes", b"other"), ("name=a&copies=1", b"first"), ("name=b&copies=1", b"")):
            refused = await upload(node, key, query, data)
            assert refused.status == 403 and "admin" in refused.text
        assert (await upload(node, key, "name=a", b"other")).json["name"] == "a (2)"
        assert await whole(node, "a") == b"first"
        assert (await upload(node, await new_key(node, "admin"), "name=a&replace=yes", b"new")).status == 201
        assert await whole(node, "a") == b"new"


async def test_a_key_of_an_earlier_release_keeps_its_rights(tmp_path):
    async with running(tmp_path, "attic") as node:
        key = await new_key(node, "add")
    (file,) = tmp_path.rglob("page.json")
    (token,) = json.loads(file.read_text())["tokens"]
    assert token.keys() == {"id", "name", "scopes", "created_unix_ms", "expires_unix_ms", "digest"}, "as in 0.2.0"
    file.write_text(json.dumps({"tokens": [token]}))
    async with running(tmp_path, "attic") as node:
        await new_key(node, "view")  # the file is written anew
    async with running(tmp_path, "attic") as node:
        for data in (b"first", b"second"):
            assert (await upload(node, key, "name=a&replace=yes&copies=1", data)).status == 201
        assert await whole(node, "a") == b"second"

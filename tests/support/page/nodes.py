"""Helpers for the tests of the web page: run a real node in the test's process and sign in to its page."""

from __future__ import annotations

import html
import re
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from pools.home_nodes import Home

from page.client import Answer, Client, signed_in
from ralnode.api import NO_FACTS, Facts
from ralnode.control.commands.registry import run
from ralnode.node.node import Node

"""The time limit for one step on a very busy machine. A step usually takes one second."""


def running(folder: Path, name: str, code: str = "", capacity: str = "60 MB") -> AbstractAsyncContextManager[Node]:
    """Return a context in which a node runs without the plugins that speak to the LAN. With `code` it joins that pool."""
    home = Home(folder)
    home.code = code
    return home.node(name, capacity)


async def page_of(node: Node) -> Client:
    """Return a client that is signed in to the node's page as an admin."""
    page = node.pages[0].service
    link = (await page.administer("link", {}))["link"]  # type: ignore[attr-defined]
    port = int(page.url.split(":")[2].partition("/")[0])
    return await signed_in(Client(port), link)


async def put(node: Node, path: str, data: bytes, facts: Facts = NO_FACTS) -> None:
    async def pieces() -> AsyncIterator[bytes]:
        yield data

    await node.api.tree.put(path, [await node.api.tree.stage(pieces())], facts)


async def share(node: Node, path: str, **more: Any) -> str:
    """Return the path of the new link's URL."""
    return urlsplit((await run(node, "link_add", {"path": path, **more}))["url"]).path


def href(answer: Answer, text: str) -> str:
    """Return the target of the first link whose text begins so."""
    found = re.search(rf'href="([^"]*)"[^>]*>{re.escape(html.escape(text))}', answer.text)
    assert found, answer.text
    return html.unescape(found[1])

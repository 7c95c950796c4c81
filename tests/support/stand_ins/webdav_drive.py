"""The WebDAV gateway on a real socket, over a tree in memory."""

import asyncio
import base64
import http.client
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlsplit
from xml.etree import ElementTree

from waits import LIMIT_SECONDS

from ralnode.api import ProgramKey
from ralnode_gateway_webdav.options import WebdavOptions
from ralnode_gateway_webdav.server import WebdavGateway
from stand_ins.memory_node import MemoryNode

SECRET = "geheim"
KEYS = (
    ProgramKey("ann", SECRET, "write"),
    ProgramKey("eve", SECRET, "write"),
    ProgramKey("tv", SECRET, "read"),
    ProgramKey("camera", SECRET, "write", "photos/camera"),
)


class Answer(NamedTuple):
    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def hrefs(self) -> list[str]:
        return [str(each.text) for each in ElementTree.fromstring(self.body).iterfind("{DAV:}response/{DAV:}href")]

    def value(self, name: str) -> str | None:
        """Of a property that was found; its text."""
        for group in ElementTree.fromstring(self.body).iterfind("{DAV:}response/{DAV:}propstat"):
            found = group.find(f"{{DAV:}}prop/{name}")
            if found is not None and "200" in (group.findtext("{DAV:}status") or ""):
                return "".join(found.itertext())
        return None


class Drive:
    """The gateway and a client of it, with one connection."""

    def __init__(self, folder: Path, options: WebdavOptions) -> None:
        self.node = MemoryNode(KEYS)
        self.gateway = WebdavGateway(self.node.context(folder), options)
        self._connection: http.client.HTTPConnection | None = None

    @property
    def port(self) -> int:
        return int(self.gateway.url.rsplit(":", 1)[1])

    async def ask(self, method: str, path: str, body: Any = None, user: str = "ann", **headers: str) -> Answer:
        """`path` is sent as it is; of the names of headers `_` becomes `-`."""
        given = {name.replace("_", "-"): value for name, value in headers.items()}
        return await asyncio.to_thread(self._ask, method, path, body, {**sign_in(user), **given})

    def _ask(self, method: str, path: str, body: Any, headers: dict[str, str]) -> Answer:
        if self._connection is None:
            self._connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=LIMIT_SECONDS)
        self._connection.request(method, path, body.encode() if isinstance(body, str) else body, headers)
        answer = self._connection.getresponse()
        return Answer(answer.status, {name.lower(): value for name, value in answer.getheaders()}, answer.read())

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()


def request(method: str, url: str, body: bytes | None, user: str, password: str) -> tuple[int, bytes]:
    """To any drive."""
    parts = urlsplit(url)
    connection = http.client.HTTPConnection(parts.netloc, timeout=LIMIT_SECONDS)
    with closing(connection):
        connection.request(method, parts.path, body, sign_in(user, password))
        answer = connection.getresponse()
        return answer.status, answer.read()


def sign_in(user: str, password: str = SECRET) -> dict[str, str]:
    return {"authorization": f"Basic {base64.b64encode(f'{user}:{password}'.encode()).decode()}"}

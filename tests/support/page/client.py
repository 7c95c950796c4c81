"""A raw HTTP client of the status page with a browser's cookies, and a node that records what it is told."""

from __future__ import annotations

import asyncio
import http.client
import json
import logging
import random
import time
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from waits import LIMIT_SECONDS, free_port

from page.status import ScriptedNode, ScriptedTree, status
from ralnode.api import (
    ClusterStatus,
    Condition,
    Content,
    Context,
    EventLine,
    Listed,
    NotFoundError,
    Settings,
    StorageFullError,
)
from ralnode.api.damaged import DamagedPage
from ralnode.api.policy import Policy
from ralnode.api.tree_answers import BroughtBackAnswer, LogAnswer, PolicyAnswer, RemovedAnswer, TrashAnswer
from ralnode.dag import cid
from ralnode.testing.fake_identity import FakeIdentity
from ralnode_ui_web.options import WebOptions
from ralnode_ui_web.server import WebUi


@dataclass(frozen=True, slots=True)
class Answer:
    status: int
    headers: Mapping[str, str]
    """Names in small letters."""
    cookies: tuple[str, ...]
    body: bytes

    @property
    def text(self) -> str:
        return self.body.decode()

    @property
    def json(self) -> Any:
        return json.loads(self.body)


class Client:
    """One browser (or program). Nothing is sent that a test does not ask for but Host and cookies."""

    def __init__(self, port: int, token: str = "") -> None:
        self.port = port
        self.cookies: dict[str, str] = {}
        self._token = token

    async def ask(self, method: str, path: str, body: bytes | None = None, **headers: str) -> Answer:
        """`headers` with _ for -; Host may be among them."""
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        return await asyncio.to_thread(self._ask, method, path, body, named)

    async def get(self, path: str, **headers: str) -> Answer:
        return await self.ask("GET", path, **{"Accept": "text/html", **headers})

    async def post(self, path: str, fields: Mapping[str, Any] | None = None, **headers: str) -> Answer:
        """As a form of the page."""
        body = urlencode(fields or {}, doseq=True).encode()
        return await self.ask(
            "POST", path, body,
            **{"Origin": self.origin, "Content_Type": "application/x-www-form-urlencoded", "Accept": "text/html", **headers},
        )  # fmt: skip

    async def send(self, path: str, table: Mapping[str, Any], **headers: str) -> Answer:
        """As a program: JSON."""
        return await self.ask("POST", path, json.dumps(table).encode(), Content_Type="application/json", **headers)

    @property
    def origin(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    def _ask(self, method: str, path: str, body: bytes | None, headers: dict[str, str]) -> Answer:
        sent = {"Host": f"127.0.0.1:{self.port}", **headers}
        if self.cookies:
            sent.setdefault("Cookie", "; ".join(f"{name}={value}" for name, value in self.cookies.items()))
        if self._token:
            sent.setdefault("Authorization", f"Bearer {self._token}")
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=LIMIT_SECONDS)
        try:
            connection.request(method, path, body, headers=sent)
            answer = connection.getresponse()
            data = answer.read()
        finally:
            connection.close()
        cookies = tuple(answer.headers.get_all("set-cookie", []))
        for line in cookies:
            name, _, value = line.partition(";")[0].partition("=")
            self.cookies[name] = value
            if "Max-Age=0" in line:
                del self.cookies[name]
        return Answer(answer.status, {k.lower(): v for k, v in answer.getheaders()}, cookies, data)


class FakeFile:
    """A `Reading` of bytes."""

    kind, target, mtime_ms, is_executable = "file", "", 0, False

    def __init__(self, name: str, data: bytes) -> None:
        self.name = name
        self.data = data
        self.cid = cid.make(cid.RAW, data)
        self.size_bytes = len(data)

    async def read(self, offset: int = 0, length: int | None = None) -> AsyncIterator[bytes]:
        stop = self.size_bytes if length is None else offset + length
        for start in range(offset, stop, 1000):
            yield self.data[start : min(stop, start + 1000)]


class FakeFolder:
    kind, target, size_bytes, mtime_ms, is_executable = "directory", "", 0, 0, False

    def __init__(self, name: str, children: Mapping[str, FakeFile | FakeFolder]) -> None:
        self.name = name
        self.children = children
        self.cid = cid.make(cid.DAG_PB, name.encode())

    async def entries(self) -> AsyncIterator[Listed]:
        for name, each in self.children.items():
            yield Listed(name, each.cid, each.size_bytes, each.kind == "directory")

    async def child(self, listed: Listed) -> FakeFile | FakeFolder:
        return self.children[listed.name]


@dataclass
class Call:
    name: str
    params: Mapping[str, Any]
    node: str | None


class RecordingTree(ScriptedTree):
    """Records the page's actions under the names of the commands that do the same."""

    async def remove(self, path: str) -> RemovedAnswer:
        await self.delete(path)
        return RemovedAnswer(path, 1, 1)

    async def restore(self, path: str, *, trash_later: bool = False, partial: bool = False) -> BroughtBackAnswer:
        chosen = {name: True for name, is_on in (("trash_later", trash_later), ("partial", partial)) if is_on}
        self.node.calls.append(Call("undelete", {"path": path, **chosen}, None))
        return BroughtBackAnswer(path, 1, 1)

    async def empty_trash(self, path: str) -> RemovedAnswer:
        self.node.calls.append(Call("empty_trash", {"path": path} if path else {}, None))
        return RemovedAnswer(path, 1, 1)

    async def damaged(self, path: str, start: str, limit: int) -> DamagedPage:
        return DamagedPage(path, 0)

    async def history(self, path: str) -> LogAnswer:
        return LogAnswer(path, ())

    async def trash(self, folder: str, limit: int = 1000, words: str = "") -> TrashAnswer:
        return TrashAnswer(folder, (), 0, 0)

    async def policy(self, path: str) -> PolicyAnswer:
        return PolicyAnswer(path, Policy())


@dataclass
class RecordingNode(ScriptedNode):
    """Answers commands as the real one would in the simplest case."""

    now: ClusterStatus | None = field(default_factory=lambda: status(3, 2))
    room_bytes: int = 10**9

    def __post_init__(self) -> None:
        super().__init__(self.now)
        self.calls: list[Call] = []
        self.notes: list[str] = []
        self.added: list[tuple[Content, bytes]] = []
        self.things: dict[str, FakeFile | FakeFolder] = {}
        self.partial: dict[tuple[str, int, int], int] = {}
        self.refusal = ""
        self.one_copy_helps = False
        self.tree = RecordingTree(self)
        self.cached: dict[tuple[str, bytes], bytes] = {}

    async def load_cached(self, owner: str, name: bytes) -> bytes | None:
        return self.cached.get((owner, name))

    async def save_cached(self, owner: str, name: bytes, data: bytes) -> None:
        self.cached[owner, name] = data

    @property
    def changing_calls(self) -> list[Call]:
        calls = (t for t in self.calls if t.params not in ({}, {"action": "progress"}))
        return [t for t in calls if t.name not in ("preview", "preview_mv", "plan", "plan_why", "list")]

    async def command(self, name: str, params: Mapping[str, Any], node: str | None = None) -> Mapping[str, Any]:
        if name in ("metrics", "usage_history", "planners", "holdings", "space", "latest_files", "jobs.list"):
            return await super().command(name, params, node)
        if name == "renamed_path":
            return await super().command(name, params, node)
        if name in ("left_out", "watched_originals"):
            raise NotFoundError(f"there is no command {name!r}")  # as a node of 636bb0d answers
        self.calls.append(Call(name, dict(params), node))
        assert self.now is not None
        who = next((n.name for n in self.now.nodes if n.id == (node or params.get("node"))), "attic")
        match name:
            case "preview":
                lines = [f"would {params['action']}"]
                refusal = "" if self.one_copy_helps and params.get("one_copy") else self.refusal
                return {
                    "lines": lines, "warnings": [], "refusal": refusal, "one_copy_helps": bool(refusal) and self.one_copy_helps,
                    "target": who,
                }  # fmt: skip
            case "capacity":
                known = {
                    "node": who,
                    "capacity_bytes": 10**12,
                    "used_bytes": 10**12 - self.room_bytes,
                    "reserved_bytes": 0,
                    "pool_gain_text": "",
                }
                return known | dict(params)
            case "preview_mv":
                return {"notes": [], "exposed": []}
            case "mv":
                if not params["into_folder"]:
                    await self.tree.move(params["old"], params["new"], Condition(is_absent=True))
                return {**params, "warning": "", "notes": []}
            case "rm":
                return {"path": params["path"], "keep_seconds": [0 if params.get("now") else 86_400]}
            case "token":
                return {"secret": "abc", "sign_in": [], "tokens": []}
            case "user_reset":
                raise NotFoundError("this link has ended")
            case "user_reset_link":
                return {**params, "url": "/sign-in/reset?code=abc", "expires_unix_ms": 1, "notes": []}
            case "user_list":
                return {"users": []}
            case "user_add" | "user_set" | "user_remove":
                return {"user": params, "notes": []}
            case "link_add":
                link = {"id": "0" * 12, "path": params["path"], "expires_unix_ms": 1, "url": "/s/a"}
                return link | {"warning": "", "notes": []}
            case "notify_list":
                return {"targets": [], "delay_seconds": 600}
            case "notify_add" | "notify_test" | "notify_remove":
                return {"address": "ntfy://example.org/***"}
            case "link_list":
                return {"links": []}
            case "snapshot_list":
                return {"snapshots": [], "only_bytes": 0}
            case "snapshot_add" | "snapshot_remove":
                return {"snapshot": dict(params), "notes": []}
            case "link_remove":
                return {"id": "0" * 12, "path": "film"}
            case "invite":
                return {"code": "ral1abc", "group": "home"}
            case "drain":
                return {"node": who, "draining": params["draining"], "is_done": False}
            case "verify":
                return {"node": who, "state": "running"}
            case "share":
                return {**params, "unheard": ""}
            case "plan_why":
                return {
                    "node": who, "name": "film", "index": params["index"], "leaf_count": 10, "planner": "test", "lines": ["because"],
                    "wanted_here": True, "stored_here": True, "holders": [], "there": [],
                }  # fmt: skip
            case _:
                return {"node": who}

    def program_keys(self) -> Mapping[str, Any]:
        return {}

    def note(self, level: str, text: str) -> None:
        self.notes.append(text)
        assert self.now is not None
        self.now = replace(self.now, events=(*self.now.events[-999:], EventLine(1, level, text)))

    async def add(self, content: Content, pieces: AsyncIterator[bytes], **_conditions: Any) -> Mapping[str, Any]:
        if content.size_bytes > self.room_bytes:
            raise StorageFullError(f"cannot add {content.name}: it does not fit. Nothing was stored")
        data = b"".join([piece async for piece in pieces])
        self.added.append((content, data))
        return {"root": "bafkreitest", "name": content.name, "size_bytes": content.size_bytes, "leaf_count": 1}

    async def resume_offset(self, content: Content) -> int:
        return self.partial.get((content.name, content.size_bytes, content.mtime_ns), 0)

    async def open(self, reference: str) -> Any:
        if reference not in self.things:
            raise NotFoundError("nothing here is called so")
        return self.things[reference]


class Web:
    """A page of a recording node on a free port."""

    def __init__(self, folder: Path, **options: Any) -> None:
        self.folder = folder
        self.node = RecordingNode()
        settings = Settings("attic", "home", "", folder, "127.0.0.1", 0, 0, free_port(), 0, 0, ())
        context = Context(settings, FakeIdentity("attic"), self.node, logging.getLogger("t"), random.Random(1), 1)  # type: ignore[arg-type]
        self.ui = WebUi(context, WebOptions(**options))

    @property
    def port(self) -> int:
        return self.ui._listener.port

    def client(self, token: str = "") -> Client:
        return Client(self.port, token)

    def reader(self) -> Client:
        """Signed in as a viewer, although the page has no password."""
        made = self.client()
        made.cookies[f"ralnode-{self.port}"] = self.ui._auth.sessions.begin("viewer", time.monotonic(), None, "http")
        return made

    async def admin(self) -> Client:
        """Signed in by a one-time link."""
        return await signed_in(self.client(), (await self.ui.administer("link", {}))["link"])

    async def viewer(self) -> Client:
        """Signed in by the viewer's password."""
        await self.ui.administer("password", {"role": "viewer", "password": "only looking"})
        made = self.client()
        await made.get("/sign-in")
        assert (await made.post("/sign-in", {"role": "viewer", "password": "only looking"})).status == 303
        await made.get("/machines")
        return made

    async def token(self, *scopes: str) -> Client:
        table = {"name": "t" + "-".join(scopes), "scopes": scopes, "days": 1}
        return self.client((await self.ui.administer("add_token", table))["token"])


async def signed_in(client: Client, link: str) -> Client:
    """Opens a one-time link and presses its button."""
    path = link.partition(f":{client.port}")[2]
    await client.get(path)
    answer = await client.post("/sign-in/link", {"code": path.partition("code=")[2]})
    assert answer.status == 303, answer.text
    await client.get("/account")
    return client

"""The holder of a lock can still save when the gateway has lost the lock, but never over somebody else's save."""

import json
import uuid
from contextlib import AsyncExitStack
from dataclasses import replace

import pytest
from pools.home_nodes import Home
from stand_ins.webdav_drive import Drive
from waits import free_port

from ralnode.api import Facts
from ralnode_gateway_webdav import claims
from ralnode_gateway_webdav.lock_tokens import Terms, token_for
from ralnode_gateway_webdav.options import WebdavOptions
from ralnode_gateway_webdav.properties import OTHERS

WISH = '<lockinfo xmlns="DAV:"><lockscope><{}/></lockscope><locktype><write/></locktype></lockinfo>'
DATE = '<propertyupdate xmlns="DAV:"><set><prop><lastmodified>1000</lastmodified></prop></set></propertyupdate>'
DOC = "/home/work/doc"
on_a_node = pytest.mark.parametrize("office", [pytest.param("node", marks=pytest.mark.slow)], indirect=True)
on_both_trees = pytest.mark.parametrize(
    "office", ["memory", pytest.param("node", marks=pytest.mark.slow)], indirect=True
)


class Office:
    """A tree with one document, and the gateways that serve it. Requests go to the newest one."""

    def __init__(self, folder, tree):
        self.folder, self.tree, self.drives = folder, tree, []

    async def restart(self):
        drive = Drive(self.folder, WebdavOptions(port=free_port()))
        self.tree = drive.node.tree = self.tree or drive.node.tree
        await drive.gateway.start()
        self.drives.append(drive)

    async def ask(self, method, path, body=None, token="", **headers):
        """Return the status of a request that submits a token for its own path."""
        condition = {"if": f"({token})"} if token else {}
        return (await self.drives[-1].ask(method, path, body, **condition, **headers)).status

    async def lock(self, path=DOC, scope="exclusive", **headers):
        return (await self.drives[-1].ask("LOCK", path, WISH.format(scope), **headers)).headers["lock-token"]

    async def read(self, path=DOC):
        return (await self.drives[-1].ask("GET", path)).body

    async def save_elsewhere(self, path=DOC, facts=None):
        async def content():
            yield b"eve"

        await self.tree.put(path[1:], [await self.tree.stage(content())], facts or Facts())

    async def open(self):
        await self.restart()
        await self.tree.make_folder("home/work")
        assert await self.ask("PUT", DOC, b"first") == 201
        assert await self.ask("PUT", "/home/tmp", b"temporary") == 201

    async def close(self):
        for drive in self.drives:
            drive.close()
            await drive.gateway.stop()


@pytest.fixture
async def office(request, tmp_path):
    async with AsyncExitStack() as stack:
        tree = None
        if getattr(request, "param", "memory") == "node":
            tree = (await stack.enter_async_context(Home(tmp_path).node("attic"))).api.tree
        found = Office(tmp_path, tree)
        stack.push_async_callback(found.close)
        await found.open()
        yield found


def changes(token):
    """Return each request that destroys or moves the document, as its method, path, body and headers."""
    tagged = {"if": f"<{DOC}> ({token})"}
    return [
        ("PUT", DOC, b"ann", tagged),
        ("PUT", DOC, b"ann", {"if": f"({token}) (Not <DAV:no-lock>)"}),
        ("PROPPATCH", DOC, DATE, tagged),
        ("DELETE", DOC, None, tagged),
        ("MOVE", DOC, None, {"destination": "/home/backup", **tagged}),
        ("MOVE", "/home/tmp", None, {"destination": DOC, **tagged}),
        ("COPY", "/home/tmp", None, {"destination": DOC, **tagged}),
        ("DELETE", "/home/work", None, tagged),
        ("MOVE", "/home/work", None, {"destination": "/home/old", **tagged}),
        ("MOVE", "/home/tmp", None, {"destination": "/home/work", **tagged}),
    ]


@on_both_trees
@pytest.mark.parametrize("path", [DOC, "/home/work/new"])
async def test_a_document_is_saved_in_every_way_between_restarts(office, path):
    token = await office.lock(path)
    for content in (b"small", bytes(range(256)) * 9000, b""):
        await office.restart()
        assert await office.ask("PUT", path, content, token) == 204
        assert await office.ask("PROPPATCH", path, DATE, token) == 207
        assert await office.read(path) == content
    for method in ("COPY", "MOVE"):
        await office.restart()
        await office.ask("PUT", "/home/tmp", method)
        assert await office.ask(method, "/home/tmp", destination=path, **{"if": f"<{path}> ({token})"}) == 204
        assert await office.read(path) == method.encode()
    await office.restart()
    assert await office.ask("PUT", path, b"last", token) == 204
    assert await office.ask("DELETE", path, token=token) == 204
    assert await office.ask("PUT", path, b"again", token) == 412


async def test_an_expired_lock_still_saves(office, monkeypatch):
    monkeypatch.setattr("ralnode_gateway_webdav.call.SECONDS_MAX", 0)
    token = await office.lock()
    assert await office.ask("PUT", DOC, b"ann", token) == 204
    assert await office.ask("PUT", DOC, b"eve", user="eve") == 204
    assert await office.ask("PUT", DOC, b"ann", token) == 412


async def test_a_refreshed_lock_keeps_others_out_again_until_it_is_released(office):
    token = await office.lock()
    await office.restart()
    assert await office.ask("LOCK", DOC, token=token) == 200
    assert await office.ask("PUT", DOC, b"eve", user="eve") == 423
    assert await office.ask("PUT", DOC, b"ann", token) == 204
    await office.restart()
    assert [await office.ask("UNLOCK", DOC, lock_token=token) for _ in range(2)] == [204, 409]
    assert [await office.ask(method, DOC, token=token) for method in ("LOCK", "PUT")] == [412, 412]


@on_both_trees
async def test_new_attributes_from_somebody_else_are_no_save(office):
    token = await office.lock()
    for content in (b"second", b"third"):
        await office.restart()
        await office.tree.set_facts(DOC[1:], Facts(5000, mode=0o600))
        assert await office.ask("PUT", DOC, content, token) == 204


@on_a_node
@pytest.mark.parametrize("state", ["held", "lost", "refreshed"])
async def test_a_token_never_destroys_the_save_of_somebody_else(office, state):
    token = await office.lock()
    assert await office.ask("PUT", DOC, b"ann", token) == 204
    if state != "held":
        await office.restart()
    if state == "refreshed":
        assert await office.ask("LOCK", DOC, token=token) == 200
    await office.save_elsewhere(facts=Facts(meta=(await office.tree.stat(DOC[1:])).facts.meta))  # as old releases may
    for method, path, body, headers in changes(token):
        assert await office.ask(method, path, body, **headers) == 412, (method, path)
    assert await office.ask("LOCK", DOC, token=token) == (412 if state == "lost" else 200)
    assert await office.ask("UNLOCK", DOC, lock_token=token) == 204
    assert await office.read() == b"eve"


@on_a_node
async def test_a_save_just_before_the_commit_is_noticed(office, monkeypatch):
    for number in range(len(changes(""))):
        await office.ask("PUT", DOC, b"first")
        token = await office.lock()
        await office.restart()
        method, path, body, headers = changes(token)[number]
        name = {"PROPPATCH": "update_facts"}.get(method, method.lower())
        commit = getattr(office.tree, name)

        async def overtaken(*arguments, commit=commit, **options):
            monkeypatch.undo()
            same_etag = Facts(etag=(await office.tree.stat(DOC[1:])).facts.etag)
            await office.save_elsewhere(facts=same_etag)
            return await commit(*arguments, **options)

        monkeypatch.setattr(office.tree, name, overtaken)
        assert await office.ask(method, path, body, **headers) == 412, (method, path)
        assert await office.read() == b"eve"


async def test_a_token_counts_only_for_its_user_and_path(office):
    token = await office.lock()
    await office.restart()
    await office.ask("PUT", "/home/work/twin", b"first")
    for path, user in ((DOC, "eve"), ("/home/work/twin", "ann")):
        assert [await office.ask(method, path, None, token, user=user) for method in ("PUT", "LOCK")] == [412, 412]
        assert await office.ask("UNLOCK", path, user=user, lock_token=token) == 409
    for other in (token.replace("/x", "/s"), f"<urn:uuid:{uuid.uuid4()}>"):
        assert await office.ask("PUT", DOC, b"ann", other) == 412


async def test_a_made_up_token_locks_nothing_beyond_the_rights_of_its_user(office):
    await office.ask("PUT", "/photos/camera/a", b"x", user="camera")
    for folder in ("", "photos", "photos/camera"):
        token = token_for(Terms(folder, "camera", is_deep=True, is_exclusive=True), uuid.uuid4())
        assert await office.ask("LOCK", "/photos/camera/a", token=f"<{token}>", user="camera") == 412
    assert await office.ask("PUT", "/photos/camera/a", b"ann") == 204


@pytest.mark.parametrize(
    ("own", "path", "other", "status"),
    [
        ("exclusive", DOC, "shared", 412),
        ("shared", DOC, "exclusive", 412),
        ("exclusive", "/home", "exclusive", 412),
        ("shared", DOC, "shared", 204),
    ],
)
async def test_a_lost_lock_yields_to_a_conflicting_one(office, own, path, other, status):
    token = await office.lock(scope=own)
    await office.restart()
    await office.lock(path, other, user="eve")
    assert await office.ask("PUT", DOC, b"ann", token) == status
    assert await office.ask("PUT", DOC, b"ann", **{"if": f"({token}) (Not <DAV:no-lock>)"}) in (status, 423)
    assert await office.ask("LOCK", DOC, token=token) == (200 if status == 204 else 412)


async def test_the_holders_of_shared_locks_overwrite_each_other_only_while_the_locks_last(office):
    tokens = {user: await office.lock(scope="shared", user=user) for user in ("ann", "eve")}
    for user, token in tokens.items():
        assert await office.ask("PUT", DOC, user, token, user=user) == 204
    await office.restart()
    assert [await office.ask("PUT", DOC, user, token, user=user) for user, token in tokens.items()] == [412, 204]


@on_a_node
async def test_the_lock_of_a_folder_saves_each_file_that_nobody_else_has_saved(office, monkeypatch):
    monkeypatch.setattr(claims, "_PAGE", 1)
    await office.ask("PUT", "/home/work/dated", b"x")
    await office.ask("PUT", "/home/work/last", b"x")
    token = await office.lock("/home")
    await office.restart()
    await office.save_elsewhere()
    await office.save_elsewhere("/home/work/hers")
    assert await office.ask("PROPPATCH", "/home/work/dated", DATE, user="eve") == 207
    for _ in range(2):
        for name in ("last", "dated", "new"):
            assert await office.ask("PUT", f"/home/work/{name}", b"ann", token) in (201, 204), name
        for method, path in (("PUT", DOC), ("PUT", "/home/work/hers"), ("DELETE", "/home/work")):
            assert await office.ask(method, path, token=token) == 412
        assert await office.ask("LOCK", "/home/work/new", token=token) == 200
    assert await office.ask("PUT", "/home/work/new", b"eve", user="eve") == 423
    assert await office.read() == b"eve"


@on_both_trees
async def test_a_token_does_not_follow_a_renamed_folder(office):
    token = await office.lock()
    await office.restart()
    assert await office.ask("MOVE", "/home/work", destination="/home/old", **{"if": f"<{DOC}> ({token})"}) == 201
    await office.restart()
    assert await office.ask("PUT", DOC, b"ann", token) == 409
    await office.ask("MKCOL", "/home/work")
    assert [await office.ask("PUT", path, b"ann", token) for path in (DOC, "/home/old/doc")] == [412, 412]


async def test_a_lost_lock_holds_for_another_spelling(office):
    token = await office.lock("/home/K%C3%B6ln")
    await office.restart()
    assert await office.ask("PUT", "/home/Ko%CC%88ln", b"ann", token) == 204
    assert await office.read("/home/K%C3%B6ln") == b"ann"


@on_both_trees
async def test_a_file_without_room_for_the_mark_is_saved_and_keeps_its_properties(office):
    properties = json.dumps({"a": "x" * 1965})
    await office.tree.update_facts(DOC[1:], lambda item: replace(item.facts, meta={OTHERS: properties}))
    assert await office.ask("PUT", DOC, b"ann", await office.lock()) == 204
    assert (await office.tree.stat(DOC[1:])).facts.meta == {OTHERS: properties}

"""Adding, changing and removing users, and what that does to their sessions, keys and links."""

import asyncio
import re

import pytest
from page.nodes import page_of
from pools.home_nodes import Home, know_each_other, whole
from pools.household import PASSWORD, household
from waits import NEVER_SECONDS, until

from ralnode.access.attempt_limit import AttemptLimit
from ralnode.api import NotFoundError, RalnodeError

pytestmark = pytest.mark.slow


async def status(client, url="/api/v1/files"):
    return (await client.get(url)).status


async def test_bad_users_are_refused_and_nothing_is_changed(house):
    await house.put("docs/a")
    good, before = {"name": "teen", "password": PASSWORD, "write": ["new"]}, dict(house.node.engine.version_vector())
    for change, reason in [
        ({"name": "a.b"}, "cannot be a user's name"), ({"name": "Admin"}, "shared password"),
        ({"password": "short"}, "at least 8"), ({"write": []}, "needs a folder"), ({"admin": True}, "has no folders"),
        ({"write": [""]}, "cannot be a folder"), ({"write": ["a/../b"]}, "cannot be a folder"),
        ({"write": ["docs/a/b"]}, "is a file"), ({"read": ["dosc"]}, "no folder 'dosc'"),
        ({"read": ["new"]}, "two different"), ({"write": ["/"], "read": ["docs"]}, "cannot be read-only"),
        ({"write": ["docs@yesterday"]}, "PATH@TIME"), ({"write": ["ipfs:"]}, "IPFS"),
        ({"write": [".ralnode users"]}, "belong to ralnode"), ({"write": list(map(str, range(33)))}, "at most 32"),
    ]:  # fmt: skip
        with pytest.raises(RalnodeError, match=reason):
            await house.run("user_add", **good | change)
    assert house.node.engine.version_vector() == before and "users" not in house.node.engine.active_features
    await house.run("user_add", **good)
    with pytest.raises(RalnodeError, match="already"):
        await house.run("user_add", **good | {"name": "TEEN"})
    with pytest.raises(RalnodeError, match="not one of the folders"):
        await house.run("user_set", name="teen", revoke=["docs"])


async def test_a_user_uploads_copies_moves_deletes_and_restores_in_any_spelling(house):
    await house.put("photos/p")
    folder, typed = "home/jü@example.org", "home/ju\u0308@example.org"
    teen = await house.add_user("teen", write=[folder], read=["photos"])
    for data in (b"old", b"new"):
        url = "/api/v1/upload?name=a&replace=yes&folder=home/ju%CC%88@example.org"
        assert (await teen.ask("PUT", url, data, Origin=teen.origin)).status == 201
    for url, fields in [
        ("/files/photos", {"do": "copy", "item": "p", "to": typed}),
        ("/actions/move", {"path": f"{typed}/a", "new": f"{typed}/sub/b"}),
        ("/actions/move", {"path": f"{typed}/sub/b", "new": typed}),
        ("/actions/remove", {"path": f"{typed}/b"}),
        ("/actions/undelete", {"path": typed}),
        ("/actions/undelete", {"path": typed, "time": "now"}),
    ]:
        answer = await teen.post(url, {**fields, "confirmed": "yes"})
        assert answer.status == 303, (fields, answer.text)
    assert [await whole(house.node, f"{folder}/{name}") for name in "bp"] == [b"new", b"text"]


async def test_taking_a_right_away_ends_for_good_what_depended_on_it_and_nothing_else(house):
    teen = await house.add_user("teen", write=["own", "shared"])
    links = {each: await house.link(each, user="teen") for each in ("own", "shared")}
    for name, scope, folder in (("own", "write", "own"), ("reads", "read", "shared"), ("writes", "write", "shared")):
        await house.key(name, scope, folder=folder, user="teen")

    async def valid():
        opened = [name for name, url in links.items() if await status(house.browser(), url) == 200]
        return await status(teen), sorted(house.node.api.program_keys()), opened

    await house.run("user_set", name="teen", write=["more"])
    assert await status(teen, "/api/v1/files/more") == 200
    assert await valid() == (200, ["teen.own", "teen.reads", "teen.writes"], ["own", "shared"])
    await house.run("user_set", name="teen", read=["shared"])
    assert await valid() == (401, ["teen.own", "teen.reads"], ["own", "shared"])
    assert (await house.run("user_set", name="teen", revoke=["shared"]))["notes"] == ["This ended 1 key and 1 link."]
    await house.run("user_set", name="teen", write=["shared"])
    assert await valid() == (401, ["teen.own"], ["own"])
    teen = await house.sign_in("Teen")
    await house.run("user_remove", name="teen")
    await house.add_user("teen", write=["own"])
    assert await valid() == (401, [], [])


async def test_the_tokens_keys_and_links_of_an_admin_end_with_the_right(house):
    await house.put("a")
    parent = await house.add_user("parent", admin=True)
    made = await parent.post("/account/tokens", {"name": "script", "scope": "admin"})
    script = house.browser(re.search(r"ral_[\w-]{20,}", made.text)[0])
    assert (await script.post("/account/keys", {"name": "drive", "scope": "write"})).status == 200
    assert (await script.post("/account/links", {"path": "a"})).status == 200
    answer = await house.run("user_set", name="parent", admin=False)
    assert (answer["ended_key_count"], answer["ended_link_count"]) == (1, 1) and "rotate" in answer["notes"][-1]
    await house.run("user_set", name="parent", admin=True)
    assert (await status(script), await status(parent)) == (401, 401)


async def test_a_new_password_signs_out_other_browsers_and_webdav(house):
    teen, other = await house.add_user("teen", write=["own"]), await house.sign_in("teen")
    assert (await house.webdav("teen", PASSWORD, "PUT", "/own/a", b"a")).status == 201
    form = {"password": "another password", "again": "another password"}
    assert (await teen.post("/account/own-password", {**form, "current": "a guess"})).status == 400
    assert (await teen.post("/account/own-password", {**form, "current": PASSWORD})).status == 303
    assert (await status(teen), await status(other)) == (200, 401)
    assert (await house.webdav("teen", PASSWORD, "GET", "/own/a")).status == 401
    assert (await house.webdav("teen", "another password", "GET", "/own/a")).body == b"a"


async def test_removing_a_user_cuts_off_their_upload_and_download(house):
    teen = await house.add_user("teen", write=["own"])
    await house.put("own/film", bytes(60_000_000))
    ((name, value),) = teen.cookies.items()
    head = (
        f" HTTP/1.1\r\nHost: localhost\r\nOrigin: http://localhost\r\nCookie: {name}={value}\r\nConnection: close\r\n"
    )
    (download, asker), (answer, upload) = [await asyncio.open_connection("127.0.0.1", teen.port) for _ in range(2)]
    asker.write(f"GET /content/own/film{head}\r\n".encode())
    upload.write(
        f"PUT /api/v1/upload?folder=own&name=a{head}Expect: 100-continue\r\nContent-Length: 1\r\n\r\n".encode()
    )
    assert b"200" in await download.readline() and b"100" in await answer.readline()
    await house.run("user_remove", name="teen")
    upload.write(b"a")
    assert len(await download.read()) < 60_000_000 and b" 400 " in await answer.read()
    asker.close()
    upload.close()
    assert [each.name for each in await house.tree.list("own")] == ["film"]


async def test_removing_a_user_stops_their_deletion_of_many_files(house, monkeypatch):
    teen, remove = await house.add_user("teen", write=["own"]), house.tree.remove
    for name in "ab":
        await house.put(f"own/{name}")

    async def remove_with_user(path):
        if house.node.users.all():
            await house.run("user_remove", name="teen")
        return await remove(path)

    monkeypatch.setattr(house.tree, "remove", remove_with_user)
    assert (await teen.post("/files/own", {"do": "delete", "item": ["a", "b"]})).status == 403
    assert [each.name for each in await house.tree.list("own")] == ["b"]


async def test_a_stale_form_does_not_give_a_revoked_right_back(house):
    admin, form = await page_of(house.node), {"name": "teen", "password": PASSWORD, "again": PASSWORD}
    assert (await admin.post("/account/users", {**form, "write": "a\r\n /b/ \r\n"})).status == 303
    await house.run("user_set", name="teen", revoke=["b"])
    assert (await admin.post("/account/users/teen", {"was_write": "a\nb", "write": "b\nc"})).status == 303
    assert house.node.users.named("teen").grant.write == ("c",)
    assert (await admin.post("/account/users/teen/remove")).status == 303 and not house.node.users.all()


async def test_once_a_user_has_existed_the_page_always_asks_for_a_sign_in(tmp_path):
    home, settings = Home(tmp_path), '[ui.web]\nview_without_sign_in = "always"\n'
    async with household(home, settings=settings) as house:
        assert await status(house.browser()) == 200
        await house.add_user("teen", write=["own"])
        assert (await status(house.browser()), await status(house.browser(), "/metrics")) == (401, 401)
        assert any("has no effect" in each.text for each in house.node.status().events)
        await house.run("user_remove", name="teen")
    async with household(home, settings=settings) as house:
        assert await status(house.browser()) == 401


async def test_a_removal_wins_over_what_the_user_did_on_a_machine_that_had_not_heard_of_it(tmp_path):
    home = Home(tmp_path)
    async with household(home) as attic:
        async with household(home, "desk") as desk:
            await until(lambda: know_each_other(attic.node, desk.node))
            await attic.add_user("teen", write=["own"])
            await attic.add_user("guest", write=["own", "shared"])
            await until(lambda: len(desk.node.users.all()) == 2)
        await attic.run("user_set", name="guest", revoke=["shared"])
        await attic.run("user_remove", name="teen")
    async with household(home, "desk") as desk:
        for name, folder in (("teen", "own"), ("guest", "shared")):
            await desk.run("user_set", name=name, password="another password")
            await desk.key("late", "write", folder=folder, user=name)
        link = await desk.link("shared", user="guest")
        async with household(home) as attic:
            await attic.node.admin.hint(desk.node.engine.me.addresses)
            await until(lambda: attic.node.engine.version_vector() == desk.node.engine.version_vector())
            for each in (attic, desk):
                assert {name: user.grant.write for name, user in each.node.users.all().items()} == {"guest": ("own",)}
                await each.sign_in("guest", "another password")
                assert not each.node.api.program_keys() and await status(each.browser(), link) == 404
            await desk.run("user_set", name="guest", write=["shared"])
            assert not desk.node.api.program_keys() and await status(desk.browser(), link) == 404


async def test_a_link_with_a_password_shows_nothing_until_it_is_given(house):
    await house.put("rome/colosseum.txt")
    link, other = [await house.link("rome", password=PASSWORD) for _ in range(2)]
    visitor = house.browser()
    for rest in ("", "?download", "?zip", "/colosseum.txt?download", "/colosseum.txt?small", "/missing"):
        answer = await visitor.get(link + rest)
        assert answer.status == 401 and "has a password" in answer.text
    assert (await visitor.post("/s/unlock", {"link": link[3:], "password": "a guess"})).status == 401
    answer = await visitor.post("/s/unlock", {"link": link[3:], "password": PASSWORD}, Origin="null")
    assert answer.headers["location"] == link and f"Path={link}" in answer.cookies[0]
    assert "samesite=lax" in answer.cookies[0].lower()  # a shared link is usually opened from another site
    assert (await visitor.get(f"{link}/colosseum.txt?download")).body == b"text"
    assert await status(visitor, other) == 401
    with pytest.raises(NotFoundError):  # as a plugin that was written for 0.2.0 opens it
        await house.node.api.open_link(link[3:])


async def test_guesses_are_limited_but_a_device_with_an_old_password_locks_nobody_out(tmp_path, monkeypatch):
    take = AttemptLimit.take  # The limit's time stands still, since a busy machine needs seconds for ten guesses.
    monkeypatch.setattr(AttemptLimit, "take", lambda limit, address, _now: take(limit, address, 0.0))
    monkeypatch.setattr("ralnode_gateway_webdav.credentials._BLOCK_SECONDS", NEVER_SECONDS)
    async with household(Home(tmp_path)) as house:
        await house.add_user("teen", write=["own"])

        async def tries(*passwords):
            return {(await house.webdav("teen", each, "GET", "/")).status for each in passwords}

        assert await tries(*["an old password"] * 10) == {401}
        assert await tries(*[PASSWORD] * 10) == {200}
        assert await tries(*map(str, range(10))) == {401, 429}
        assert await tries(PASSWORD) == {429}
        assert await tries("an old password") == {401}  # as for a name that does not exist
        for _ in range(10):
            assert (await house.browser().post("/s/unlock", {"link": "no link"})).status == 303
        form = {"link": (await house.link("own", password=PASSWORD))[3:], "password": "a guess"}
        assert {(await house.browser().post("/s/unlock", form)).status for _ in range(10)} == {401, 429}


async def test_a_name_with_an_accent_works_in_any_spelling_at_every_entrance(house):
    await house.add_user("zoe", write=["other"])
    await house.key("phone", "read", folder="other", user="zoe")
    await house.add_user("Zoe\u0308", write=["own"])
    for name in ("ZOË", "zoe\u0308"):
        assert "zoë" in (await (await house.sign_in(name)).get("/account")).text
        assert (await house.webdav(name, PASSWORD, "PUT", "/own/a", b"a")).status in (201, 204)
    zoe = await house.sign_in("Zoë")
    made = await zoe.post("/account/keys", {"name": "phone", "scope": "read", "folder": "own"})
    (key,) = (each for each in house.node.api.program_keys().values() if each.user == "zoë")
    assert key.name in made.text and (await house.s3(key.name, key.secret, "GET", "/own/a")).body == b"a"
    await house.add_user("ilk", write=["own"])
    for name in ("\u0131lk", "\uff41dmin", "zo\u200be", "zo e", "\u0308a", "a%u"):
        with pytest.raises(RalnodeError, match=r"already|cannot be a user's name"):
            await house.add_user(name, write=["own"])
    assert (await (await page_of(house.node)).post("/account/users/zo%C3%AB/remove")).status == 303
    assert await status(zoe) == 401

"""A reset link lets one user choose one password."""

import asyncio
import re

import pytest
from household import PASSWORD

from ralnode.access import reset_links

pytestmark = pytest.mark.slow


async def new_code(house):
    return (await house.run("user_reset_link", name="teen"))["url"].partition("code=")[2]


async def use(browser, code, password="my own password", again=None):
    return (
        await browser.post("/sign-in/reset", {"code": code, "password": password, "again": again or password})
    ).status


async def test_a_link_survives_previews_and_typing_errors_and_then_works_once(house):
    parent, old = await house.add_user("parent", admin=True), await house.add_user("teen", write=["own"])
    code = re.search(r"code=([\w-]+)", (await parent.post("/account/users/teen/reset")).text)[1]
    browser = house.browser()
    assert 'value="teen"' in (await browser.get(f"/sign-in/reset?code={code}")).text
    assert (await use(browser, code, "short"), await use(browser, code, again="another")) == (400, 400)
    assert (await old.get("/api/v1/me")).status == 200
    assert sorted(await asyncio.gather(use(browser, code), use(browser, code))) == [303, 404]
    assert [(await each.get("/api/v1/me")).status for each in (browser, old)] == [200, 401]
    await house.sign_in("teen", "my own password")
    assert code not in str(house.node.status().events)


async def test_a_link_that_has_ended_changes_nothing(house, monkeypatch):
    await house.add_user("teen", write=["own"])
    await house.add_user("parent", admin=True)
    for command, params in [
        ("user_reset_link", {"name": "teen"}), ("user_set", {"name": "teen", "password": PASSWORD}),
        ("user_remove", {"name": "parent"}), ("user_set", {"name": "teen", "admin": True}),
    ]:  # fmt: skip
        code = await new_code(house)
        await house.run(command, **params)
        assert await use(house.browser(), code) == 404, (command, params)
    monkeypatch.setattr(reset_links, "RESET_HOURS", 0)
    for code in (await new_code(house), "", "ü" * 500):
        assert await use(house.browser(), code) == 404
    await house.sign_in("teen")

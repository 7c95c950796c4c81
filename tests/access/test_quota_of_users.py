"""A user makes room by deleting, without any loss of history and within twice the quota."""

import pytest
from pools.household import PASSWORD

from ralnode.api.policy import QuotaError

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("entrance", ["page", "webdav"])
async def test_a_user_at_the_quota_can_upload_after_deleting(house, entrance):
    browser = await house.add_user("teen", write=["home/teen"])
    await house.tree.set_policy("home/teen", {"quota_bytes": 100_000})

    async def is_stored(name):
        data = name.encode() * 45_000
        if entrance == "page":
            answer = await browser.ask(
                "PUT", f"/actions/upload?folder=home/teen&name={name}", data, Origin=browser.origin
            )
        else:
            answer = await house.webdav("teen", PASSWORD, "PUT", f"/home/teen/{name}", data)
        assert answer.status < 300 or "quota" in answer.text
        return answer.status < 300

    for names in ("abc", "def"):
        assert [await is_stored(name) for name in names] == [True, True, False]
        await browser.post("/files/home/teen", {"do": "delete", "item": list(names[:2])})
    assert not await is_stored("g")
    (use,) = (await house.tree.policy("home/teen")).quotas
    assert (use.trash_bytes, use.exempt_bytes) == (180_000, 100_000)
    for name in "abde":
        await house.tree.restore(f"home/teen/{name}")
        assert (await browser.get(f"/content/home/teen/{name}")).text == name * 45_000


async def test_all_trash_counts_where_no_user_writes(house):
    await house.put("backups/a", b"a" * 90_000)
    await house.add_user("parent", admin=True)
    await house.add_user("teen", read=["backups"], write=["backups2"])
    await house.tree.set_policy("backups", {"quota_bytes": 100_000})
    await house.tree.remove("backups/a")
    with pytest.raises(QuotaError):
        await house.put("backups/b", b"b" * 90_000)

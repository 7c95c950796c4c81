"""A change of many entries tells its own session how far it is."""

import pytest
from page.nodes import page_of, put

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("action", ["delete", "undo", "move", "copy"])
async def test_a_change_counts_its_entries(start_pool, monkeypatch, action):
    (node,) = await start_pool("attic")
    for name in "abc":
        await put(node, f"home/{name}", name.encode())
    admin, other, seen = await page_of(node), await page_of(node), []
    fields = {"do": action, "all": "3", "to": "there"}
    if action == "undo":
        await admin.post("/files/home", {"do": "delete", "all": "3"})
        fields["deletion"] = (await admin.get("/files")).text.split('name="deletion" value="')[1].split('"')[0]
    namespace = type(node.namespace)
    method = "remove" if action == "delete" else "change"
    original = getattr(namespace, method)

    async def look_first(*arguments, **options):
        seen.append((await admin.get("/progress")).json)
        assert (await other.get("/progress")).json == {"done": 0, "total": 0}
        return await original(*arguments, **options)

    monkeypatch.setattr(namespace, method, look_first)
    assert (await admin.post("/files/home", fields)).status == 303
    assert {(each["done"], each["total"]) for each in seen} >= {(0, 3), (1, 3), (2, 3)}
    assert (await admin.get("/progress")).json == {"done": 0, "total": 0}

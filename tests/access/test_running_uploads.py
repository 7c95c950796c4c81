"""An upload on the page follows the moves of its folders, and stops if one has gone. No other upload follows."""

import re

import pytest
from page.uploads import Upload
from pools.household import PASSWORD

from ralnode.api import ChangedError, Content
from ralnode.files.write.transaction import WriteTransaction

pytestmark = pytest.mark.slow


@pytest.fixture
async def ann(house):
    return await house.add_user("ann", write=["family"])


@pytest.fixture
def before_commit(monkeypatch):
    """Return a function that has an action run once, when the next write has stored its content."""
    commit_part = WriteTransaction.commit_part

    def arrange(action):
        async def act_first(*arguments):
            monkeypatch.setattr(WriteTransaction, "commit_part", commit_part)
            await action()
            return await commit_part(*arguments)

        monkeypatch.setattr(WriteTransaction, "commit_part", act_first)

    return arrange


async def paths(house):
    rows = await house.node.namespace.read(lambda names: [row for _, row in names.below("")])
    return sorted(row.path for row in rows if row.content.root and not row.path.startswith("."))


async def dropped(client, folder="family/trip"):
    """Store the first file of a dropped folder."""
    first = Upload(client, "first", folder=folder)
    assert (await first.send()).status == 201
    return first


@pytest.mark.parametrize(
    ("old", "new", "folder"),
    [
        ("family/trip/day", "family/day 1", "family/day 1"),
        ("family/trip", "family/Rome", "family/Rome/day"),
        ("family", "home", "home/trip/day"),
    ],
)
async def test_a_dropped_folder_stays_whole(house, ann, before_commit, old, new, folder):
    first = await dropped(ann, "family/trip/day")
    before_commit(lambda: house.tree.rename(old, new))
    for name in ("running", "waiting"):
        answer = (await first.sibling(name).send()).json
        assert (answer["name"], answer["moved_to"]) == (f"{folder}/{name}", folder)
    assert await paths(house) == [f"{folder}/{name}" for name in ("first", "running", "waiting")]


async def test_a_folder_follows_in_any_unicode_form(house, ann):
    await house.put("family/M\u00fcller/old")
    first = await dropped(ann, "family/Mu\u0308ller")
    await house.tree.rename("family/M\u00fcller", "family/Meier")
    assert (await first.sibling("next").send()).json["name"] == "family/Meier/next"


async def test_an_upload_that_is_cut_off_by_the_move_of_its_right_continues_at_the_new_name(house, ann):
    await house.put("family/old")
    async with (upload := Upload(ann)).stalled() as finish:
        await house.tree.rename("family", "home")
        assert "retry-after" in (await finish()).lower()
    assert (await upload.send()).json["name"] == "home/plan.txt"


async def test_only_the_shown_folder_follows_a_move_from_before_the_drop(house, ann):
    async def shown_ms():
        return re.search(r'data-shown-ms="(\d+)"', (await ann.get("/files/family/2026")).text)[1]

    await house.put("family/2026/trip/old")
    earlier = await shown_ms()
    await house.tree.rename("family/2026/trip", "family/2026/Rome")
    await house.tree.rename("family/2026", "family/last year")
    await house.put("family/2026/new")
    for mark, path in ((earlier, "family/last year/trip/a"), (await shown_ms(), "family/2026/trip/a")):
        upload = Upload(ann, "a", base="family/2026", folder="family/2026/trip", shown_ms=mark, id=mark)
        assert (await upload.send()).json["name"] == path


@pytest.mark.parametrize("folder", ["family/trip", "family"])
@pytest.mark.parametrize("way", ["delete", "wastebasket"])
async def test_an_upload_does_not_bring_back_a_folder_that_it_has_begun_to_fill(house, ann, before_commit, folder, way):
    first = await dropped(ann)
    moved = f"{folder.partition('/')[0]}/.Trash-1000/x" if "/" in folder else ".Trash-1000/x"
    before_commit(lambda: house.tree.remove(folder) if way == "delete" else house.tree.rename(folder, moved))
    assert "was moved, renamed or deleted" in (await first.sibling("running").send()).json["error"]
    assert "was moved, renamed or deleted" in (await first.sibling("waiting").ask()).json["error"]
    assert not await house.tree.is_folder(folder)


async def test_a_new_drop_creates_a_deleted_folder_again(house, ann):
    await house.put("family/trip/old")
    await house.tree.remove("family")
    await dropped(ann)


async def test_a_member_who_has_lost_the_right_by_the_commit_stores_nothing_and_learns_no_name(
    house, ann, before_commit
):
    async def take_away():
        await house.run("user_remove", name="ann")
        await house.tree.rename("family", "secret")

    first = await dropped(ann)
    before_commit(take_away)
    answer = await first.sibling("late").send()
    assert "you may no longer write" in answer.json["error"] and "secret" not in answer.text
    assert await paths(house) == ["secret/trip/first"]


async def test_the_quota_of_the_new_place_counts(house, ann, before_commit):
    await house.put("family/small/old")
    await house.tree.set_policy("family/small", {"quota_bytes": 5000})
    first = await dropped(ann)
    before_commit(lambda: house.tree.rename("family/trip", "family/small/trip"))
    assert (await first.sibling("large", data=bytes(8000)).send()).json["class"] == "QuotaError"


async def test_a_plugins_add_with_a_needed_folder_is_refused_after_a_rename(house, before_commit):
    async def pieces():
        yield b"text"

    await house.put("family/old")
    before_commit(lambda: house.tree.rename("family", "home"))
    with pytest.raises(ChangedError):
        await house.node.api.add(Content("new", 4, folder="family"), pieces(), needed_folder="family")


@pytest.mark.parametrize("entrance", ["api", "webdav", "s3"])
async def test_a_program_that_names_each_path_never_follows(house, before_commit, entrance):
    await house.put("family/trip/old")
    await house.add_user("ann", write=["family"])
    secret = await house.key("camera", "add")
    s3_secret = await house.key("phone", "write", folder="family")
    data = bytes(3_000_000)
    before_commit(lambda: house.tree.rename("family/trip", "family/secret"))
    if entrance == "api":
        target = "/api/v1/upload?name=new&folder=family/trip&begun_ms=0"
        answer = await house.browser(secret).ask("PUT", target, data)
    elif entrance == "webdav":
        answer = await house.webdav("ann", PASSWORD, "PUT", "/family/trip/new", data)
    else:
        answer = await house.s3("phone", s3_secret, "PUT", "/family/trip/new", data)
    assert "secret" not in answer.text
    assert await paths(house) == ["family/secret/old", "family/trip/new"]

"""Rights follow a folder's rename within its parent. Every other move says who gains and loses, and changes no right."""

import re
from html import unescape

import pytest
from pools.household import PASSWORD

from ralnode.access.shares import report_shares
from ralnode.api.policy import QuotaError
from ralnode_ui_web.confined_node import ConfinedNode

pytestmark = pytest.mark.slow


@pytest.fixture
async def family(house):
    """`teen` writes to the folder `family`, and `kid` reads a folder in it. Only admins see `papers`."""
    for path in ("family/salary.txt", "family/kids/game", "papers/taxes/2025.pdf"):
        await house.put(path, path.encode())
    house.admin = await house.add_user("parent", admin=True)
    house.teen = await house.add_user("teen", write=["family"])
    house.kid = await house.add_user("kid", read=["family/kids"])
    house.secret = await house.key("phone", "write", folder="family")
    await share_folder(house)
    return house


async def share_folder(house):
    shares = {"Family": "family"}
    return (await report_shares(house.node.namespace, house.node.engine.me.id, shares, shares))["Family"]


async def folders(house):
    users, keys = house.node.users.all(), house.node.program_keys.all()
    return *users["teen"].grant.write, *users["kid"].grant.read, keys["phone"].folder, await share_folder(house)


UNCHANGED = ("family", "family/kids", "family", "family")


async def rename(browser, path, name):
    return await browser.post("/actions/move", {"path": path, "name": name, "confirmed": "yes", "ask": "yes"})


async def confirm(browser, question, **ticked):
    """Press the button of a confirmation page."""
    action, form = re.search(r'<article.*?action="([^"]+)"(.*?)</form>', question.text, re.DOTALL).groups()
    fields = {}
    for name, value in re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', form):
        fields.setdefault(name, []).append(unescape(value))
    return await browser.post(action, fields | ticked)


async def test_rights_keys_shares_and_links_follow(family):
    await family.put("family2/other")
    await family.key("neighbour", "read", folder="family2")
    own_key = await family.key("tablet", "read", folder="family", user="teen")
    link = await family.link("family/salary.txt")
    question = await rename(family.admin, "family", "Household")
    assert re.search("users kid and teen, the keys phone and teen.tablet and the SMB share Family on", question.text)
    assert "will need the new path" in question.text and "The link" not in question.text
    assert await folders(family) == UNCHANGED

    assert (await confirm(family.admin, question)).headers["location"] == "/files/Household"
    assert "will need the new path" not in (await family.admin.get("/files")).text
    assert await folders(family) == ("Household", "Household/kids", "Household", "Household")
    assert family.node.program_keys.all()["neighbour"].folder == "family2"
    assert (await family.teen.get("/content/Household/salary.txt")).status == 200
    assert (await family.webdav("teen.tablet", own_key, "GET", "/Household/salary.txt")).status == 200
    assert (await family.webdav("phone", family.secret, "PUT", "/Household/new", b"x")).status == 201
    assert (await family.webdav("phone", family.secret, "PUT", "/family/new", b"x")).status == 404
    assert (await family.browser().get(f"{link}?download")).text == "family/salary.txt"
    assert [each["path"] for each in (await family.run("link_list"))["links"]] == ["Household/salary.txt"]
    assert "Household/salary.txt" in (await family.admin.get("/account/links")).text


@pytest.mark.parametrize(
    ("new", "erases", "ends"),
    [("papers/tax.pdf", False, False), ("papers/tax.pdf", True, True), ("family/x", False, True)],
)
async def test_a_link_is_said_to_end_exactly_if_it_does(family, new, erases, ends):
    old = "papers/taxes/2025.pdf"
    link = await family.link(old)
    preview = await family.run("preview_mv", old=[old], new=[new], erase_history=erases)
    moved = await family.run("mv", old=old, new=new, erase_history=erases)
    for answer in (preview, moved):
        assert any(note.endswith(f"to {old} ends.") for note in answer["notes"]) == ends
    assert (await family.browser().get(link)).status == (404 if ends else 200)


async def test_the_links_of_a_user_follow_renames_on_the_page_and_of_folders_through_webdav(family):
    folder = await family.link("family/kids", user="kid")
    file = await family.link("family/kids/game", user="kid")
    await family.put("family/kids/later")
    assert (await rename(family.teen, "family/kids/game", "chess")).status == 303
    await family.webdav("phone", family.secret, "MOVE", "/family/kids", Destination="/family/teens")
    visitor = family.browser()
    listing = (await visitor.get(f"{folder}/")).text
    assert "chess" in listing and "later" not in listing
    for path, status in ((file, 200), (f"{folder}/chess", 200), (f"{folder}/later", 404)):
        assert (await visitor.get(f"{path}?download")).status == status
    await family.webdav("phone", family.secret, "MOVE", "/family/teens/chess", Destination="/family/teens/chess~")
    assert (await visitor.get(file)).status == 404


async def test_rights_stay_if_somebody_could_gain_by_following(family):
    await family.put("Bu\u0308ro/secret")
    await family.put("diary/secret")
    for path in ("diary", "Bu\u0308ro"):
        await family.tree.remove(path)
    await family.key("guest", "read", folder="guests/kids")
    for new, reason in (
        ("diary", "a history of its own"),
        ("Büro", "a history of its own"),
        ("papers@2026", "looks like PATH@TIME"),
        ("papers/family", "moves to another folder"),
        ("guests", "rights of its own"),
    ):
        question = await family.admin.post("/actions/move", {"path": "family", "new": new})
        assert reason in question.text and "The user kid will lose access to family/kids." in question.text
    assert "The key guest will be able to read family/kids." in question.text
    assert (await confirm(family.admin, question)).status == 303
    assert await folders(family) == UNCHANGED


async def test_a_history_that_arises_after_the_preview_keeps_the_rights_back(family):
    question = await rename(family.admin, "family", "diary")
    await family.put("diary/secret")
    await family.tree.remove("diary")
    await confirm(family.admin, question)
    assert await folders(family) == UNCHANGED
    assert "will lose access" in (await family.admin.get("/files")).text


@pytest.mark.parametrize("way", ["user", "webdav", "tree"])
async def test_any_other_rename_in_one_parent_moves_the_rights_of_users_but_no_key(family, way):
    old, new = "family/kids", "family/teens"
    await family.key("tablet", "read", folder=old)
    own_key = await family.key("tv", "read", folder=old, user="kid")
    if way == "user":
        question = await rename(family.teen, old, "teens")
        assert "The user kid will have the same access" in question.text
        assert "keys will not follow" in question.text and not re.search("tablet|stays behind", question.text)
        await confirm(family.teen, question)
    elif way == "webdav":
        await family.webdav("phone", family.secret, "MOVE", f"/{old}", Destination=f"/{new}")
    else:
        await family.tree.rename(old, new)
    assert await folders(family) == ("family", new, "family", "family")
    assert family.node.program_keys.all()["tablet"].folder == old
    assert (await family.kid.get(f"/content/{new}/game")).status == 200
    assert (await (await family.sign_in("kid")).get(f"/content/{new}/game")).status == 200
    assert (await family.webdav("kid", PASSWORD, "GET", f"/{new}/game")).status == 200
    assert (await family.webdav("kid.tv", own_key, "GET", f"/{new}/game")).status == 401
    events = "\n".join(each.text for each in family.node.status().events)
    assert f"the key kid.tv has stopped working, because its folder {old} is now {new}" in events
    assert f"the key tablet stays with the folder {old}, although that is now {new}" in events
    assert "key phone stays" not in events


async def test_an_admin_can_leave_all_rights_with_the_old_name(family):
    await family.run("mv", old="family", new="home", with_rights=False)
    assert await folders(family) == UNCHANGED


async def test_rights_follow_a_folder_that_is_renamed_back(family):
    await family.tree.remove("family/salary.txt")
    for old, new in (("family", "home"), ("home/kids", "home/teens"), ("home/teens", "home/kids"), ("home", "family")):
        await family.run("mv", old=old, new=new, with_rights=True)
    assert await folders(family) == UNCHANGED


async def test_a_key_that_stays_behind_does_not_keep_the_rights_of_users_from_following_back(family):
    await family.put("family/trip/plan")
    await family.key("tablet", "read", folder="family/trip")
    await family.tree.rename("family/trip", "family/rome")
    await family.run("mv", old="family", new="home", with_rights=True)
    await family.tree.rename("home", "family")
    assert (await family.teen.get("/content/family/rome/plan")).status == 200
    assert family.node.program_keys.all()["tablet"].folder == "home/trip"


async def test_an_event_says_why_rights_did_not_follow(family):
    await family.tree.rename("family", "papers/family")
    events = "\n".join(each.text for each in family.node.status().events)
    assert "the rights on family did not follow it to papers/family, because it moves to another folder" in events


async def test_rights_do_not_follow_back_to_a_name_that_another_folder_has_had_meanwhile(family):
    await family.run("mv", old="family", new="home", with_rights=True)
    await family.put("family/secret")
    await family.tree.remove("family")
    await family.run("mv", old="home", new="family", with_rights=True)
    assert await folders(family) == ("home", "home/kids", "home", "home")


async def test_both_names_have_the_quota(house):
    await house.put("family/a")
    await house.tree.set_policy("family", {"quota_bytes": 5000})
    await house.tree.rename("family", "Household")
    for folder in ("family", "Household"):
        with pytest.raises(QuotaError):
            await house.put(f"{folder}/large", bytes(8000))
    await house.tree.set_policy("family", {"quota_bytes": None})
    await house.put("family/large", bytes(8000))


async def test_the_rename_field_holds_only_a_name(family):
    assert 'value="2025.pdf"' in (await family.admin.get("/files/papers/taxes/2025.pdf")).text
    assert (await rename(family.admin, "papers/taxes/2025.pdf", "tax")).headers["location"] == "/files/papers/taxes/tax"
    assert (await rename(family.teen, "family/salary.txt", "pay")).headers["location"] == "/files/family/pay"
    for browser in (family.admin, family.teen):
        for name, status in (("kids/pay", 400), ("/pay", 400), (" ", 400), ("kids", 409)):
            assert (await rename(browser, "family/pay", name)).status == status, name


@pytest.mark.parametrize("erases", ["yes", "no"])
@pytest.mark.parametrize("way", ["single", "selection"])
async def test_a_move_out_of_a_shared_folder_names_the_readers_and_can_erase_the_history(family, way, erases):
    await family.tree.rename("family/salary.txt", "family/pay")
    await family.put("family/pay", b"raised")
    await family.tree.remove("family/kids/game")
    if way == "single":
        question = await family.admin.post("/actions/move", {"path": "family/pay", "new": "papers"})
    else:
        question = await family.admin.post("/files/family", {"do": "move", "item": "pay", "to": "papers", "ask": "yes"})
    assert "The user teen, the key phone and the SMB share Family on attic can still read it" in question.text
    assert 'name="erase_history"' in question.text
    assert (await confirm(family.admin, question, erase_history=erases)).status == 303
    kept = {each.path for each in (await family.tree.history("family")).versions if each.root}
    assert kept == {"family/kids/game", *(() if erases == "yes" else ("family/pay", "family/salary.txt"))}
    assert (await family.admin.get("/content/papers/pay")).text == "raised"


async def test_a_user_is_told_who_can_read_the_history_but_cannot_erase_it(family):
    other = await family.add_user("other", write=["family", "own"])
    await family.link("family/salary.txt")
    question = await other.post("/files/family", {"do": "move", "item": "salary.txt", "to": "own", "ask": "yes"})
    assert "The user teen" in question.text and "An admin can erase" in question.text
    assert not re.search("key phone|Family on|The link|erase_history", question.text)
    assert (await confirm(other, question, erase_history="yes")).status == 403
    fields = {"path": "family/salary.txt", "new": "own", "confirmed": "yes", "erase_history": "yes"}
    assert (await other.post("/actions/move", fields)).status == 403
    for path in ("papers/taxes", "papers/missing"):
        assert (await rename(other, path, "mine")).status == 403
        assert (await other.post("/files?ask=yes", {"do": "delete", "item": path})).status == 403
    assert (await confirm(other, question)).status == 303


async def test_a_path_is_traced_through_the_renames_since_a_mark(family):
    async def traced(node, path, mark):
        return (await node.command("renamed_path", {"path": path, "mark": mark}))["path"]

    mark = (await family.run("renamed_path", path=""))["mark"]
    for old, new in (("family", "home"), ("home/kids", "home/teens"), ("home", "Household")):
        await family.run("mv", old=old, new=new, with_rights=True)
    await family.put("family/private")
    assert await traced(family.node.api, "family/kids/new", mark) == "Household/teens/new"
    assert await traced(family.node.api, "family/kids/new", None) == "family/kids/new"
    kid = ConfinedNode(family.node.api, family.node.users.named("kid").grant, "kid", "", lambda: False)
    assert await traced(kid, "family/kids/new", mark) == "Household/teens/new"
    assert await traced(kid, "family/new", mark) == "family/new"

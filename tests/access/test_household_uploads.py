"""Several people upload to a real node at once, with the requests that the page's script sends and repeats."""

import asyncio
from contextlib import AsyncExitStack

import pytest
from page.uploads import Upload
from waits import watching

from ralnode.api import UnavailableError
from ralnode_ui_web import upload_slots, upload_views
from ralnode_ui_web.upload_slots import UploadSlots

pytestmark = pytest.mark.slow


@pytest.fixture
async def ann(house):
    return await house.add_user("ann", write=["family"])


@pytest.fixture
def one_slot(monkeypatch):
    monkeypatch.setattr(upload_slots, "UPLOADS_SHARED_MAX", 1)


async def files(house, folder="family"):
    found = {}
    for line in (await house.tree.browse(folder)).entries:
        reading = await house.node.api.open(f"{folder}/{line.path}")
        found[line.path] = b"".join([piece async for piece in reading.read()])
    return found


def test_a_free_slot_goes_to_the_person_who_has_fewest():
    slots = UploadSlots()
    films = [slots.enter("ann") for _ in range(6)]
    photos = [slots.enter(name) for name in ("bob", "bob", "cy", "di", "ed", "flo")]
    assert [each.admitted.is_set() for each in films] == [True] * 4 + [False] * 2
    assert [each.admitted.is_set() for each in photos] == [True, False, True, True, True, False]
    slots.leave(films[0])
    assert photos[-1].admitted.is_set()
    for each in (films[5], *photos[2:], films[1]):
        slots.leave(each)
    assert photos[1].admitted.is_set() and not films[4].admitted.is_set()


async def test_five_people_upload_at_once_without_a_refusal(house):
    people = [await house.add_user(f"user{number}", write=["family"]) for number in range(5)]
    sent = {f"{number}.jpg": b"photo %d" % number for number in range(15)}
    async with AsyncExitStack() as stack:
        uploads = [Upload(people[number // 3], *each) for number, each in enumerate(sent.items())]
        finishes = [await stack.enter_async_context(each.stalled()) for each in uploads]
        assert all("201 Created" in head for head in await asyncio.gather(*(finish() for finish in finishes)))
    assert await files(house) == sent


async def test_an_upload_waits_for_its_slot(ann, one_slot):
    async with Upload(ann, "film").stalled() as finish:
        waiting = asyncio.create_task((photo := Upload(ann, "photo")).send())
        with watching(waiting):
            await photo.reaches("queued")
        assert "201 Created" in await finish()
        assert (await waiting).status == 201
    await photo.reaches("unknown")


async def test_a_user_who_has_waited_in_vain_gets_the_true_reason(ann, one_slot, monkeypatch):
    monkeypatch.setattr(upload_views, "UPLOAD_QUEUE_SECONDS", 0.01)
    async with Upload(ann, "film").stalled():
        answer = await Upload(ann).send()
    assert (answer.status, answer.json["error"]) == (503, "other uploads are running; try again")


async def test_a_new_attempt_takes_over_the_slot_of_its_stalled_one(house, ann, one_slot, monkeypatch):
    monkeypatch.setattr(upload_views, "UPLOAD_STALL_SECONDS", 3600)
    async with (upload := Upload(ann)).stalled():
        assert (await upload.send()).status == 201
    assert await files(house) == {"plan.txt": b"mine"}


async def test_an_id_does_not_reach_the_upload_of_another_person(house, ann):
    other = Upload(await house.add_user("bob", write=["family"]))
    async with Upload(ann).stalled() as finish:
        await other.reaches("unknown")
        await other.ask()
        assert "201 Created" in await finish()


@pytest.mark.parametrize("replace", ["", "yes"])
async def test_a_repeat_after_a_lost_answer_changes_nothing(house, ann, replace):
    await house.put("family/plan.txt", b"old")
    upload = Upload(ann, replace=replace)
    path = (await upload.send()).json["name"]
    assert path == ("family/plan.txt" if replace else "family/plan (2).txt")
    for change in (lambda: house.put(path, b"edited"), lambda: house.tree.rename(path, "family/final.txt")):
        await change()
        before = await files(house)
        assert (await upload.send()).json["name"] == path
        assert await files(house) == before


async def test_a_new_upload_brings_back_content_that_was_replaced_or_deleted(house, ann):
    await Upload(ann).send()
    for change in (house.put, house.tree.remove):
        await change("family/plan.txt")
        await Upload(ann, replace="yes").send()
        assert await files(house) == {"plan.txt": b"mine"}


async def test_a_version_that_was_saved_during_an_upload_is_not_replaced(house, ann):
    await house.put("family/plan.txt", b"old")
    await (upload := Upload(ann, replace="yes")).ask()
    await house.put("family/plan.txt", b"theirs")
    assert "was changed or moved during the upload" in (await upload.send()).json["note"]
    assert await files(house) == {"plan.txt": b"theirs", "plan (2).txt": b"mine"}


async def test_an_upload_does_not_bring_back_a_deleted_folder(house, ann):
    await house.put("family/trip/first.jpg")
    async with (upload := Upload(ann, base="family/trip")).stalled() as finish:
        await house.tree.remove("family/trip")
        assert "409 Conflict" in await finish()
    assert "was moved, renamed or deleted" in (await upload.ask()).json["error"]
    assert not await house.tree.is_folder("family/trip")


async def test_an_upload_learns_nothing_about_a_folder_that_it_may_not_read(house, ann):
    await house.put("private/plan.txt")
    for client in (ann, house.browser(await house.key("camera", "add"))):
        for base in ("private", "missing", ""):
            upload = Upload(client, base=base, folder="private", since_ms=0)
            assert ((await upload.ask()).status, (await upload.send()).status) == (403, 403)


async def test_a_stored_file_that_cannot_be_read_is_asked_for_again(house, ann, monkeypatch):
    async def fail(_node, _reference):
        raise UnavailableError("its only machine is off")

    await (upload := Upload(ann, data=bytes(2_000_000))).send()
    assert (await upload.ask()).json["is_there"]
    monkeypatch.setattr(type(house.node.api), "open", fail)
    assert not (await upload.ask()).json["is_there"]

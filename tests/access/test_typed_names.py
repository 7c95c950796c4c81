"""A user signs in however they type their name, and users whose names look alike stay apart."""

import json

import pytest
from pools.household import PASSWORD
from samples.typed_names import SPELLINGS, TWINS

from ralnode.access.passwords import password_hash
from ralnode.api import NotFoundError, RefusedError
from ralnode.api.access import User
from ralnode.namespace.model.users import user_grant, write_user

pytestmark = pytest.mark.slow


async def folders_at_both_entrances(house, name, password=PASSWORD):
    """Return the first folder that the page and WebDAV show to this name, or None if both refuse it."""
    browser = house.browser()
    signed_in = await browser.post("/sign-in", {"name": name, "password": password})
    listing = await house.webdav(name, password, "PROPFIND", "/", Depth="1")
    if (signed_in.status, listing.status) == (401, 401):
        return None
    page = await browser.get("/api/v1/files")
    return {each for each in ("first", "second") if each in page.text and each in listing.text}


async def add_twins(house, names):
    """Store two users as 0.4.0 does, or as two machines do that are apart."""
    for folder, name in zip(("first", "second"), names, strict=True):
        await house.tree.make_folder(folder)
        grant = user_grant((), (folder,), is_admin=False)
        user = User(folder.encode().hex().ljust(16, "0"), name, grant, json.dumps(password_hash(PASSWORD)))
        await house.node.namespace.change(lambda batch, user=user: write_user(batch, user))


async def test_every_spelling_signs_in_and_cannot_be_added_again(house):
    for name, spellings in SPELLINGS.items():
        await house.add_user(name, write=["first"])
        for typed in (name, *spellings):
            assert await folders_at_both_entrances(house, typed) == {"first"}, typed
            with pytest.raises(RefusedError, match="already"):
                await house.add_user(typed, write=["second"])
    assert await folders_at_both_entrances(house, "stefan") is None


@pytest.mark.parametrize("names", TWINS)
async def test_two_users_with_one_folded_name_stay_apart(house, names):
    await add_twins(house, names)
    assert [await folders_at_both_entrances(house, each) for each in names] == [{"first"}, {"second"}]
    await house.run("user_remove", name=names[0])
    with pytest.raises(NotFoundError, match=f"did you mean {names[1]!r}"):
        await house.run("user_remove", name=names[0])
    assert list(house.node.users.all()) == [names[1]]


async def test_a_spelling_that_fits_two_users_equally_signs_in_neither(house):
    await add_twins(house, ("i\u015f\u0131l", "\u0131\u015f\u0131l"))
    assert await folders_at_both_entrances(house, "I\u015eIL") is None


async def test_a_restore_brings_back_users_whose_names_look_alike(house):
    record, grant = json.dumps(password_hash(PASSWORD)), user_grant((), ("own",), is_admin=False)
    names = [name for pair in TWINS for name in pair]
    for name in names:
        assert await house.node.users.restore(name, record, grant, overwrite=True)
    assert sorted(house.node.users.all()) == sorted(names)

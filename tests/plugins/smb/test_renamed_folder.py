"""A folder stays itself when it is renamed through any entrance, as another machine sees it."""

import asyncio
from urllib.parse import urlsplit

import pytest
from mounting.mounts import Mount, needs_fuse
from page.client import Client
from page.uploads import Upload
from pools.spawned_pool import write_tree
from smb.hosts import needs_samba
from smb.lab import smb_lab
from waits import wait_for

pytestmark = [pytest.mark.slow, pytest.mark.needs_plugin("watch"), needs_fuse, needs_samba]

PASSWORD = "a long password"


@pytest.fixture(scope="module")
def lab():
    with smb_lab() as made:
        made.pool.machine("cellar").start()
        made.pool.wait_until_connected()
        made.mount.node.ask("user_add", name="parent", password=PASSWORD, admin=True)
        yield made


async def sign_in(machine, name):
    browser = Client(machine.ports.page)
    assert (await browser.post("/sign-in", {"name": name, "password": PASSWORD})).status == 303
    return browser


async def rename(lab, entrance, old, new):
    attic = lab.mount.node
    if entrance == "mv":
        await asyncio.to_thread(attic.run, "mv", old, new)
    elif entrance == "page":
        admin = await sign_in(attic, "parent")
        assert (await admin.post("/actions/move", {"path": old, "name": new, "confirmed": "yes"})).status == 303
    elif entrance == "mount":
        with Mount(attic, name="plain") as mount:
            (mount / old).rename(mount / new)
    else:
        with lab.connect() as client:
            client.rename(old, new)


@pytest.mark.parametrize("entrance", ["mv", "page", "mount", "smb"])
async def test_versions_trash_link_right_watched_source_and_upload_follow(lab, entrance):
    attic, cellar = lab.pool.members
    old, new, user = f"trip-{entrance}", f"rome-{entrance}", f"kid-{entrance}"
    for plan in (b"first", b"second"):
        attic.add(old, {"plan": plan, "gone": b"gone"})
    attic.run("rm", f"{old}/gone")
    attic.ask("user_add", name=user, password=PASSWORD, read=[old])
    link = urlsplit(attic.ask("link_add", path=old)["url"]).path
    camera = write_tree(cellar.folder / f"camera-{entrance}", {"one": b"one"})
    cellar.run("watch", "add", camera, "--to", f"{old}/camera")
    wait_for(lambda: attic.attempt("cat", f"{old}/camera/one").stdout == b"one")

    upload = Upload(await sign_in(cellar, "parent"), "upload", base=old)
    async with upload.stalled() as finish:
        await rename(lab, entrance, old, new)
        wait_for(lambda: new in cellar.names())
        assert " 201 " in await finish()
    write_tree(camera, {"two": b"two"})

    wait_for(lambda: attic.attempt("cat", f"{new}/camera/two").stdout == b"two")
    assert cellar.read(new) == {"plan": b"second", "upload": b"mine", "camera/one": b"one", "camera/two": b"two"}
    assert old not in cellar.names()
    assert {each["size_bytes"] for each in cellar.ask("log", path=f"{new}/plan")["versions"]} == {5, 6}
    assert [each["path"] for each in cellar.ask("trash", path=new)["deleted"]] == [f"{new}/gone"]
    assert (await Client(cellar.ports.page).get(f"{link}/plan?download")).text == "second"
    kid = await sign_in(cellar, user)
    assert (await kid.get(f"/content/{new}/plan")).text == "second"
    assert "gone" in (await kid.get(f"/trash/{new}")).text

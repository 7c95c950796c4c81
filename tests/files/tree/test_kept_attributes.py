"""The tree applies the table of surviving attributes. files/write/test_entrances.py tests each entrance's overwrite."""

import stat
from dataclasses import replace

import pytest
from pools.home_nodes import Home
from pools.local_adds import add_path

from ralnode.api import Facts, NotFoundError, RefusedError, UsageError
from ralnode.files.ingest import AddOptions
from ralnode.namespace.model.amendments import origins_of
from ralnode.namespace.model.attributes import Write, carry
from ralnode.namespace.model.rows import Content, Kind, decode_facts, encode_facts

pytestmark = pytest.mark.slow

OWNED = {"posix uid": "1234", "posix gid": "99", "posix xattr user.tag": "cmVk"}
KEPT = OWNED | {"dav properties": "{}"}
SET_ID = {"posix bits": str(stat.S_ISUID | stat.S_ISGID)}
S3 = {"colour": "red", "=tag a": "b"}
ALL = KEPT | SET_ID | S3 | {"mount version": "closed"}


@pytest.fixture
async def node(tmp_path):
    async with Home(tmp_path).node("pi", "100 MB") as node:
        await put(node, "d/f", b"old")
        await give(node, "d/f", ALL, 0o664)
        yield node


async def put(node, path, data, **facts):
    async def source():
        yield data

    return await node.tree.put(path, [await node.tree.stage(source())], Facts(**facts))


async def give(node, path, meta, mode):
    def work(batch):
        row = batch.table.shown_at(path)
        facts = replace(decode_facts(row.facts if row else b""), meta=meta, mode=mode)
        batch.put(path, row.content if row else Content(Kind.FOLDER), encode_facts(facts))

    await node.namespace_db.change(work)


async def stored(node, path):
    facts = decode_facts((await node.namespace.read(lambda txn: txn.table.shown_at(path))).facts)
    return {name: value for name, value in facts.meta.items() if name != "folder"}, facts.mode


async def test_a_save_by_rename_or_copy_keeps_what_an_overwrite_keeps(node):
    await node.tree.copy(await put(node, "d/temp", b"new"), "d/f")
    assert await stored(node, "d/f") == (KEPT, 0o664)
    await give(node, "d/f", ALL, 0o664)
    await node.tree.move("d/temp", "d/f")
    assert await stored(node, "d/f") == (KEPT, 0o664)


async def test_a_copy_has_the_owner_of_its_source_but_no_setuid(node):
    source = await node.tree.stat("d/f")
    await node.tree.copy(source, "d/copy")
    await node.tree.copy(await node.tree.stat("d"), "e")
    assert await stored(node, "d/copy") == await stored(node, "e/f") == (KEPT | S3, 0o664)
    await node.tree.copy(source, "d/restated", Facts(5))
    assert await stored(node, "d/restated") == (KEPT, 0o664)


async def test_a_move_keeps_everything_and_a_restore_all_but_the_mounts_mark(node):
    await put(node, "d/h", b"other", mode=0o600)
    await node.tree.move("d/f", "d/g")
    await node.tree.rename("d/g", "d/h", replaces=True)
    assert await stored(node, "d/h") == (ALL, 0o664)
    await node.tree.remove("d/h")
    await node.tree.restore("d/h")
    assert await stored(node, "d/h") == (KEPT | SET_ID | S3, 0o664)


async def test_new_metadata_leaves_the_attributes_of_other_entrances(node):
    await node.tree.copy(await node.tree.set_facts("d/f", Facts(5)), "d/f", Facts(6))
    assert await stored(node, "d/f") == (KEPT | SET_ID, 0o664)
    await node.tree.set_facts("d/f", Facts(meta={"dav properties": ""}))
    assert await stored(node, "d/f") == (OWNED | SET_ID, 0o664)


async def test_a_folder_keeps_its_owner_through_dates_marks_copies_and_the_trash(node):
    await give(node, "d", OWNED | SET_ID, 0o700)
    await node.tree.set_facts("d", Facts(5))
    await node.tree.mark_folder("d")
    await node.tree.mark_folder("d", is_marked=False)
    await node.tree.copy(await node.tree.stat("d"), "e")
    await node.tree.remove("e")
    await node.tree.restore("e")
    assert await stored(node, "e") == (OWNED | SET_ID, 0o700)


async def test_adding_an_unchanged_file_again_leaves_its_owner_and_makes_no_version(node, tmp_path):
    (tmp_path / "local").write_text("text")
    (tmp_path / "local").chmod(0o600)
    await node.publish(await add_path(node.ingest, tmp_path / "local", AddOptions("local")))
    await give(node, "local", OWNED, 0o600)
    before = await node.tree.stat("local")
    await node.publish(await add_path(node.ingest, tmp_path / "local", AddOptions("local")))
    assert await node.tree.stat("local") == before


async def test_a_write_that_leaves_no_room_for_the_kept_attributes_is_refused(node):
    await give(node, "d/f", {"posix xattr user.long": "x" * 1700}, 0o600)
    await put(node, "d/temp", b"new", meta={"long": "y" * 500})
    before = await node.tree.list("d")
    with pytest.raises(UsageError, match="extended attributes"):
        await put(node, "d/f", b"new", meta={"long": "y" * 500})
    with pytest.raises(UsageError, match="extended attributes"):
        await node.tree.move("d/temp", "d/f")
    assert await node.tree.list("d") == before


async def test_properties_and_tags_are_amendments_but_an_upload_of_the_same_content_is_not(node):
    async def is_amendment(item):
        return bool(origins_of(await node.namespace.read(lambda txn: txn.table.shown_at(item.path))))

    assert await is_amendment(await node.tree.set_facts("d", Facts(5)))
    assert await is_amendment(item := await node.tree.set_facts("d/f", Facts(5)))
    assert await is_amendment(await node.tree.copy(item, "d/f", Facts(6)))
    assert not await is_amendment(await node.tree.copy(item, "d/f"))  # by now this is an old version
    assert not await is_amendment(await put(node, "d/f", b"old"))


def test_a_private_file_is_not_given_to_the_owner_of_the_file_that_it_replaces():
    assert carry(Write.SAVE, Facts(mode=0o600), Facts(meta={"posix uid": "7"})) == Facts(mode=0o600)


def test_a_restore_that_keeps_a_file_private_keeps_its_owner_and_clears_setuid():
    private = Facts(mode=0o600, meta={"posix uid": "7"})
    assert carry(Write.RESTORE, Facts(meta=SET_ID), private) == private


async def test_a_copy_of_an_erased_version_leaves_its_target_unchanged(node):
    source = await put(node, "d/temp", b"new")
    target = await node.tree.stat("d/f")
    await node.namespace_db.remove(lambda batch: batch.erase("d/temp"))
    with pytest.raises(NotFoundError, match="not kept any more"):
        await node.tree.copy(source, "d/f")
    assert await node.tree.stat("d/f") == target


async def test_the_whole_pool_cannot_be_copied_or_moved_into_itself(node):
    top = await node.tree.stat("")
    with pytest.raises(RefusedError, match="copied into itself"):
        await node.tree.copy(top, "e")
    with pytest.raises(RefusedError, match="moved into itself"):
        await node.tree.move("", "e")
    assert not await node.tree.is_folder("e")

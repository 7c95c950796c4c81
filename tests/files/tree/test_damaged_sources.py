"""A version that cannot be read never takes the place of a file, whether or not its damage is known yet."""

import asyncio
import hashlib
import os
from datetime import UTC, datetime

import pytest
from pools.home_nodes import Home, whole

from ralnode.api import UnavailableError
from ralnode.api.past import MixedRestoreError
from ralnode.blocks.finder import BlockFinder
from ralnode.files.tree import replacement_guard
from ralnode.namespace.model.rows import Content, Kind

pytestmark = pytest.mark.slow


@pytest.fixture
async def node(tmp_path):
    async with Home(tmp_path).node("attic") as opened:
        yield opened


async def put(node, path, data):
    async def pieces():
        yield data

    return await node.tree.put(path, [await node.tree.stage(pieces())])


def rot(node, data):
    """Flip a byte of the last block of this content, without the node's knowledge."""
    for segment in (node.data.path / "segments").glob("*.car"):
        if (offset := segment.read_bytes().find(data[-64:])) >= 0:
            with segment.open("r+b") as file:
                file.seek(offset)
                file.write(bytes([data[-64] ^ 1]))
            return
    pytest.fail("the content is in no segment")


async def moment():
    await asyncio.sleep(0.01)
    text = datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    await asyncio.sleep(0.01)
    return text


@pytest.mark.parametrize("size_bytes", [5000, 2_500_000])
async def test_a_copy_a_new_name_and_a_restore_leave_the_good_file_in_place(node, size_bytes):
    data = os.urandom(size_bytes)
    old = await put(node, "docs/plan", data)
    assert await whole(node, "docs/plan") == data
    await put(node, "spare/plan", data)
    then = await moment()
    await put(node, "docs/plan", b"good")
    rot(node, data)
    attempts = (
        lambda: node.tree.copy(old, "docs/plan"),
        lambda: node.tree.copy(spare, "docs", replaces=True),
        lambda: node.api.name(old.cid, "docs/plan", replace=True),
        lambda: node.tree.restore(f"docs/plan@{then}"),
        lambda: node.tree.move("spare/plan", "docs/plan"),
        lambda: node.tree.rename("spare", "docs", replaces=True),
    )
    spare = await node.tree.stat("spare")
    for attempt in attempts:
        with pytest.raises(UnavailableError, match=r"docs/plan .*cannot be read.*Nothing was changed"):
            await attempt()
        assert await whole(node, "docs/plan") == b"good"


async def test_a_folder_is_restored_except_for_its_damaged_versions_which_are_named(node):
    data = os.urandom(5000)
    await put(node, "docs/a", data)
    await put(node, "docs/b", b"old b")
    then = await moment()
    await put(node, "docs/a", b"good")
    await put(node, "docs/b", b"new b")
    rot(node, data)
    with pytest.raises(MixedRestoreError, match="1 file of that time cannot be read now: docs/a"):
        await node.tree.restore(f"docs@{then}", trash_later=True)
    answer = await node.tree.restore(f"docs@{then}", trash_later=True, partial=True)
    assert (await whole(node, "docs/a"), await whole(node, "docs/b")) == (b"good", b"old b")
    assert "1 file not restored, since the version of that time cannot be read" in str(answer)


async def test_a_restore_reads_its_small_files_together(node, monkeypatch):
    for number in range(6):
        await put(node, f"docs/{number}", b"old %d" % number)
    then = await moment()
    for number in range(6):
        await put(node, f"docs/{number}", b"new")
    requests, get = [], BlockFinder.get
    monkeypatch.setattr(BlockFinder, "get", lambda self, wanted: requests.append(len(wanted.keys)) or get(self, wanted))
    monkeypatch.setattr(replacement_guard, "_SMALL_FILES_AT_ONCE", 4)
    await node.tree.restore(f"docs@{then}")
    assert requests == [4, 2]
    assert await whole(node, "docs/5") == b"old 5"


@pytest.fixture
def all_changes_are_large(monkeypatch):
    monkeypatch.setattr(replacement_guard, "_MOVE_READ_BYTES_MAX", 0)
    monkeypatch.setattr(replacement_guard, "_RESTORE_READ_BYTES_MAX", 0)


@pytest.mark.usefixtures("all_changes_are_large")
async def test_a_large_move_is_read_if_the_trash_would_not_keep_what_it_replaces(node):
    data = os.urandom(5000)
    await put(node, "docs/plan", b"good")
    await put(node, "spare/plan", data)
    await node.policies.set("docs", {"keep_seconds": 0})
    rot(node, data)
    with pytest.raises(UnavailableError, match=r"docs/plan .*cannot be read"):
        await node.tree.rename("spare", "docs", replaces=True)
    assert await whole(node, "docs/plan") == b"good"


@pytest.mark.usefixtures("all_changes_are_large")
async def test_a_large_restore_is_read_if_the_trash_would_not_keep_what_it_replaces(node):
    data = os.urandom(5000)
    await put(node, "docs/a", data)
    await put(node, "docs/b", b"old b")
    then = await moment()
    await put(node, "docs/a", b"good")
    await put(node, "docs/b", b"new b")
    await node.policies.set("docs", {"keep_seconds": 3600})
    rot(node, data)
    await node.tree.restore(f"docs@{then}", partial=True)
    assert (await whole(node, "docs/a"), await whole(node, "docs/b")) == (b"good", b"old b")


@pytest.mark.usefixtures("all_changes_are_large")
async def test_a_large_move_of_blocks_that_no_machine_has_is_refused_before_the_status_knows_of_them(node, monkeypatch):
    monkeypatch.setattr(node.engine, "damage", lambda *_: {})
    absent = Content(Kind.FILE, b"\x01\x55\x12\x20" + hashlib.sha256(b"absent").digest(), 6, 6, 1, 6)
    await put(node, "plan", b"good")
    await node.namespace_db.change(lambda batch: batch.put("spare", absent))
    with pytest.raises(UnavailableError, match=r"plan .*cannot be read"):
        await node.tree.move("spare", "plan")
    assert await whole(node, "plan") == b"good"

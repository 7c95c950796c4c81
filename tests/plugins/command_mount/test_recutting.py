"""A file that is edited again and again gets smaller leaves with one of its edits, and no other file does."""

import asyncio
import errno
import os
import stat
from contextlib import asynccontextmanager

import pytest
from disks.rotting import rot
from mounting.clients import MIB, fails_with, patched
from pools.home_nodes import Home, know_each_other, whole
from pools.spawned_pool import Pool
from waits import until

from ralnode.dag.build import Leaf
from ralnode.namespace.write.batch import WriteBatch
from ralnode_command_mount import messages
from ralnode_command_mount.client.connection import NodeConnection
from ralnode_command_mount.client.content import EditedContent, Target
from ralnode_command_mount.client.reader import ContentReader
from ralnode_command_mount.node import drafts, recutting
from ralnode_command_mount.node.leaves import pieces_of
from ralnode_command_mount.node.server import MountServer

pytestmark = pytest.mark.slow
PLAIN = messages.Attributes(stat.S_IFREG | 0o644, 1)
PATH = "app/data"


class Lab:
    """One file that is written on a mount's connection."""

    def __init__(self, node, connection, server):
        self.node, self.connection, self.server = node, connection, server
        self.entry, self.transient, self.expected = messages.MountEntry("data", PLAIN), (), b""
        (accepted,) = server.connections
        self.attempts = accepted._drafts._recutter._attempts

    @property
    def leaf_count(self):
        return self.node.engine.content_set.get(self.entry.root).leaf_count

    @property
    def segment_bytes(self):
        """The store's own figure also counts the databases, which it measures only now and then."""
        return sum(each.stat().st_size for each in self.node.config.node.data_dir.glob("segments/*.car"))

    async def write(self, *writes, is_reopened=False):
        content = EditedContent(self.connection, ContentReader(self.connection), self.entry)
        target = Target(PATH, () if is_reopened else self.transient)
        for offset, data in writes:
            await content.write(offset, data, target)
            self.expected = patched(self.expected, offset, data)
        self.entry, self.transient, _ = await content.commit(target, await content.prepare_commit(PATH), PLAIN)

    async def edit(self, count=1):
        for _ in range(count):
            await self.write((MIB + 7, os.urandom(20)))

    async def wait_for_attempt(self):
        """Wait until the small leaves are ready, or have been given up."""
        await until(lambda: all(file.prepared for file in self.attempts))

    async def edit_again_and_again(self):
        await self.edit(8)
        await self.wait_for_attempt()
        await self.edit()


@asynccontextmanager
async def running_lab(home, capacity="400 MB"):
    async with home.node("attic", capacity) as node:
        server = MountServer(node, home.path / "s.fs")
        await server.listen()
        connection = NodeConnection(lambda: home.path / "s.fs", messages.Hello("", is_read_only=False))
        await connection.connect()
        try:
            lab = Lab(node, connection, server)
            await lab.write((0, os.urandom(3 * MIB)))
            yield lab
        finally:
            connection.close()
            await server.close()
    await asyncio.sleep(0)  # the mount's end of the connection closes


@pytest.fixture
def home():
    with Pool() as pool:
        yield Home(pool.machine("attic").folder)


@pytest.fixture
async def lab(home):
    async with running_lab(home) as lab:
        yield lab


async def set_quota(lab, quota_bytes):
    await lab.node.tree.set_policy("app", {"quota_bytes": quota_bytes})


async def test_an_edit_adopts_the_small_leaves_with_their_copies_and_no_version_is_added(home):
    async with running_lab(home) as lab, home.node("cellar") as peer:
        await until(lambda: know_each_other(lab.node, peer))
        await lab.edit(8)
        await lab.wait_for_attempt()
        assert await lab.node.namespace.read(lambda txn: txn.table.shown_at(PATH).content.root) == lab.entry.root
        await lab.write((0, b"this write overtakes the recutting"), (2 * MIB, bytes(1)))
        await lab.edit()
        assert (lab.leaf_count, await whole(lab.node, PATH)) == (48, lab.expected)
        await until(lambda: not lab.node.engine.content_set.parts())
        leaves = lab.node.engine.table.leaves_of(lab.entry.root)
        assert len(await peer.storage.find(leaves)) == 48


async def test_a_piece_that_has_changed_meanwhile_is_cut_by_the_adopting_edit(lab, monkeypatch):
    monkeypatch.setattr(recutting, "_PARTS_MAX", 1)
    await lab.edit(8)
    await lab.wait_for_attempt()
    await lab.write((3 * MIB, os.urandom(100_000)))
    await lab.edit()
    assert (lab.leaf_count, await whole(lab.node, PATH)) == (50, lab.expected)


async def test_a_later_edit_stores_one_small_leaf_and_fits_into_a_tight_quota(lab):
    await set_quota(lab, 30 * MIB)
    await lab.edit_again_and_again()
    (room,) = (await lab.node.tree.path_rooms.in_quotas(PATH)).values()
    await set_quota(lab, room.used_bytes + 2 * MIB)
    stored_bytes = lab.segment_bytes
    await lab.write((MIB, b"a new save"), is_reopened=True)
    assert lab.segment_bytes - stored_bytes < MIB // 2
    assert (lab.leaf_count, await whole(lab.node, PATH)) == (48, lab.expected)


async def test_lines_that_are_appended_to_a_closed_file_count_as_edits(lab):
    for _ in range(9):
        await lab.wait_for_attempt()
        await lab.write((len(lab.expected), b"a line\n"), is_reopened=True)
    assert (lab.leaf_count, await whole(lab.node, PATH)) == (49, lab.expected)


async def test_a_log_that_stays_open_gets_small_leaves_too(lab):
    for number in range(9):
        await lab.wait_for_attempt()
        await lab.write((len(lab.expected), b"a line\n"), is_reopened=number == 0)
    assert (lab.leaf_count, await whole(lab.node, PATH)) == (49, lab.expected)


async def test_rare_edits_and_a_few_edits_of_a_large_file_store_no_small_leaves(lab):
    await lab.edit(7)
    files = next(iter(lab.server.connections))._drafts._recutter._files
    files.expire(files.timer() + 601)
    await lab.edit(7)
    assert not lab.attempts
    await lab.write((3 * MIB, os.urandom(40 * MIB)))
    await lab.edit(2)
    assert not lab.attempts


async def test_writing_a_piece_again_repairs_its_damaged_small_leaf(lab):
    await lab.edit_again_and_again()
    rot(lab.node.config.node.data_dir, lab.expected[: MIB // 16])
    await lab.write((0, lab.expected[: MIB - 1] + bytes([lab.expected[MIB - 1] ^ 1])))
    assert await whole(lab.node, PATH) == lab.expected


def test_pieces_keep_their_size_whatever_their_leaves():
    leaves = [Leaf(b"", size, size) for size in (MIB // 4, MIB // 4, MIB // 2, MIB, 5)]
    assert [len(piece) for piece in pieces_of(leaves)] == [3, 1, 1]


async def test_a_file_that_is_written_once_with_many_commits_keeps_its_leaves(lab):
    for _ in range(9):  # the last page is written again, as through a memory map
        await lab.write((len(lab.expected) - 5, lab.expected[-5:] + b"more"))
    await lab.write((4 * MIB - 1, b"!"))
    for number in range(9):  # its size was set first, as over SMB
        await lab.write((3 * MIB + 1000 * (9 - number), b"filled in"))
    for _ in range(9):  # it is joined from parts
        await lab.write((len(lab.expected), os.urandom(70_000)), is_reopened=True)
    assert (lab.attempts, lab.leaf_count) == ({}, 5)


@pytest.mark.parametrize("obstacle", ["hole", "size", "quota", "old member", "old mount"])
async def test_a_file_stays_as_it_is(lab, monkeypatch, obstacle):
    match obstacle:
        case "hole":
            await lab.write((0, bytes(MIB)))
        case "size":
            monkeypatch.setattr(recutting, "RECUT_BYTES_MAX", 3 * MIB - 1)
        case "quota":
            await set_quota(lab, 5 * MIB + MIB // 2)
        case "old member":
            monkeypatch.setattr(lab.node.engine, "members_without_feature", lambda _: ["cellar"])
        case "old mount":
            next(iter(lab.server.connections))._hello = messages.Hello("", False, messages.REQUIRED_FEATURES)
    await lab.edit_again_and_again()
    assert (lab.attempts, lab.leaf_count) == ({}, 3)


async def test_the_last_room_of_a_pool_is_left_to_other_writes(home):
    async with running_lab(home, "40 MB") as lab:
        await until(lambda: lab.node.engine.active_plan)
        await lab.edit_again_and_again()
        assert (lab.attempts, lab.leaf_count) == ({}, 3)


async def test_a_file_that_outgrows_the_limit_gets_large_leaves_where_it_changes(lab, monkeypatch):
    await lab.edit_again_and_again()
    monkeypatch.setattr(drafts, "RECUT_BYTES_MAX", 3 * MIB)
    await lab.write((3 * MIB, os.urandom(2 * MIB)))
    await lab.edit()
    assert (lab.leaf_count, await whole(lab.node, PATH)) == (35, lab.expected)


async def test_the_small_leaves_of_an_erased_file_are_erased(lab):
    await lab.edit(8)
    await lab.wait_for_attempt()
    assert lab.node.engine.content_set.parts()
    await lab.node.namespace_db.remove(lambda batch: WriteBatch.erase(batch, PATH))
    await until(lambda: not lab.node.engine.content_set.parts())


async def test_ranges_over_an_erased_version_are_given_up_instead_of_being_tried_for_ever(lab):
    await lab.node.namespace_db.remove(lambda batch: WriteBatch.erase(batch, PATH))
    await lab.node.storage.delete([lab.entry.root])
    with fails_with(errno.ESTALE):
        await lab.connection.ask(messages.Read(lab.entry.root, 0, MIB, purpose="build"))

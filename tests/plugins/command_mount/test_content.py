"""Accepted edits outlast a node that refuses their leaves, take bounded memory, and reserve in few steps."""

import errno
import os
import stat

import pytest
from mounting.clients import MIB, fails_with

from ralnode_command_mount import messages
from ralnode_command_mount.client.anchors import Anchors
from ralnode_command_mount.client.connection import NodeRefusal, Reply
from ralnode_command_mount.client.editor import Editor
from ralnode_command_mount.client.inodes import Inodes
from ralnode_command_mount.client.presentation import Presentation
from ralnode_command_mount.client.reports import Reports
from ralnode_command_mount.messages import Attributes, MountEntry

FILE = Attributes(stat.S_IFREG | 0o644, 1)


class FakeNode:
    """The connection and the reader of an `Editor`. It refuses the leaves and the commits of the paths in `failing`."""

    features, connection_count, is_connected = messages.FEATURES, 1, True

    backlog_limit_bytes = None

    def __init__(self):
        self.failing, self.leaves, self.files, self.reservation_count = set(), {}, {}, 0

    def tell(self, _request):
        pass

    async def ask(self, request, data=()):
        for each in getattr(request, "superseded", ()):
            del self.leaves[each]
        if isinstance(request, messages.Reserve):
            self.reservation_count += 1
            return Reply(request.ahead_bytes, b"")
        if isinstance(request, messages.BacklogLimit):
            return Reply(self.backlog_limit_bytes, b"")
        if request.path in self.failing:
            raise NodeRefusal(errno.EIO, "the disk does not answer")
        if isinstance(request, messages.Stage):
            self.leaves |= (staged := {os.urandom(8): bytes(each) for each in data})
            return Reply([key.hex() for key in staged], b"")
        leaves = {leaf.index: self.leaves[leaf.cid] for leaf in request.leaves}
        leaves.update(zip(request.attached, data, strict=False))
        self.files[request.path] = b"".join(leaves[index] for index in sorted(leaves)) or data[0]
        return Reply(messages.Written(MountEntry(request.path, FILE, b"root"), ()).to_wire(), b"")

    async def fetch(self, cid, offset, size_bytes, _draft=0, purpose="read"):
        data = self.leaves.get(cid, b"")[offset : offset + size_bytes]
        if len(data) < size_bytes:
            raise NodeRefusal(errno.EIO, "the content is on no machine that is online")
        return b"" if purpose == "check" else data

    async def read(self, root, _content_bytes, offset, size_bytes):
        return [await self.fetch(root, offset, size_bytes)] if size_bytes > 0 else []


class Lab:
    def __init__(self, folder):
        self.node, self.inodes = FakeNode(), Inodes(lambda *_: None)
        self.editor = Editor(
            self.node,
            self.inodes,
            self.node,
            Reports(self.node, folder / "note"),
            Presentation(0, 0),
            Anchors(self.node, self.inodes, None),
        )

    def file(self, name, *stored):
        inode = self.inodes.add(self.inodes.top, MountEntry(name, FILE, *stored))
        inode.lookup_count = 1
        return inode

    async def write(self, inode, offset, data):
        await self.editor.limit_memory(inode)
        await self.editor.write(inode, offset, data)


@pytest.fixture
def lab(tmp_path):
    return Lab(tmp_path)


@pytest.mark.parametrize(
    ("piece_bytes", "leaf_count_max"), [(messages.LEAF_BYTES // 2, 4), (1, 7)], ids=["in order", "scattered"]
)
async def test_a_mount_holds_only_what_the_peer_takes_in_a_few_seconds(lab, piece_bytes, leaf_count_max):
    lab.node.backlog_limit_bytes = 6 * messages.LEAF_BYTES
    film = lab.file("film")
    for end in range(messages.LEAF_BYTES // 2, 30 * messages.LEAF_BYTES, messages.LEAF_BYTES // 2):
        await lab.write(film, end - piece_bytes, os.urandom(piece_bytes))
        is_small = end < lab.node.backlog_limit_bytes + messages.LEAF_BYTES
        assert is_small or len(film.editable().content.leaves.unsent()) <= leaf_count_max


async def test_scattered_writes_store_each_leaf_once_and_an_unreadable_leaf_fails_its_write(lab):
    expected = bytearray(os.urandom(MIB) * 80)
    lab.node.leaves[b"old"] = bytes(expected)
    file = lab.file("image", b"old", 81 * MIB)
    for number in range(3 * 80):
        offset = number % 80 * MIB + number * 10
        await lab.write(file, offset, b"x" * 1000)
        expected[offset : offset + 1000] = b"x" * 1000
    content = file.edits.content
    assert content.leaves.held_bytes < 9 * MIB
    assert await content.read(50 * MIB + 600, 2000) == [expected[50 * MIB + 600 : 50 * MIB + 2600]]
    with fails_with(errno.EIO):
        await lab.write(file, 80 * MIB + 1, b"x")
    await lab.editor.commit(file)
    assert (lab.node.files["image"] == expected, content.leaves.sent_bytes) == (True, 72 * MIB)


@pytest.mark.slow
async def test_exactly_the_accepted_writes_are_stored_once_the_fault_has_passed(lab):
    file, accepted = lab.file("film"), bytearray()
    lab.node.failing.add("film")
    for number in range(200):
        try:
            await lab.write(file, len(accepted), data := bytes([number]) * MIB)
            accepted += data
        except NodeRefusal:
            assert file.entry.size_bytes == len(accepted)
    assert 8 * MIB <= len(accepted) == file.edits.content.leaves.held_bytes <= 65 * MIB
    with fails_with(errno.EIO):
        await lab.editor.commit(file)
    assert lab.editor.waiting() == [("film", "the disk does not answer")]
    await lab.write(other := lab.file("other"), 0, b"one")
    await lab.write(other, 3, b"two")
    await lab.editor.commit(other)

    lab.node.failing.clear()
    await lab.write(file, len(accepted), b"end")
    await lab.editor.commit(file)
    assert (lab.node.files == {"film": accepted + b"end", "other": b"onetwo"}, lab.editor.waiting()) == (True, [])


@pytest.mark.slow
async def test_many_waiting_files_take_bounded_memory(lab):
    lab.node.failing.update(map(str, range(200)))
    with fails_with(errno.EIO):
        for number in range(200):
            await lab.write(lab.file(str(number)), 0, bytes(MIB))
    assert number <= 130


async def test_a_write_that_fails_makes_no_version(lab):
    file = lab.file("plan", b"root", 3_000_000)
    before = file.entry
    with fails_with(errno.EIO):
        await lab.write(file, 3_000_000, b"appended")
    await lab.editor.commit(file)
    assert (lab.node.files, file.entry) == ({}, before)


@pytest.mark.slow
async def test_a_copy_reserves_in_a_few_steps(lab):
    file = lab.file("film")
    for offset in range(0, 60 * MIB, MIB // 8):
        await lab.write(file, offset, bytes(MIB // 8))
    await lab.editor.commit(file)
    assert lab.node.reservation_count == 3


async def test_a_leaf_that_is_staged_again_frees_its_earlier_state(lab):
    file = lab.file("image")
    for number in range(5 * 16):
        await lab.write(file, number % 16 * MIB, bytes([number]) * MIB)
        await file.edits.content.leaves.wait()
    await lab.editor.commit(file)
    assert len(lab.node.leaves) <= 16
    assert lab.node.files["image"][::MIB] == bytes(range(4 * 16, 5 * 16))


async def test_a_waiting_file_keeps_its_name_although_the_kernel_forgets_it(lab):
    await lab.write(file := lab.file("note"), 0, b"text")
    lab.inodes.forget(file.id, 1)
    assert lab.inodes.top.children == {"note": file}
    await lab.editor.commit(file)
    assert lab.inodes.top.children == {}


async def test_failed_attempts_take_no_further_memory_and_end_the_reservation(lab):
    file = lab.file("image")
    for index in range(40):
        await lab.write(file, index * MIB, b"x")
    lab.node.failing.add("image")
    with fails_with(errno.EIO):
        await lab.editor.commit(file)
    count, held_bytes = lab.node.reservation_count, file.edits.content.leaves.held_bytes
    assert held_bytes < MIB
    await lab.write(file, 0, b"y")
    assert (file.edits.content.leaves.held_bytes, lab.node.reservation_count) == (held_bytes, count + 1)

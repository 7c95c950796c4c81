"""The node's shortcut for reads of raw leaves returns the right bytes, and leaves all else to the general reader."""

import asyncio
import random
from contextlib import suppress
from dataclasses import replace
from types import SimpleNamespace

import pytest

from ralnode.api import UnavailableError
from ralnode.dag import cid as cids
from ralnode.dag.build import FileBuilder, make_leaf
from ralnode.dag.profile import V0_2015, V1_2025
from ralnode_command_mount.messages import Read
from ralnode_command_mount.node.ranges import Ranges

LEAF_BYTES = 1000
CONTENT = random.Random(1).randbytes(29 * LEAF_BYTES + 123)
GENERAL = b"from the general reader"


class StoredFile:
    """`CONTENT` in a DAG of four levels, behind as much of a node as `Ranges` needs."""

    def __init__(self, profile):
        profile = replace(profile, chunk_bytes=LEAF_BYTES, max_links=3)
        leaves = [make_leaf(profile, CONTENT[at : at + LEAF_BYTES]) for at in range(0, len(CONTENT), LEAF_BYTES)]
        builder = FileBuilder(profile)
        interior = builder.add_all([leaf for leaf, _ in leaves])
        built, last = builder.finish()
        self.root, self.fetched = built.cid, []
        self.request_count, self.is_remote = 0, False
        self.blocks = {block.key: block.data for block in (*(block for _, block in leaves), *interior, *last)}
        reading, writes = SimpleNamespace(reader=self), SimpleNamespace(finder=self)
        self.ranges = Ranges(SimpleNamespace(namespace=reading, writes=writes, engine=SimpleNamespace(content_set={})))

    async def get(self, wanted):
        self.fetched += wanted.keys
        self.request_count += 1
        wanted.from_peers.update(wanted.keys if self.is_remote else ())
        if not self.blocks.keys() >= set(wanted.keys):
            raise UnavailableError("no machine has the block")
        return [self.blocks[key] for key in wanted.keys]

    async def content(self, *_):
        yield GENERAL

    def read(self, offset, size_bytes):
        return b"".join(asyncio.run(self.ranges.read(self.root, offset, size_bytes)))


def test_a_range_within_a_leaf_is_read_with_one_fetch_once_the_nodes_above_are_known():
    file = StoredFile(V1_2025)
    ranges = [
        (at + start, size) for at in range(0, 29_000, LEAF_BYTES) for start, size in ((0, 1000), (999, 1), (5, 9))
    ]
    ranges.append((29_000, 123))
    assert [file.read(*each) for each in ranges] == [CONTENT[at : at + size] for at, size in ranges]
    interior = [key for key in file.fetched if cids.codec_of(key) != cids.RAW]
    assert len(interior) == len(set(interior))
    assert len(file.fetched) == len(interior) + len(ranges)


@pytest.mark.parametrize(("offset", "size_bytes"), [(2999, 2), (8999, 2), (29_000, 124), (len(CONTENT), 1)])
def test_a_range_that_leaves_its_parent_goes_to_the_general_reader(offset, size_bytes):
    assert StoredFile(V1_2025).read(offset, size_bytes) == GENERAL


def test_a_range_across_adjacent_leaves_is_read_with_one_request():
    file = StoredFile(V1_2025)
    file.read(0, 1)
    file.request_count = 0
    assert (file.read(999, 1500), file.request_count) == (CONTENT[999:2499], 1)


def test_small_reads_of_a_remote_leaf_fetch_it_once_while_it_fits_into_the_cache(monkeypatch):
    monkeypatch.setattr("ralnode_command_mount.node.ranges._REMOTE_BYTES_MAX", 2 * LEAF_BYTES)
    file = StoredFile(V1_2025)
    file.is_remote = True
    for offset in (5, 1005, 50, 1050, 500, 2005, 1500):
        assert file.read(offset, 9) == CONTENT[offset : offset + 9]
    assert len([key for key in file.fetched if cids.codec_of(key) == cids.RAW]) == 4


def test_small_reads_of_a_remote_file_of_one_leaf_fetch_it_once():
    file = StoredFile(V1_2025)
    file.is_remote, file.root = True, next(iter(file.blocks))
    assert ([file.read(5, 9), file.read(500, 9)], file.request_count) == ([CONTENT[5:14], CONTENT[500:509]], 1)


@pytest.mark.parametrize("is_remote", [False, True])
async def test_a_check_returns_only_a_remote_leaf(is_remote):
    file = StoredFile(V1_2025)
    file.is_remote = is_remote
    assert await file.ranges.answer(Read(file.root, 0, 1000, purpose="check")) == [CONTENT[:1000]] * is_remote


def test_leaves_that_are_not_raw_go_to_the_general_reader():
    assert StoredFile(V0_2015).read(10, 10) == GENERAL


def test_a_leaf_of_another_size_than_its_parent_states_goes_to_the_general_reader():
    file = StoredFile(V1_2025)
    file.blocks[next(iter(file.blocks))] += b"!"
    assert file.read(10, 10) == GENERAL


async def read_leaves(file, indexes):
    """Read whole leaves at once, as a mount does when it fetches ahead. The interior nodes are known beforehand."""
    for index in indexes:
        with suppress(UnavailableError):
            await file.ranges.read(file.root, index * LEAF_BYTES, 1)
    file.request_count = 0
    reads = [file.ranges.read(file.root, index * LEAF_BYTES, LEAF_BYTES) for index in indexes]
    return await asyncio.gather(*reads, return_exceptions=True)


async def test_the_leaves_that_are_fetched_ahead_together_share_one_request():
    file = StoredFile(V1_2025)
    assert await read_leaves(file, range(8)) == [[CONTENT[at : at + LEAF_BYTES]] for at in range(0, 8000, LEAF_BYTES)]
    assert file.request_count == 1


async def test_a_missing_leaf_does_not_fail_its_neighbours():
    file = StoredFile(V1_2025)
    del file.blocks[cids.make(cids.RAW, CONTENT[1000:2000])]
    before, missing, after = await read_leaves(file, range(3))
    assert (before, after) == ([CONTENT[:1000]], [CONTENT[2000:3000]])
    assert isinstance(missing, UnavailableError)

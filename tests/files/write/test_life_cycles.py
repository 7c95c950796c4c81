"""What an error or a cancellation does to each class of transaction."""

import asyncio
from math import inf

import pytest
from stand_ins.lone_writes import lone_writes
from stand_ins.memory_storage import MemoryStorage

from ralnode.api import RefusedError
from ralnode.api.limits import GIB
from ralnode.blocks.dag_index import DagIndex
from ralnode.files.write.destination import Destination
from ralnode.files.write.draft_transaction import DraftTransaction
from ralnode.files.write.file_dags import hash_small_file
from ralnode.files.write.transaction import WriteOptions, WriteTransaction

FILM = Destination("film")
MAKERS = {
    "plain": lambda writes: WriteTransaction(writes, FILM, WriteOptions()),
    "resumable": lambda writes: WriteTransaction(writes, FILM, WriteOptions(is_resumable=True)),
    "draft": lambda writes: DraftTransaction(writes, FILM, "1"),
}
pytestmark = pytest.mark.parametrize("kind", MAKERS)


@pytest.fixture
async def writes():
    storage = MemoryStorage(GIB)
    await storage.open(lambda _lost_keys: None)
    return lone_writes(storage, DagIndex(storage))


@pytest.fixture
def discarded(writes, monkeypatch):
    """The short keys that the transaction has asked to discard."""
    found = []

    async def discard(keys):
        found.extend(keys)

    monkeypatch.setattr(writes.committer, "discard", discard)
    return found


@pytest.fixture
async def transaction(writes, kind):
    """An open transaction with one durable block."""
    opened = MAKERS[kind](writes)
    writes.register(opened)
    block, _md5 = await hash_small_file(b"a scene")
    await opened.put([block])
    await opened.flush()
    return opened


async def test_stored_blocks_wait_for_their_commit(writes, transaction, discarded, kind):
    await transaction.finish_storing()
    assert transaction.id in writes.open
    assert not discarded
    assert (transaction.expires_at == inf) == (kind == "draft")


@pytest.mark.parametrize("error", [RefusedError, asyncio.CancelledError])
async def test_an_interruption_ends_all_but_a_draft(writes, transaction, discarded, kind, error):
    with pytest.raises(error):
        async with transaction:
            raise error("stopped")
    assert (transaction.id in writes.open) == (kind == "draft")
    assert ("film" in writes.space.interrupted) == (kind == "resumable")
    assert bool(discarded) == (kind == "plain")


async def test_a_refused_commit_aborts_all_but_a_draft(writes, transaction, discarded, kind):
    await transaction.finish_storing()
    with pytest.raises(RefusedError):
        async with transaction.committing():
            raise RefusedError("the name is taken")
    assert (transaction.id in writes.open) == (kind == "draft")
    assert bool(discarded) == (kind != "draft")


async def test_a_cancelled_commit_keeps_its_blocks_since_its_row_may_still_be_written(writes, transaction, discarded):
    await transaction.finish_storing()
    with pytest.raises(asyncio.CancelledError):
        async with transaction.committing():
            raise asyncio.CancelledError
    await transaction.abort()
    assert not writes.open
    assert not discarded

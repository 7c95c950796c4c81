"""The wait of expired blocks across restarts, wrong clocks and failing stores, with a real clock guard and no network."""

import logging
from types import SimpleNamespace

import numpy as np
import pytest
from names.clock_lab import ClockLab

from ralnode.api import StorageError, StorageFullError
from ralnode.blocks.expiry import expired_blocks
from ralnode.blocks.expiry import journal as expiry_journal
from ralnode.blocks.expiry.expired_blocks import ExpiredBlocks
from ralnode.blocks.expiry.journal import HEAD_DOCUMENT, ExpiryJournal
from ralnode.engine.events import ReleaseReason
from ralnode.namespace.model.rows import DAY_MS, HOUR_MS


class Machine:
    """The first node of a lab. Its store has only documents, and it notes which blocks it is told to delete."""

    def __init__(self, lab):
        self.lab, self.node = lab, lab.nodes[0]
        self.documents, self.deleted, self.used = {}, set(), []
        self.disk_calls, self.errors, self.before_deletion = 0, [], None
        self.node.put("file", 1)
        self.restart()

    def restart(self):
        self.node.document = self.node.guard.document(self.node.now)
        self.node.start()
        node = self.node
        engine = SimpleNamespace(
            me=node.info,
            clocks=node.guard,
            content_set=node.files,
            is_freeing=False,
            is_listed=lambda: True,
            nodes=lambda: [each.info for each in self.lab.nodes],
            is_member=lambda info: True,
            has_same_names=lambda peer: peer in node.live,
            table=SimpleNamespace(unused_among=lambda keys: keys[~np.isin(keys, self.used)]),
        )
        self.blocks = ExpiredBlocks(ExpiryJournal(self, logging.getLogger()), engine, lambda: node.now, self._delete)

    async def expire(self, *keys):
        await self.blocks.note_release(np.array(keys, np.uint64), ReleaseReason.EXPIRED)

    async def run(self, duration_ms, *others):
        """Let time pass, meet these other nodes, check, and return all blocks that have been deleted so far."""
        self.lab.run(duration_ms)
        self.lab.meet(self.node, *others)
        await self.blocks.check()
        return self.deleted

    async def _delete(self, keys, choose):
        if self.before_deletion:
            await self.before_deletion()
        self.deleted.update(choose(keys).tolist())

    def usage(self):
        return SimpleNamespace(block_count=0)

    async def load_state(self, prefix):
        self.disk_calls += 1
        return {name: document for name, document in self.documents.items() if name.startswith(prefix)}

    async def save_state(self, items):
        self.disk_calls += 1
        if self.errors:
            raise self.errors.pop()
        self.documents = {name: document for name, document in (self.documents | items).items() if document is not None}


@pytest.fixture
def alone():
    with ClockLab("a") as lab:
        yield Machine(lab)


@pytest.fixture
def three():
    with ClockLab("a", "b", "c") as lab:
        machine = Machine(lab)
        lab.meet()
        yield machine


@pytest.mark.slow
async def test_a_machine_that_restarts_twice_a_day_and_meets_each_member_once_deletes_after_thirty_days(three):
    _, b, c = three.lab.nodes
    await three.expire(1)
    await three.run(HOUR_MS, c)
    for half_days in range(1, 63):
        three.lab.true_ms += 11 * HOUR_MS
        three.restart()
        deleted = await three.run(HOUR_MS, b)
        assert not deleted or half_days >= 60
    assert deleted == {1}
    assert three.documents == {}


@pytest.mark.slow
async def test_a_lone_machine_that_is_mostly_off_counts_its_running_time(alone):
    await alone.expire(1)
    running_hours = 0
    while not await alone.run(2 * HOUR_MS):
        running_hours += 2
        assert running_hours < 40 * 24
        alone.node.document = alone.node.guard.document(alone.node.now)
        stopped = alone.node.document
        alone.lab.true_ms += 10 * HOUR_MS
        alone.node.guard.document = lambda now, document=stopped: document
        alone.restart()
    assert running_hours + 2 >= 30 * 24


@pytest.mark.slow
async def test_an_absent_member_holds_up_the_deletion_and_the_disk_rests_meanwhile(three):
    _, b, c = three.lab.nodes
    await three.run(HOUR_MS, b, c)
    await three.expire(1)
    await three.run(HOUR_MS, b)
    calls = three.disk_calls
    for _ in range(20):
        assert not await three.run(5 * DAY_MS, b)
    assert three.disk_calls == calls
    assert await three.run(HOUR_MS, c) == {1}


@pytest.mark.parametrize("wrong_days", [-4000, -40, 40, 4000])
async def test_a_clock_that_was_wrong_at_the_expiry_neither_shortens_nor_ends_the_wait(three, wrong_days):
    _, *others = three.lab.nodes
    three.lab.offsets["a"] = wrong_days * DAY_MS
    three.lab.part()
    three.restart()
    await three.expire(1)
    assert not await three.run(HOUR_MS, *others)
    three.lab.offsets["a"] = 0
    assert not await three.run(HOUR_MS, *others)
    assert not await three.run(29 * DAY_MS, *others)
    assert await three.run(2 * DAY_MS, *others) == {1}


async def test_a_block_waits_from_its_latest_expiry_and_stays_while_it_is_used(alone, monkeypatch):
    monkeypatch.setattr(expired_blocks, "_PASS_KEYS", 5000)
    await alone.expire(*range(1, 12_001))
    await alone.run(20 * DAY_MS)
    alone.restart()
    await alone.expire(7, 11_000)
    alone.used = [8]
    assert await alone.run(11 * DAY_MS) == set(range(1, 12_001)) - {7, 8, 11_000}
    assert await alone.run(20 * DAY_MS) == set(range(1, 12_001)) - {8}
    assert alone.documents == {}


async def test_a_block_that_expires_again_during_the_deletion_stays(alone):
    await alone.expire(1, 2)
    alone.before_deletion = lambda: alone.expire(1)
    assert not await alone.run(31 * DAY_MS)
    alone.before_deletion = None
    assert await alone.run(HOUR_MS) == {2}


async def test_nothing_is_deleted_while_names_are_missing(alone):
    await alone.expire(1)
    alone.lab.run(31 * DAY_MS)
    alone.node.files.is_lost = True
    await alone.blocks.check()
    assert not alone.deleted
    alone.node.files.is_lost = False
    await alone.blocks.check()
    assert alone.deleted == {1}


@pytest.mark.parametrize("reason", [ReleaseReason.EXPIRED, ReleaseReason.UNKNOWN])
async def test_a_release_is_put_off_while_the_journal_cannot_record_it_unless_room_is_short(alone, reason):
    await alone.expire(1)
    alone.errors = [StorageError("the disk has failed")] * 2
    with pytest.raises(StorageError):
        await alone.blocks.note_release(np.array([1], np.uint64), reason)
    alone.errors = [StorageFullError("the disk is full")] * 2
    await alone.blocks.note_release(np.array([1], np.uint64), reason)
    assert not alone.errors


async def test_an_expiry_that_could_not_be_saved_begins_all_waits_anew_even_across_a_restart(alone):
    await alone.expire(1)
    await alone.run(20 * DAY_MS)
    alone.errors = [StorageError("the disk has failed")]
    await alone.expire(1)
    alone.restart()
    assert not await alone.run(HOUR_MS)
    assert not await alone.run(29 * DAY_MS)
    assert await alone.run(2 * DAY_MS) == {1}


async def test_a_damaged_head_is_named_and_deletes_nothing(alone, caplog):
    await alone.expire(1)
    alone.documents[HEAD_DOCUMENT] = b"\x83\x00"
    alone.restart()
    await alone.expire(2)
    assert await alone.run(31 * DAY_MS) == {2}
    assert "the list of expired blocks is damaged" in caplog.text


@pytest.mark.slow
async def test_the_journal_stays_small_however_long_a_member_is_away(three, monkeypatch):
    monkeypatch.setattr(expiry_journal, "_SPARE_KEYS", 1000)
    _, b, c = three.lab.nodes
    for day in range(200):
        await three.expire(*range(10 * day + 1, 10 * day + 11))
        await three.run(DAY_MS, b)
    assert len(three.blocks.journal.head.stretches) == 64
    assert len(three.documents) == 4
    assert await three.run(31 * DAY_MS, b, c) == set(range(1001, 2001))


def none_is_written(keys):
    return np.zeros(len(keys), bool)


async def test_a_mark_covers_no_block_that_is_in_use_or_has_expired_since(alone):
    await alone.expire(1, 2, 3)
    mark = await alone.blocks.mark()
    await alone.expire(2, 4)
    alone.used = [3]
    await alone.blocks.delete_marked(mark, none_is_written)
    assert alone.deleted == {1}


async def test_a_mark_is_void_once_a_later_expiry_could_not_be_saved(alone):
    await alone.expire(1)
    mark = await alone.blocks.mark()
    alone.errors = [StorageError("the disk has failed")]
    await alone.expire(1)
    with pytest.raises(StorageError):
        await alone.blocks.delete_marked(mark, none_is_written)
    assert not alone.deleted

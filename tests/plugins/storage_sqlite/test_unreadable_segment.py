"""A segment that cannot be read at all is damaged if the rest of its disk works, and only then."""

import errno
import os

import pytest
from disks.failing_disk import FailingDisk
from waits import until

from ralnode.api import Held, StorageError
from ralnode.testing.store_under_test import keys_of, make_blocks
from ralnode_storage_sqlite import quarantine

BLOCKS = make_blocks(4, 20_000)
KEYS = keys_of(BLOCKS)


class DeadDisk(FailingDisk):
    """Once it has died, only the first byte of a file is still in the page cache, until that is dropped."""

    is_dead = False

    def __init__(self):
        super().__init__()
        self._dropped = set()

    def drop_cache(self, descriptor, offset, length):
        if self.is_dead and offset == 0:
            self._dropped.add(os.fstat(descriptor).st_ino)

    def read(self, descriptor, length, offset):
        if self.is_dead and (offset + length > 1 or os.fstat(descriptor).st_ino in self._dropped):
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        return super().read(descriptor, length, offset)


@pytest.mark.parametrize("segment_count", [1, 4])
@pytest.mark.parametrize("call", ["read", "open_to_read"])
async def test_verify_quarantines_the_blocks_of_an_unreadable_segment_and_goes_on(
    open_store, monkeypatch, call, segment_count
):
    monkeypatch.setattr(quarantine, "RETRY_SECONDS_MIN", 0.02)
    store = await open_store(disk=(disk := FailingDisk()), lost=(lost := []), segment_bytes=30_000)
    await store.put(BLOCKS[:segment_count])
    with disk.failing(call, errno.EIO, "000001"):
        reports = [report async for report in store.verify()]
        assert ([key for report in reports for key in report.bad], lost) == (KEYS[:1], KEYS[:1])
        assert (reports[-1].checked_count, (await store.measure()).unreadable_reason) == (segment_count, "")
    await until(lambda: store.usage().block_count == segment_count)
    assert await store.get(KEYS[0]) == BLOCKS[0].data


async def test_a_single_failure_to_open_a_segment_is_no_damage(open_store, faulty_disk, monkeypatch):
    store = await open_store(disk=faulty_disk, lost=(lost := []))
    await store.put(BLOCKS)
    errors, open_to_read = [OSError(errno.EIO, os.strerror(errno.EIO))], faulty_disk.open_to_read

    def fail_once(path):
        if errors:
            raise errors.pop()
        return open_to_read(path)

    monkeypatch.setattr(faulty_disk, "open_to_read", fail_once)
    assert (await store.get(KEYS[0]), lost, errors) == (BLOCKS[0].data, [], [])


@pytest.mark.parametrize("segment_count", [1, 4])
async def test_the_page_cache_does_not_make_a_dead_disk_pass_for_a_damaged_segment(open_store, segment_count):
    store = await open_store(disk=(disk := DeadDisk()), lost=(lost := []), segment_bytes=30_000)
    await store.put(BLOCKS[:segment_count])
    disk.is_dead = True
    with pytest.raises(StorageError, match="EIO"):
        await store.get(KEYS[0])
    assert (lost, await store.held(KEYS[:1])) == ([], [Held.COPY])

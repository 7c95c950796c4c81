"""The store names the real cause of what goes wrong around it."""

import logging

import pytest

from ralnode.api import StorageError
from ralnode_storage_sqlite import disk
from ralnode_storage_sqlite.index import SegmentRow
from ralnode_storage_sqlite.table import SegmentTable
from ralnode_storage_sqlite.threads import Threads


async def test_an_sql_error_is_not_blamed_on_the_disk(open_store) -> None:
    store = await open_store()
    store._open.parts.index.writer.execute("DROP TABLE state")
    for call in (store.save_state({b"a": b"1"}), store.load_state(b"")):
        with pytest.raises(StorageError, match=r"no such table.*bug in ralnode with SQLite 3") as raised:
            await call
        assert "Check the disk" not in str(raised.value)


async def test_a_refused_priority_is_logged_and_the_scrub_still_reads(monkeypatch, caplog) -> None:
    monkeypatch.setattr(disk, "_IDLE", 7 << 13)  # a class that the kernel refuses
    threads = Threads(1, logging.getLogger("test"))
    assert await threads.read_in_background(len, "read") == 4
    threads.stop()
    assert "ioprio_set failed" in caplog.text


def test_what_compression_saves_is_not_taken_for_holes() -> None:
    row = SegmentRow(1, end=1_000_000, live_count=1, live_bytes=900_000, punched_bytes=800_000)
    assert SegmentTable([row], holes_free_space=True).physical_bytes >= row.live_bytes

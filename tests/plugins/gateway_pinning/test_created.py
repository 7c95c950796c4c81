"""`created` is unique, so paging by it lists every pin."""

import sqlite3
from contextlib import closing

from ralnode.dag import cid as cids
from ralnode.util.wall_clock import format_instant
from ralnode_gateway_pinning.model import read_timestamp
from ralnode_gateway_pinning.server import DATABASE_FILE

CID = cids.to_text(cids.make(cids.RAW, b"a"))
YEAR_2100_MS = 4_102_444_800_000


async def test_paging_finds_stored_duplicates_and_pins_made_while_the_clock_is_behind(service, tmp_path) -> None:
    old = [await service.pin(CID) for _ in range(4)]
    await service.gateway.stop()
    with closing(sqlite3.connect(tmp_path / DATABASE_FILE)) as store, store:
        store.execute("UPDATE pins SET created_ms = ? + (request_id = ?)", (YEAR_2100_MS, old[0]))
    await service.gateway.start()
    new = [await service.pin(CID) for _ in range(3)]
    listed, before = [], ""
    while page := (await service.ask("GET", f"/pins?status=queued,pinning,pinned&limit=1{before}"))[1]["results"]:
        listed.append(page[0]["requestid"])
        before = f"&before={page[0]['created']}"
    assert listed == [*reversed(new), old[0], *sorted(old[1:])]


def test_a_time_is_read_without_rounding() -> None:
    times = list(range(2**31 * 1000, 2**31 * 1000 + 1000))
    assert [read_timestamp(format_instant(each), "before") for each in times] == times
    assert read_timestamp("1970-01-01T00:00:00.0015Z", "before") == 1.5

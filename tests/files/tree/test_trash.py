"""No single wrong clock can move the date by which the trash expires far."""

import asyncio
from contextlib import closing
from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest
from names.clock_lab import new_guard
from names.name_tables import Tables, content
from names.named_files import Machine, MakeMachine

from ralnode.api import Instant, NodeInfo
from ralnode.engine.blockmap.block_lists import Leaves
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.cluster.sync_messages import SyncBody
from ralnode.files.tree import expander
from ralnode.files.write.trash import Trash
from ralnode.namespace.model.rows import DAY_MS, Kind
from ralnode.namespace.retention.holds import find_holds
from ralnode.namespace.write.add_rules import NewFile
from ralnode.namespace.write.restore import restore_as_of

DAY_SECONDS = 86_400.0


class Bench:
    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.others: int | None = 0
        """1: another machine agrees on the time. 0: it is offline. None: it shows another time."""
        self._peer = NodeInfo(b"p" * 32, "peer", 1)
        self.clocks = new_guard(
            NodeInfo(machine.id, "me", 1),
            machine.files,
            {self._peer.id: self._peer},
            lambda: [] if self.others == 0 else [self._peer.id],
        )
        self.clocks.start(b"", machine.now)
        engine = SimpleNamespace(
            me=NodeInfo(bytes(32), "me", 0),
            content_set=machine.files,
            clocks=self.clocks,
            active_plan=None,
            table=BlockTable(machine.files.roots),
            is_freeing_paused=False,
        )
        self.engine = engine
        self.table = engine.table
        vars(engine).update(machines=lambda: SimpleNamespace(count=len), nodes=list, live=list)
        self.trash = Trash(machine.namespace_db, engine, lambda: machine.now, None)  # type: ignore[arg-type]

    def pass_days(self, days: float, *, running: float | None = None) -> None:
        seconds, unix_ms = self.machine.now
        self.machine.now = Instant(
            seconds + (days if running is None else running) * DAY_SECONDS, unix_ms + int(days * DAY_MS)
        )

    async def date(self) -> int:
        """Return the date in days."""
        if self.others != 0:
            unix_ms = self.machine.now.unix_ms - (0 if self.others else 400 * DAY_MS)
            self.clocks.heard(self._peer.id, SyncBody(unix_ms=unix_ms), self.machine.now)
        await self.trash.expire()
        return self.machine.files.expired_ms // DAY_MS

    @property
    def today(self) -> int:
        return self.machine.now.unix_ms // DAY_MS


@pytest.fixture
async def bench(attic: Machine) -> Bench:
    made = Bench(attic)
    made.others = 1
    await attic.put("film")
    (film,) = attic.files.all()
    made.table.put(film, Leaves.of(np.ones(1, np.uint64), np.ones(1, np.uint32)), np.zeros(1, np.uint8))
    assert await made.date() == made.today
    made.others = 0
    return made


async def test_alone_it_moves_by_running_time_and_not_by_a_single_day_more(bench: Bench) -> None:
    for _ in range(3):
        bench.pass_days(1)
        assert await bench.date() == bench.today
    bench.pass_days(1, running=0)
    assert await bench.date() == bench.today - 1


async def test_a_clock_that_is_wrong_by_years_moves_nothing(bench: Bench) -> None:
    await bench.machine.namespace_db.change(lambda batch: batch.delete("film"))
    date = await bench.date()
    bench.pass_days(3650, running=0.5)
    assert await bench.date() == date
    bench.others = None
    bench.pass_days(10)
    assert await bench.date() == date, "the other machines say something else"
    assert await bench.machine.namespace_db.read(lambda txn: len(txn.deleted("", 10))) == 1


async def test_a_jump_counts_only_when_another_machine_agrees(bench: Bench) -> None:
    bench.pass_days(5, running=0)
    bench.pass_days(3)
    assert await bench.date() == bench.today - 5
    bench.others = 1
    assert await bench.date() == bench.today


async def know_another(bench: Bench, make_machine: MakeMachine) -> None:
    other = make_machine("other")
    other.now = bench.machine.now
    await other.put("song")
    await bench.machine.namespace_db.merge(await other.namespace_db.delta_for({}))


async def test_it_never_goes_back(bench: Bench, make_machine: MakeMachine) -> None:
    await know_another(bench, make_machine)
    date = await bench.date()
    bench.others = 1
    bench.pass_days(-100, running=1)
    assert await bench.date() == date


async def test_a_date_that_an_earlier_release_moved_years_ahead_comes_back_once_the_time_is_confirmed(
    bench: Bench,
) -> None:
    now_ms = bench.machine.now.unix_ms
    await bench.machine.namespace_db.run_expiry_task(lambda names: names.expire_trash(now_ms + 3650 * DAY_MS, now_ms))
    bench.others = 1
    assert await bench.date() == bench.today


async def test_who_knows_others_waits_for_them_to_move_it_far(bench: Bench, make_machine: MakeMachine) -> None:
    await know_another(bench, make_machine)
    date = await bench.date()
    bench.pass_days(3650, running=100)
    assert await bench.date() == date + 100


async def test_deleted_files_go_after_30_days_and_stay_for_a_week_however_short_room_is(bench: Bench) -> None:
    async def deleted() -> int:
        return await bench.machine.namespace_db.read(lambda txn: len(txn.deleted("", 10)))

    await bench.machine.namespace_db.change(lambda batch: batch.delete("film"))
    await bench.trash.make_room(1)
    assert await deleted() == 1
    bench.pass_days(6)
    await bench.trash.make_room(1)
    assert await deleted() == 1
    bench.pass_days(1.1)
    await bench.trash.make_room(1)
    assert await deleted() == 0
    await bench.machine.put("book")
    await bench.machine.namespace_db.change(lambda batch: batch.delete("book"))
    bench.others = 1
    bench.pass_days(29)
    await bench.date()
    assert await deleted() == 1
    bench.pass_days(2)
    await bench.date()
    assert await deleted() == 0


async def test_what_was_deleted_long_ago_does_not_come_back_with_an_old_backup(
    bench: Bench, make_machine: MakeMachine
) -> None:
    backup = await bench.machine.namespace_db.delta_for({})
    await bench.machine.namespace_db.change(lambda batch: batch.delete("film"))
    await bench.machine.put("book")
    bench.others = 1
    bench.pass_days(40)
    await bench.date()
    restored = make_machine("restored")
    restored.now = bench.machine.now
    await restored.namespace_db.merge(backup)
    assert await restored.paths() == ["film"]
    for one, two in ((restored, bench.machine), (bench.machine, restored)):
        await one.namespace_db.merge(await two.namespace_db.delta_for(await one.namespace_db.version_vector()))
    assert await restored.paths() == await bench.machine.paths() == ["book"]


async def test_a_machine_whose_clock_is_wrong_makes_no_room(bench: Bench) -> None:
    await bench.machine.namespace_db.change(lambda batch: batch.delete("film"))
    bench.pass_days(400)
    bench.others = None
    await bench.date()
    assert not await bench.trash.make_room(1)
    assert bench.machine.files.all()


async def test_writes_that_find_the_same_shortage_at_once_free_it_once(bench: Bench) -> None:
    await bench.machine.put("book")
    book = next(each for each in bench.machine.files.all() if each.name == "book")
    bench.table.put(book, Leaves.of(np.full(1, 2, np.uint64), np.ones(1, np.uint32)), np.zeros(1, np.uint8))
    await bench.machine.namespace_db.change(lambda batch: batch.delete("film"))
    await bench.machine.namespace_db.change(lambda batch: batch.delete("book"))
    bench.pass_days(8)
    assert all(await asyncio.gather(bench.trash.make_room(1), bench.trash.make_room(1)))
    assert [each.name for each in bench.machine.files.all()] == ["book"]


def test_expanding_an_imported_folder_keeps_the_hold_on_the_one_before() -> None:
    old, new = (replace(content(label), kind=Kind.DAG) for label in ("old", "new"))
    with closing(Tables(2)) as pool:
        (node,) = pool.nodes
        node.put("site", old)
        node.put("site", new)
        node.change(lambda batch: expander._open(batch, "site", new.root, [NewFile("index", content(1))]))
        node.release([row for hold in find_holds(node.table, [""]) for row in hold.released_by(set())])
        assert [row.content for row in node.rows().values() if row.is_held] == [old]


async def test_no_trash_goes_for_room_while_freeing_is_paused(bench: Bench) -> None:
    await bench.machine.namespace_db.change(lambda batch: batch.delete("film"))
    bench.others = 1
    bench.pass_days(8)
    await bench.date()
    bench.engine.is_freeing_paused = True
    assert not await bench.trash.make_room(1)
    bench.engine.is_freeing_paused = False
    assert await bench.trash.make_room(1)


def test_restoring_an_expanded_folder_reports_only_the_files_that_were_added_to_it() -> None:
    imported = replace(content("site"), kind=Kind.DAG)
    with closing(Tables(2)) as pool:
        (node,) = pool.nodes
        node.put("site", imported)
        then_ms = pool.now
        node.change(lambda batch: expander._open(batch, "site", imported.root, [NewFile("index", content(1))]))
        node.put("site/added", content(2))
        restored = node.change(lambda batch: restore_as_of(batch, "site", then_ms, trash_later=True))
        assert restored.trashed == ["site/added"]
        assert node.table.shown_at("site").content == imported


def test_a_restore_replaces_an_empty_folder_and_brings_back_another() -> None:
    with closing(Tables(2)) as pool:
        (node,) = pool.nodes
        node.put("d/file", content(1))
        node.mark_folder("d/empty", is_marked=True)
        then_ms = pool.now
        node.delete("d")
        node.mark_folder("d/file", is_marked=True)
        restored = node.change(lambda batch: restore_as_of(batch, "d", then_ms, trash_later=False))
        assert not restored.taken
        assert node.table.kind_at("d/file") is Kind.FILE
        assert node.table.kind_at("d/empty") is Kind.FOLDER

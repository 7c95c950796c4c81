"""A write, its merge and the periodic passes take as many of SQLite's steps beside many versions as beside few."""

from contextlib import closing

import pytest
from names.name_tables import content
from names.rewriting_machines import Pool

from ralnode.namespace.model.add_target import AddTarget
from ralnode.namespace.query.timeline import deletion
from ralnode.namespace.retention.eviction import find_victims
from ralnode.namespace.write.add_rules import NewFile
from ralnode.namespace.write.add_rules import add as add_files
from ralnode.namespace.write.version_delete import add_deletion, delete_versions

PATH = "top/file"
FEW, MANY = 17, 42
"""Beyond the latest ten, which a mount keeps. Reading the other 25 even once would take at least 75 steps."""
TOLERATED_STEPS = 40


def upload(machine, number):
    machine.upload(PATH, number)


def upload_to_the_top(machine, number):
    machine.upload("file", number)


def add(machine, number):
    machine.add(PATH, number)


def upload_on_the_page(machine, number, *, age_ms=0):
    target = AddTarget(PATH, replaces=True, is_upload=True, since_ms=machine.table.value("clock") - age_ms)
    machine.change(lambda batch: add_files(batch, [NewFile("", content(number), b"")], target))


def upload_on_the_page_beside_a_newer_version(machine, number):
    machine.upload(PATH, f"theirs {number}")
    if machine.pool.is_near_end:
        upload_on_the_page(machine, number, age_ms=1)


def save_in_place(machine, number):
    machine.save(PATH, number)
    machine.save(PATH, f"more {number}", is_open=True)


def save_by_rename(machine, number):
    machine.save("top/new", number)
    machine.rename("top/new", PATH)


def save_with_backup(machine, number):
    machine.save("top/new", number)
    machine.rename(PATH, "top/old")
    machine.rename("top/new", PATH)


def delete_and_save(machine, number):
    machine.unlink(PATH)
    machine.save(PATH, number)
    machine.save(PATH, f"again {number}")


def delete_in_s3_and_upload(machine, number):
    machine.change(lambda batch: add_deletion(batch, PATH))
    machine.upload(PATH, number)


def upload_then_save(machine, number):
    """Upload many versions, and then a few through a mount."""
    (save_in_place if machine.pool.is_near_end else upload)(machine, number)


async def count_steps(pool, work):
    """Return the steps that `work` takes on each machine."""
    steps = [[] for _ in pool.machines]
    for machine, taken in zip(pool.machines, steps, strict=True):
        machine.table.db.set_progress_handler(lambda taken=taken: taken.append(1), 1)
    await work()
    for machine in pool.machines:
        machine.table.db.set_progress_handler(None, 1)
    return [len(taken) for taken in steps]


async def steps_of_last_write(write, count, keep_seconds, online_count):
    with closing(Pool()) as pool:
        pool.online_count = online_count
        writer, peer = pool.machines
        writer.change(lambda batch: batch.settings.set_policy("top", {"keep_seconds": keep_seconds}))

        async def write_merge_and_tend():
            pool.now_ms += 10_000
            write(writer, pool.now_ms)
            peer.merge(writer.delta_for(peer))
            await writer.trash.expire()
            await peer.trash.expire()

        for number in range(count):
            pool.is_near_end = number >= count - 4
            await write_merge_and_tend()
        return await count_steps(pool, write_merge_and_tend)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("write", "keep_seconds", "online_count"),
    [
        *((write, None, 2) for write in (upload_to_the_top, add, save_with_backup, delete_and_save, upload_then_save)),
        *((write, keep, 2) for write in (upload, save_in_place, save_by_rename) for keep in (None, 30 * 86_400)),
        (delete_in_s3_and_upload, None, 2),
        (upload_on_the_page, None, 2),
        (upload_on_the_page_beside_a_newer_version, None, 2),
        (upload, 0, 2),
        (upload, 3600, 2),
        (upload, None, 1),
        (save_in_place, None, 1),
    ],
)
@pytest.mark.release_cases(spare=4, reason="a failure costs speed, and no data")
async def test_a_write_takes_no_more_steps_after_many_versions(write, keep_seconds, online_count):
    few = await steps_of_last_write(write, FEW, keep_seconds, online_count)
    many = await steps_of_last_write(write, MANY, keep_seconds, online_count)
    assert many == pytest.approx(few, abs=TOLERATED_STEPS)


@pytest.mark.parametrize("online_count", [1, 2], ids=["holds that wait for a machine", "trash that is not due"])
async def test_a_periodic_pass_reads_no_file_that_has_neither_changed_nor_fallen_due(online_count):
    async def steps_beside(count):
        with closing(Pool()) as pool:
            pool.online_count = online_count
            machine = pool.machines[0]
            machine.change(lambda batch: batch.settings.set_policy("top", {"keep_seconds": 3600}))
            for version in range(2):
                files = {f"top/{number}": content((version, number)) for number in range(count)}
                machine.change(lambda batch, files=files: [batch.put(*file) for file in files.items()])
            for _ in range(2):
                await machine.trash.expire()
            pool.now_ms += 15_000
            machine.upload("top/unrelated", "unrelated")
            return await count_steps(pool, machine.trash.expire)

    assert await steps_beside(MANY) == pytest.approx(await steps_beside(FEW), abs=TOLERATED_STEPS)


async def test_the_deletion_before_a_withdrawn_one_is_found_in_as_many_steps_after_many_versions():
    async def steps_after(count):
        with closing(Pool()) as pool:
            machine = pool.machines[0]
            for number in range(count):
                machine.upload(PATH, number)
            first = machine.change(lambda batch: add_deletion(batch, PATH))
            second = machine.change(lambda batch: add_deletion(batch, PATH))
            machine.change(lambda batch: delete_versions(batch, PATH, lambda step: step == second))

            async def look():
                assert deletion(machine.table, PATH).id == first.id

            return await count_steps(pool, look)

    assert await steps_after(MANY) == pytest.approx(await steps_after(FEW), abs=TOLERATED_STEPS)


def test_a_search_for_room_loads_no_version_that_is_too_young_to_give_way(monkeypatch):
    with closing(Pool()) as pool:
        machine, loaded = pool.machines[0], []
        for number in range(FEW):
            machine.upload(PATH, number)
        monkeypatch.setattr(machine.table, "check_row", loaded.append)
        assert list(find_victims(machine.table, pool.now_ms + 1000)) == []
        assert loaded == []

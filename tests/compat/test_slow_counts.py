"""The status and the metrics answer while a count of all replicas is stalled, and the old figures hide no fault."""

import asyncio
import json

import pytest
from pools.home_nodes import Home, add, know_each_other
from waits import LIMIT_SECONDS, until

from ralnode.api import Health
from ralnode.api.limits import MIB
from ralnode.compat.node import census_taker
from ralnode.control.commands.registry import run
from ralnode.dag import cid

pytestmark = pytest.mark.slow


class Counts:
    """A gate before the nodes' counts, which notes how many have begun."""

    def __init__(self, count_replicas):
        self._count_replicas = count_replicas
        self.may_go_on = asyncio.Event()
        self.may_go_on.set()
        self.begun_count = 0
        self.error = None

    async def __call__(self, *arguments):
        self.begun_count += 1
        await self.may_go_on.wait()
        if self.error:
            raise self.error
        return await self._count_replicas(*arguments)


@pytest.fixture
def counts(monkeypatch):
    gate = Counts(census_taker.count_replicas)
    monkeypatch.setattr(census_taker, "count_replicas", gate)
    monkeypatch.setattr(census_taker, "WAIT_SECONDS_MAX", LIMIT_SECONDS)
    return gate


@pytest.fixture
def stall(counts, monkeypatch):
    """A function that holds all further counts, and lets requests give up on them at once."""

    def hold():
        counts.may_go_on.clear()
        monkeypatch.setattr(census_taker, "WAIT_SECONDS_MAX", 0)

    return hold


@pytest.fixture
def home(tmp_path):
    return Home(tmp_path)


@pytest.fixture
async def attic(home):
    async with home.node("attic") as node:
        yield node


async def ask(node, command, **params):
    return await asyncio.wait_for(run(node, command, params, old_keys=True), LIMIT_SECONDS)


def by_name(answer):
    return {each["name"]: each for each in answer["sources"]}


async def metric(node, name):
    return [each["value"] for each in (await ask(node, "metrics"))["metrics"] if each["name"] == name]


async def store(node, home, name, leaf_count, copies=1, health=Health.HEALTHY):
    await add(node, home.path / name, leaf_count * MIB, copies=copies)
    await until(lambda: {each.name: each.health for each in node.status().entries}.get(name) is health)


async def test_every_key_and_entry_is_answered_while_one_count_is_stalled(attic, home, counts, stall):
    await store(attic, home, "film", 3)
    await store(attic, home, "gone", 1)
    before = await ask(attic, "status")
    assert before["count_age_seconds"] == 0
    metric_names = {each["name"] for each in (await ask(attic, "metrics"))["metrics"]}
    stall()
    begun_count = counts.begun_count
    await ask(attic, "rm", path="gone")
    await store(attic, home, "new", 2)

    status = await ask(attic, "status")
    json.dumps(status)
    assert status.keys() == before.keys()
    assert status["count_age_seconds"] > 0
    assert status["histogram"] == [0, 5, 0, 0]
    assert by_name(status)["film"] == by_name(before)["film"]
    assert by_name(status)["new"].keys() == by_name(before)["film"].keys()
    assert by_name(status)["new"]["leaf_count"] == 2
    for command in ("status", "sources_page", "entries", "plan", "lists"):
        assert set(by_name(await ask(attic, command))) == {"film", "new"}, command
    assert (await ask(attic, "nodes"))["nodes"][0]["stored_count"] > 0
    assert {each["name"] for each in (await ask(attic, "metrics"))["metrics"]} >= metric_names
    assert await metric(attic, "ralnode_blocks") == [0, 5, 0, 0]
    assert await metric(attic, "ralnode_count_age_seconds") > [0]
    assert counts.begun_count <= begun_count + 1


async def test_a_request_waits_only_once(attic, home, stall, monkeypatch):
    await ask(attic, "status")
    stall()
    await store(attic, home, "film", 1)
    waits = []
    take_promptly = attic.compat.census.take_promptly

    async def note_wait(*arguments, **options):
        waits.append(options)
        return await take_promptly(*arguments, **options)

    monkeypatch.setattr(attic.compat.census, "take_promptly", note_wait)
    for command in ("status", "sources_page", "metrics"):
        waits.clear()
        await ask(attic, command)
        assert len(waits) == 1, command


async def test_the_first_count_is_awaited_and_outlasts_a_request_that_gives_up(attic, home, counts, stall):
    await store(attic, home, "film", 3)
    stall()
    impatient = asyncio.create_task(ask(attic, "metrics"))
    await until(lambda: counts.begun_count == 1)
    impatient.cancel()
    patient = asyncio.create_task(ask(attic, "status"))
    await run(attic, "status", {})
    assert not patient.done()
    assert counts.begun_count == 1
    counts.may_go_on.set()
    assert (await patient)["histogram"] == [0, 3, 0, 0]


async def test_a_late_count_serves_the_next_request(attic, home, counts, stall):
    await ask(attic, "status")
    stall()
    await store(attic, home, "film", 3)
    assert by_name(await ask(attic, "status"))["film"]["stored"] == {}
    counts.may_go_on.set()
    async with asyncio.timeout(LIMIT_SECONDS):
        while (status := await ask(attic, "status"))["count_age_seconds"]:
            await asyncio.sleep(0.01)
    assert list(by_name(status)["film"]["stored"].values()) == ["999"]


@pytest.mark.release(reason="test_outdated_census.py checks every loss of nodes in CI")
async def test_an_old_count_shows_no_copy_on_a_machine_that_has_gone_offline(attic, home, stall):
    async with home.node("desk") as desk:
        await until(lambda: know_each_other(attic, desk))
        await store(attic, home, "film", 3, copies=2)
        assert (await ask(attic, "status"))["histogram"] == [0, 0, 3, 0]
        stall()
    await until(lambda: len(attic.engine.live()) == 1)
    film = by_name(await ask(attic, "status"))["film"]
    assert film["histogram"] == [0, 3, 0, 0]
    assert list(film["stored"]) == [cid.peer_id(attic.engine.me.id)]
    assert await metric(attic, "ralnode_blocks") == [0, 3, 0, 0]
    assert await metric(attic, "ralnode_unreachable_blocks") == [0]


async def test_the_check_before_a_stop_waits_for_a_count_that_begins_after_it(attic, home, counts, stall):
    await ask(attic, "status")
    stall()
    await store(attic, home, "film", 3)
    await ask(attic, "status")
    begun_count = counts.begun_count
    check = asyncio.create_task(ask(attic, "foresee", action="stop"))
    drain = asyncio.create_task(ask(attic, "foresee", action="drain"))
    await store(attic, home, "second film", 2)
    await ask(attic, "status")
    assert not check.done()
    assert not drain.done()
    counts.may_go_on.set()
    assert (await check)["unreachable_count"] == 5
    assert (await drain)["copies_min"] == 1
    assert counts.begun_count > begun_count


async def test_a_failed_count_fails_its_request_but_not_the_node(attic, counts):
    counts.error = MemoryError("too many blocks")
    with pytest.raises(MemoryError):
        await ask(attic, "status")
    counts.error = None
    assert (await ask(attic, "status"))["histogram"] == [0, 0, 0, 0]


async def test_a_failed_later_count_leaves_the_status_with_the_last_one(attic, home, counts):
    await store(attic, home, "film", 2)
    counted = await ask(attic, "status")
    counts.error = MemoryError("too many blocks")
    await store(attic, home, "song", 1)
    status = await ask(attic, "status")
    assert by_name(status)["film"]["histogram"] == by_name(counted)["film"]["histogram"]
    assert status["count_age_seconds"] > 0

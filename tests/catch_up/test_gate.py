"""When a node is behind, for how long it waits, and what it says if it finds nobody."""

import asyncio
import time

import pytest
from status_words import words_of
from waits import NEVER_SECONDS, until

from ralnode.api import PeerError, UnavailableError
from ralnode.api.problems import NAMES_BEHIND, NAMES_IN_DOUBT
from ralnode.catch_up import gate, last_contact, pull_round
from ralnode.control.commands.registry import Origin, run
from ralnode.namespace.service import peer_sync

pytestmark = pytest.mark.slow


def kinds(node):
    return [problem.kind for problem in node.catch_up.problems()]


async def notes(node):
    return [item.path for item in await node.api.tree.list("notes")]


async def leave_b_behind(pool):
    a, b = await pool.start_together("a", "b")
    await pool.write(a, "one")
    await until(lambda: "notes" in b.engine.content_set.entries)
    await pool.stop("b")
    await pool.write(a, "two")
    return a


def suspend(monkeypatch):
    """Make every node believe that it has slept."""
    read_clock = gate.seconds_since_boot
    monkeypatch.setattr(gate, "seconds_since_boot", lambda: read_clock() + 2 * NEVER_SECONDS)


async def test_the_first_listing_after_a_start_has_what_was_written_meanwhile(pool):
    await leave_b_behind(pool)
    b = await pool.start("b")
    assert await notes(b) == ["notes/one", "notes/two"]
    assert kinds(b) == []


async def test_a_node_waits_for_every_peer_and_not_only_for_the_first(pool):
    a, _, _ = await pool.start_together("a", "b", "c")
    await pool.stop("b", "c")
    await pool.write(a, "one")
    may_answer = pool.hold_pulls(a)
    b, c = await pool.start("b"), await pool.start("c")
    await until(lambda: not b.catch_up.contact.is_in_doubt and not c.catch_up.contact.is_in_doubt)
    assert kinds(b) == kinds(c) == [NAMES_BEHIND]
    may_answer.set()
    assert await notes(b) == await notes(c) == ["notes/one"]


async def test_a_plugin_is_refused_and_a_command_is_served_when_catching_up_takes_long(pool, monkeypatch):
    pool.hold_pulls(await leave_b_behind(pool))
    b = await pool.start("b")
    for name in ("status", "nodes", "config", "clock", "plan_groups", "invite"):  # the status and `doctor` ask these
        await run(b, name, {})
    assert (await run(b, "list", {"path": "notes"}, Origin.PEER))["entries"]

    monkeypatch.setattr(gate, "HTTP_WAIT_SECONDS", 0.01)
    for call in (notes(b), b.api.open("notes/one"), b.api.contents("notes"), b.api.command("list", {"path": "notes"})):
        with pytest.raises(UnavailableError, match="catching up"):
            await call
    monkeypatch.setattr(gate, "LOCAL_WAIT_SECONDS", 0.01)
    assert len((await run(b, "list", {"path": "notes"}))["entries"]) == 1
    assert "On b, 1 list of files is behind and catching up." in words_of(b.status())


async def test_a_peer_that_does_not_answer_is_not_awaited_but_asked_further(pool, monkeypatch):
    may_answer = pool.hold_pulls(await leave_b_behind(pool))
    monkeypatch.setattr(pull_round, "STALL_SECONDS", 0.2)
    b = await pool.start("b")
    assert await notes(b) == ["notes/one"]
    assert kinds(b) == [NAMES_IN_DOUBT]
    may_answer.set()
    await until(lambda: kinds(b), equals=[])
    assert await notes(b) == ["notes/one", "notes/two"]


@pytest.mark.parametrize("grows", [True, False])
async def test_only_a_growing_delta_counts_as_progress(pool, monkeypatch, grows):
    a = await leave_b_behind(pool)
    monkeypatch.setattr(peer_sync, "_ANSWER_SECONDS", 0.01)
    answers, answer = [], a.namespace_sync.answer

    async def never_ready(_vector, write, **_form):
        while True:
            write(b"x" * grows)
            await asyncio.sleep(0.005)

    async def counted_answer(peer, body):
        answered = await answer(peer, body)
        answers.append(time.monotonic())
        return answered

    a.namespace_db.write_delta, a.namespace_sync.answer = never_ready, counted_answer
    b = await pool.start("b")
    await until(lambda: len(answers) >= 5)
    fourth_at = answers[3]
    stalled_seconds = b.namespace_sync.stalled_seconds(a.identity.id, 0.0)
    assert (time.monotonic() - stalled_seconds > fourth_at) == grows


async def test_a_node_that_finds_nobody_serves_and_says_since_when_changes_may_be_missing(pool, monkeypatch):
    before_ms = time.time_ns() // 1_000_000
    await leave_b_behind(pool)
    await pool.stop("a")
    after_ms = time.time_ns() // 1_000_000
    monkeypatch.setattr(pull_round, "SEARCH_SECONDS", 0.1)
    for _ in range(2):  # the doubt outlasts a run without peers
        b = await pool.start("b")
        assert await notes(b) == ["notes/one"]
        assert before_ms <= b.catch_up.contact.unix_ms <= after_ms
        since = time.strftime("%H:%M %Z", time.localtime(b.catch_up.contact.unix_ms / 1000))
        assert b.status().sentence.startswith("b may lack changes made since ")
        assert words_of(b.status()).count(since) == 1
        await pool.stop("b")

    b = await pool.start("b")
    await until(lambda: kinds(b), equals=[NAMES_IN_DOUBT])
    await pool.start("a")
    await until(lambda: b.engine.live_storing())
    assert await notes(b) == ["notes/one", "notes/two"]
    assert kinds(b) == []


async def test_the_last_machine_to_stop_has_no_doubt(pool, monkeypatch):
    a = await leave_b_behind(pool)
    await until(lambda: not a.engine.live_storing())
    await pool.stop("a")
    monkeypatch.setattr(pull_round, "SEARCH_SECONDS", 0.1)
    a = await pool.start("a")
    assert await notes(a) == ["notes/one", "notes/two"]
    assert kinds(a) == []


async def test_forgetting_the_absent_machine_ends_the_doubt(pool, monkeypatch):
    await leave_b_behind(pool)
    await pool.stop("a")
    monkeypatch.setattr(pull_round, "SEARCH_SECONDS", 0.1)
    b = await pool.start("b")
    await until(lambda: kinds(b), equals=[NAMES_IN_DOUBT])
    await b.admin.forget(next(info.id for info in b.engine.nodes() if info.name == "a"))
    await until(lambda: kinds(b), equals=[])


async def test_a_second_disk_of_this_machine_does_not_end_the_doubt_about_another_machine(pool, monkeypatch):
    await pool.start_together("a")
    await pool.start_together("b1", "b2", host="b")
    await pool.stop("b1", "b2", "a")
    monkeypatch.setattr(pull_round, "SEARCH_SECONDS", 0.1)
    b1, _ = await pool.start_together("b1", "b2", host="b")
    assert kinds(b1) == [NAMES_IN_DOUBT]


async def test_a_pool_of_one_machine_does_not_wait(pool):
    a = await pool.start("a", "attic")
    assert not a.catch_up.is_behind()
    await pool.write(a, "one")
    await pool.start_together("a2", host="attic")
    await pool.stop("a2", "a")
    assert await notes(await pool.start("a", "attic")) == ["notes/one"]


async def test_a_laptop_does_not_wait(pool):
    a, b = await pool.start_together("a", "b")
    await b.admin.set_laptop(True, one_copy=True)
    await pool.stop("b")
    pool.hold_pulls(a)
    b = await pool.start("b")
    assert not b.catch_up.is_behind()
    assert kinds(b) == []


async def test_a_node_that_has_just_joined_waits_once_it_has_met_the_pool(pool):
    a = await pool.start("a")
    await pool.write(a, "one")
    may_answer = pool.hold_pulls(a)
    b = await pool.start("b")
    await until(lambda: b.engine.live_storing())
    assert b.catch_up.is_behind()
    may_answer.set()
    assert await notes(b) == ["notes/one"]


async def test_a_node_is_behind_after_a_suspension_but_not_yet_in_doubt(pool, monkeypatch):
    a, b = await pool.start_together("a", "b")
    b.catch_up.renew_contact()
    may_answer = pool.hold_pulls(a)
    suspend(monkeypatch)
    assert b.catch_up.is_behind()
    assert b.catch_up.seconds_in_doubt() is None
    monkeypatch.setattr(pull_round, "STALL_SECONDS", 0.1)
    await until(lambda: kinds(b), equals=[NAMES_IN_DOUBT])
    assert b.catch_up.seconds_in_doubt() is not None
    may_answer.set()
    await until(lambda: kinds(b), equals=[])


@pytest.mark.parametrize(
    "document", [b"\xff", b"[]", b'{"unix_ms": 1e30, "peers": []}', b'{"unix_ms": 1, "peers": [7]}']
)
async def test_a_damaged_record_is_named_and_ignored(pool, document, caplog):
    a = await pool.start("a")
    await a.storage.save_state({last_contact.DOCUMENT: document})
    await pool.stop("a")
    assert kinds(await pool.start("a")) == []
    assert "damaged record of the last contact" in caplog.text


@pytest.mark.parametrize(("failure_count", "has_given_up"), [(1, False), (1000, True)])
async def test_one_late_failure_does_not_end_the_wait_but_repeated_ones_do(
    pool, monkeypatch, failure_count, has_given_up
):
    await leave_b_behind(pool)
    pull, failures = peer_sync.NamespaceSync.pull, [PeerError("its delta is malformed")] * failure_count

    async def failing_pull(sync, peer):
        if asyncio.current_task().get_name() == "catching up" and failures:
            raise failures.pop()
        return await pull(sync, peer)

    monkeypatch.setattr(peer_sync.NamespaceSync, "pull", failing_pull)
    monkeypatch.setattr(peer_sync.NamespaceSync, "stalled_seconds", lambda *_: 0.0)
    monkeypatch.setattr(pull_round, "STALL_SECONDS", 0.0)
    monkeypatch.setattr(pull_round, "SEARCH_SECONDS", 0.0)
    b = await pool.start("b")
    await until(lambda: not b.catch_up.is_behind())
    assert b.catch_up.contact.is_in_doubt == has_given_up


async def test_machines_that_were_off_together_name_the_one_that_ran_last(pool, monkeypatch):
    a, _, _ = await pool.start_together("a", "b", "c")
    await pool.stop("b", "c")
    await pool.write(a, "one")
    await pool.stop("a")
    monkeypatch.setattr(pull_round, "SEARCH_SECONDS", 0.1)
    b, _ = await pool.start_together("b", "c")

    def own_warning():
        return next(node.warning for node in b.status().nodes if node.is_me)

    await until(lambda: "recent changes may be missing: those made on a since" in own_warning())
    assert kinds(b) == []
    await pool.start("a")
    await until(lambda: len(b.engine.live_storing()) == 2)
    assert await notes(b) == ["notes/one"]
    assert "may be missing" not in own_warning()


async def test_a_peer_that_has_run_all_the_time_vouches_for_an_absent_one(pool, monkeypatch):
    await pool.start_together("a", "b", "c")
    await pool.stop("b", "a")
    monkeypatch.setattr(pull_round, "SEARCH_SECONDS", 0.1)
    b = await pool.start("b")
    await until(lambda: kinds(b), equals=[])
    assert b.catch_up.warning() == ""

"""Effects are carried out in their order; the core loop wakes in time."""

import asyncio
import logging
from collections.abc import Sequence
from typing import Any
from unittest.mock import Mock

import pytest
from waits import in_background, until

from ralnode.api import Address, Instant, SendDatagram
from ralnode.core.loop.core_loop import CoreLoop
from ralnode.core.loop.inbox import Inbox
from ralnode.core.loop.peer_exchange import PeerExchanges
from ralnode.core.loop.peer_vectors import PeerVectors
from ralnode.core.loop.state_saver import StateSaver
from ralnode.engine import events as ev
from ralnode.namespace.service.peer_sync import NamespaceSync
from ralnode.node.effects import Dispatcher

HERE = Address("192.0.2.1", 1)


class Recorder:
    """Stands where datagrams and replies go out, and writes down their order."""

    def __init__(self, bench: Any) -> None:
        self.log: list[str] = []
        self.saver = StateSaver(bench.storage, lambda level, text: self.log.append(text))
        self.exchanges = PeerExchanges(bench.transport, bench.inbox, bench.tasks, PeerVectors(bench.transport))
        self.dispatcher = Dispatcher(
            saver=self.saver,
            exchanges=self.exchanges,
            planning=Mock(),
            fetches=bench.fetches(),
            inventory=bench.inventory(),
            send=lambda effect: self.log.append(effect.data.decode()),
            namespace_sync=NamespaceSync(None, PeerVectors(bench.transport), bench.inbox, bench.tasks),  # type: ignore[arg-type]
            fail=lambda error: self.log.append(f"{type(error).__name__}: {error}"),
            log=logging.getLogger("ralnode.test"),
        )

    async def answer(self, number: int) -> asyncio.Task[bytes]:
        """A peer's request that the engine will answer."""
        task = asyncio.create_task(self.exchanges.answer(bytes(32), HERE, b""))
        await asyncio.sleep(0)
        task.add_done_callback(lambda done: self.log.append(f"reply {number}"))
        return task

    async def settle(self) -> None:
        for _ in range(10):
            await asyncio.sleep(0)


def datagram(text: str) -> SendDatagram:
    return SendDatagram(HERE, text.encode())


async def test_effects_are_carried_out_in_their_order(bench: Any) -> None:
    recorder = Recorder(bench)
    recorder.dispatcher.carry_out([datagram("a"), datagram("b"), ev.Report("info", "x"), datagram("c")])
    assert recorder.log == ["a", "b", "c"]


async def test_a_reply_goes_out_at_once(bench: Any) -> None:
    recorder = Recorder(bench)
    task = await recorder.answer(1)
    recorder.dispatcher.carry_out([ev.ReplySync(1, b"body")])
    assert await task == b"body"


async def test_every_effect_of_the_engine_has_a_carrier(bench: Any) -> None:
    effects = set(ev.Effect.__args__)  # type: ignore[attr-defined]
    assert set(Recorder(bench).dispatcher._handlers) == effects


# --- the core loop ------------------------------------------------------------------------------------------------------


class Engine:
    """Writes down what it is given; the clock is the test's."""

    def __init__(self) -> None:
        self.wake_at = float("inf")
        self.batches: list[list[ev.Event]] = []
        self.ticks = asyncio.Event()

    def handle_all(self, batch: Sequence[ev.Event], now: Instant) -> list[ev.Effect]:
        self.batches.append(list(batch))
        if batch == [ev.Ticked()]:
            self.wake_at = float("inf")
            self.ticks.set()
        return [datagram(str(len(batch)))]


def shell(engine: Engine, inbox: Inbox, carried: list[ev.Effect]) -> CoreLoop:
    loop = asyncio.get_running_loop()
    return CoreLoop(engine, inbox, carried.extend, lambda: Instant(loop.time(), 0))  # type: ignore[arg-type]


async def test_events_of_one_moment_are_one_batch() -> None:
    engine, inbox, carried = Engine(), Inbox(), []  # type: ignore[var-annotated]
    events = [ev.PeerHinted(HERE, str(number)) for number in range(3)]
    for event in events:
        inbox.offer(event)
    made = shell(engine, inbox, carried)
    async with in_background(made.run()):
        await until(lambda: made.change_count, pause_seconds=0.001)
    assert engine.batches == [events]
    assert carried == [datagram("3")]
    assert made.change_count == 1


async def test_the_timer_comes_as_a_tick_when_it_is_due() -> None:
    engine, loop = Engine(), asyncio.get_running_loop()
    engine.wake_at = began = loop.time() + 0.03
    made = shell(engine, Inbox(), [])
    async with in_background(made.run()):
        await until(engine.ticks.is_set, pause_seconds=0)
    assert loop.time() >= began - 0.002
    assert engine.batches == [[ev.Ticked()]]
    assert made.change_count == 0, "idle chatter is no change for a page"


async def test_a_timer_that_stands_still_does_not_take_a_whole_core() -> None:
    class Stuck(Engine):
        def handle_all(self, batch: Sequence[ev.Event], now: Instant) -> list[ev.Effect]:
            self.batches.append(list(batch))
            return []

    engine = Stuck()
    engine.wake_at = 0.0
    loop = asyncio.get_running_loop()
    began = loop.time()
    async with in_background(shell(engine, Inbox(), []).run()):
        await until(lambda: len(engine.batches) > 5, pause_seconds=0.1)
    assert len(engine.batches) < 600 * (loop.time() - began), "the loop spins"


async def test_a_fault_of_the_engine_ends_the_loop() -> None:
    class Broken(Engine):
        def handle_all(self, batch: Sequence[ev.Event], now: Instant) -> list[ev.Effect]:
            raise AssertionError("an invariant is broken")

    inbox = Inbox()
    inbox.offer(ev.Ticked())
    with pytest.raises(AssertionError, match="an invariant is broken"):
        await shell(Broken(), inbox, []).run()


async def test_a_node_that_must_not_run_ends_with_the_exit_code_of_a_wrong_configuration(bench: Any) -> None:
    """systemd does not start it again then."""
    recorder = Recorder(bench)
    recorder.dispatcher.carry_out([ev.GiveUp("its disk is a copy")])
    assert recorder.log == ["ConfigError: its disk is a copy"]

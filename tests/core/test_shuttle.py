"""Trips to a thread: batches, failures, and a disk that hangs."""

import asyncio
import threading

from waits import LIMIT_SECONDS, NEVER_SECONDS, until

from ralnode.api import StorageError
from ralnode.core import shuttle as module
from ralnode.core.shuttle import Shuttle


def ask(shuttle, item) -> asyncio.Future:
    answer = asyncio.get_running_loop().create_future()
    shuttle.ask(item, answer.set_result)
    return answer


async def test_items_that_come_together_share_trips_and_a_failure_ends_only_its_trip(monkeypatch) -> None:
    monkeypatch.setattr(module, "OVERDUE_CHECK_SECONDS", NEVER_SECONDS)
    sizes = []

    def serve(items):
        sizes.append(len(items))
        if 0 in items:
            raise StorageError("the disk fails")
        return [-item for item in items]

    shuttle = Shuttle("test", serve)
    assert await asyncio.gather(*(ask(shuttle, item) for item in range(35))) == [None] * 32 + [-32, -33, -34]
    assert sizes == [32, 3]
    shuttle.close()
    assert await ask(shuttle, 1) is None


async def test_a_stuck_trip_keeps_nobody_waiting_and_the_shuttle_works_again_after_it(monkeypatch) -> None:
    monkeypatch.setattr(module, "OVERDUE_CHECK_SECONDS", 0.01)
    disk = threading.Event()
    shuttle = Shuttle("test", lambda items: disk.wait(LIMIT_SECONDS) and items)
    assert await asyncio.gather(*(ask(shuttle, item) for item in range(40))) == [None] * 40
    monkeypatch.setattr(module, "OVERDUE_CHECK_SECONDS", NEVER_SECONDS)
    assert await ask(shuttle, 41) is None
    disk.set()
    await until(lambda: not shuttle._is_overdue, pause_seconds=0.005)
    assert await ask(shuttle, 42) == 42
    shuttle.close()


async def test_a_callback_that_raises_is_reported_and_costs_no_other_item_its_answer(monkeypatch) -> None:
    monkeypatch.setattr(module, "OVERDUE_CHECK_SECONDS", NEVER_SECONDS)
    reports = []
    monkeypatch.setattr(asyncio.get_running_loop(), "call_exception_handler", reports.append)
    shuttle = Shuttle("test", lambda items: items)
    shuttle.ask(0, lambda answer: 1 / answer)
    async with asyncio.timeout(LIMIT_SECONDS):
        assert await ask(shuttle, 1) == 1
        assert await ask(shuttle, 2) == 2
    assert [type(report["exception"]) for report in reports] == [ZeroDivisionError]
    shuttle.close()

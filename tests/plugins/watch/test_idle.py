"""An idle watcher sets few timers, and a change still ends its pause."""

import asyncio
from contextlib import closing

import pytest

from ralnode.internal.system.folder_list import WatchedFolder
from ralnode_watch.events import InotifyMonitor
from ralnode_watch.folder import FolderWatcher
from ralnode_watch.schedule import MOUNT_SECONDS
from ralnode_watch.session import GATHER_SECONDS


@pytest.fixture
async def timers(monkeypatch):
    """The timers that the code under test sets."""
    loop, handles = asyncio.get_running_loop(), []
    call_later = loop.call_later
    monkeypatch.setattr(loop, "call_later", lambda *given: handles.append(call_later(*given)) or handles[-1])
    return handles


async def test_an_undisturbed_pause_takes_one_timer(tmp_path, timers):
    with closing(FolderWatcher(WatchedFolder("id", tmp_path), None)) as watcher:
        await watcher._pause(GATHER_SECONDS + 0.01)
    assert len(timers) == 1


async def test_a_change_ends_a_pause_once_events_have_had_time_to_gather(tmp_path):
    loop = asyncio.get_running_loop()
    with closing(FolderWatcher(WatchedFolder("id", tmp_path), None)) as watcher:
        began = loop.time()
        loop.call_soon(watcher._woken.set)
        await watcher._pause(3600)
    assert loop.time() - began > GATHER_SECONDS / 2


async def test_the_inotify_monitor_wakes_together_with_the_other_periodic_tasks(timers, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(asyncio.get_running_loop(), "time", lambda: 100.25)
        InotifyMonitor(lambda: 0, lambda: None).close()
    assert [timer.when() for timer in timers] == [101]


@pytest.mark.slow
@pytest.mark.parametrize("is_missing", [False, True])
async def test_an_idle_watcher_wakes_together_with_the_other_periodic_tasks(lab, monkeypatch, is_missing):
    if is_missing:
        lab.path.rmdir()
    await lab.settle()
    loop = asyncio.get_running_loop()
    tick = (loop.time() // MOUNT_SECONDS + 2) * MOUNT_SECONDS
    with monkeypatch.context() as patch:
        patch.setattr(loop, "time", lambda: tick - 0.75)
        assert await lab.watcher.step() == 0.75

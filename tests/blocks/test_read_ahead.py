"""A read whose client pauses gives up its windows, and goes on with the right bytes."""

import asyncio
from contextlib import aclosing

import pytest
from waits import NEVER_SECONDS, until

from ralnode.api import UnavailableError
from ralnode.blocks import read_ahead
from ralnode.dag.drive import drive
from ralnode.dag.path import read_node
from ralnode.dag.profile import Profile
from ralnode.testing.content import build_file, content

FILM = content("film", 400_000)


class Source:
    """The blocks of `FILM`, in leaves of 1,000 bytes. A large window has 128 of them, and a small one 16."""

    def __init__(self):
        self.blocks = {}
        self.root = build_file(self.blocks, FILM, Profile("small", chunk_bytes=1000, max_links=500)).cid
        self.asked = []
        self.is_down = False

    async def get(self, keys):
        self.asked.append(len(keys))
        if self.is_down and len(self.asked) > 2:  # after the root and the first window
            raise UnavailableError("the machine is restarting")
        return [self.blocks[key] for key in keys]


async def pause_after_next(contents, ahead, monkeypatch):
    monkeypatch.setattr(read_ahead, "PAUSE_SECONDS", 0)
    piece = await anext(contents)
    await until(lambda: ahead._large_count == 0)
    monkeypatch.setattr(read_ahead, "PAUSE_SECONDS", NEVER_SECONDS)
    return piece


@pytest.mark.parametrize(("start", "stop"), [(0, len(FILM)), (1234, 300_001), (500, 700)])
async def test_a_paused_read_frees_its_window_and_forgets_a_failure_of_that_time(monkeypatch, start, stop):
    source, ahead = Source(), read_ahead.ReadAhead()
    source.is_down = True
    file = await drive(read_node(source.root), source.get)
    async with aclosing(ahead.read(file, start, stop, source.get)) as contents:
        first = await pause_after_next(contents, ahead, monkeypatch)
        source.is_down = False
        assert first + b"".join([piece async for piece in contents]) == FILM[start:stop]


async def test_a_read_begins_with_small_windows_after_a_pause_and_then_grows(monkeypatch):
    monkeypatch.setattr(read_ahead, "_LARGE_WINDOW_BYTES", 2 << 20)
    monkeypatch.setattr(read_ahead, "_SLOW_START_BYTES", 32_000)
    source, ahead = Source(), read_ahead.ReadAhead()
    file = await drive(read_node(source.root), source.get)
    async with aclosing(ahead.read(file, 0, len(FILM), source.get)) as contents:
        first = await pause_after_next(contents, ahead, monkeypatch)
        source.asked.clear()
        assert first + b"".join([piece async for piece in contents]) == FILM
    assert source.asked[:3] == [16, 16, 32]


async def test_closing_a_paused_read_leaves_no_task(monkeypatch):
    source, ahead, before = Source(), read_ahead.ReadAhead(), asyncio.all_tasks()
    contents = ahead.read(await drive(read_node(source.root), source.get), 0, len(FILM), source.get)
    await pause_after_next(contents, ahead, monkeypatch)
    await contents.aclose()
    await until(lambda: asyncio.all_tasks() == before)

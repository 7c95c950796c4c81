"""While the node carries out a folder's rename, only the requests within its two names wait."""

import asyncio
import os
import threading
from contextlib import suppress
from types import SimpleNamespace

import pytest
from mounting.mounts import needs_fuse
from pools.home_nodes import Home
from pools.spawned_pool import Pool

from ralnode.namespace.write.batch import WriteBatch
from ralnode_command_mount.client.inodes import Inodes
from ralnode_command_mount.client.presentation import Presentation
from ralnode_command_mount.client.process import MountOptions, _serve
from ralnode_command_mount.messages import Attributes, MountEntry
from ralnode_command_mount.node.server import MountServer

SECONDS_MAX = 60


@pytest.fixture
async def top(monkeypatch):
    """The mount point of a node and a mount that both run in this process. Use it only from other threads."""
    with Pool() as pool:
        folder = pool.machine("attic").folder
        monkeypatch.setenv("XDG_CACHE_HOME", str(folder / "cache"))
        (folder / "mnt").mkdir()
        async with Home(folder).node("data", "400 MB") as node:
            server, is_ready = MountServer(node, folder / "s.fs"), asyncio.Event()
            await server.listen()
            options = MountOptions(folder / "mnt", "", False, Presentation(os.getuid(), os.getgid()))
            serving = asyncio.create_task(_serve(options, lambda: folder / "s.fs", is_ready.set))
            await is_ready.wait()
            yield folder / "mnt"
            serving.cancel()
            with suppress(asyncio.CancelledError):
                await serving
            await server.close()


@pytest.fixture
def held(monkeypatch):
    """Hold each move back in the node's writer thread, with its transaction open."""
    events, move = SimpleNamespace(has_begun=threading.Event(), may_end=threading.Event()), WriteBatch.move

    def move_slowly(*arguments, **options):
        move(*arguments, **options)
        events.has_begun.set()
        events.may_end.wait()

    monkeypatch.setattr(WriteBatch, "move", move_slowly)
    return events


def fill(top):
    for folder in ("family/photos", "archive", "music"):
        (top / folder).mkdir(parents=True)
        (top / folder / "file").write_text(folder)


def read_music(top):
    with (top / "music/file").open() as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        text = file.read()
    names = [each.name for each in (top / "music").iterdir()]
    return text, names, (top / "music/absent").exists(), os.statvfs(top / "music").f_bavail > 0


@pytest.mark.slow
@needs_fuse
@pytest.mark.parametrize(
    ("new", "is_killed"), [("family/pictures", False), ("archive/photos", False), ("family/pictures", True)]
)
async def test_reads_elsewhere_go_on_during_a_rename(top, held, new, is_killed):
    await asyncio.to_thread(fill, top)
    renamer = await asyncio.create_subprocess_exec("mv", top / "family/photos", top / new)
    try:
        assert await asyncio.to_thread(held.has_begun.wait, SECONDS_MAX)
        if is_killed:
            renamer.kill()
            await renamer.wait()
        found = await asyncio.wait_for(asyncio.to_thread(read_music, top), SECONDS_MAX)
    finally:
        held.may_end.set()
        await renamer.wait()
    assert found == ("music", ["file"], False, True)
    assert await asyncio.to_thread((top / new / "file").read_text) == "family/photos"


class Tree:
    """Some folders, and a log of the requests that have got the lock."""

    def __init__(self):
        self.inodes, self.entered, self.tasks = Inodes(lambda *_: None), [], []
        self.top, self.paths = self.inodes.top, self.inodes.paths
        self.a = self.inodes.add(self.top, MountEntry("a", Attributes(0o40755, 0)))
        self.sub = self.inodes.add(self.a, MountEntry("sub", Attributes(0o40755, 0)))

    async def start(self, label, lock):
        async def enter():
            async with lock:
                self.entered.append(label)

        self.tasks.append(asyncio.create_task(enter()))
        await asyncio.sleep(0)


async def test_a_rename_holds_back_exactly_the_requests_and_renames_that_touch_its_names():
    tree = Tree()
    top, paths = tree.top, tree.paths
    async with paths.exclusive((tree.a, "sub"), (top, "new")):
        await tree.start("below", paths.shared((tree.sub, "file")))
        await tree.start("the new name", paths.shared((top, "new")))
        await tree.start("one of two", paths.shared((top, "x"), (tree.sub, "x")))
        await tree.start("a rename above", paths.exclusive((top, "a"), (top, "b")))
        await tree.start("a rename below", paths.exclusive((tree.sub, "x"), (tree.sub, "y")))
        await tree.start("beside", paths.shared((tree.a, "sub2")))
        await tree.start("a rename beside", paths.exclusive((top, "x"), (top, "y")))
        assert tree.entered == ["beside", "a rename beside"]
    await asyncio.gather(*tree.tasks)
    assert len(tree.entered) == 7


async def test_a_rename_waits_for_the_requests_below_it_and_goes_before_later_ones():
    tree = Tree()
    async with tree.paths.shared((tree.top, "elsewhere")):
        async with tree.paths.shared((tree.sub, "file")):
            await tree.start("rename", tree.paths.exclusive((tree.top, "a"), (tree.top, "b")))
            await tree.start("later", tree.paths.shared((tree.a, "file")))
            assert not tree.entered
        await asyncio.gather(*tree.tasks)
    assert tree.entered == ["rename", "later"]

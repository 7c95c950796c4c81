"""A watched folder on a real node, stepped by hand under a clock that tests move."""

import time
from contextlib import asynccontextmanager
from dataclasses import replace

from pools.home_nodes import Home, whole
from pools.local_adds import add_path
from ralnode.files.ingest import AddOptions
from ralnode.internal.system.folder_list import WatchedFolder
from ralnode.namespace.model.rows import Kind
from ralnode_watch.folder import FolderWatcher
from ralnode_watch.session import Clock


class Lab:
    def __init__(self, node, base, **settings):
        self.node = node
        self.base = base
        self.path = base / "watched"
        self.path.mkdir(parents=True, exist_ok=True)
        self.folder = WatchedFolder(str(base), self.path, **settings)
        self.seconds = 0.0
        self.watcher = None
        self.reader = None
        self.start(is_new=True)

    def start(self, is_new=False, restores=False, **settings):
        self.stop()
        self.folder = replace(self.folder, **settings)
        self.path = self.folder.path
        # To a wall clock that stands in 1970 every file is fresh, however slow the test machine is.
        self.watcher = FolderWatcher(
            self.folder,
            self.node,
            is_new=is_new,
            restores=restores,
            reader=self.reader,
            clock=Clock(lambda: self.seconds, lambda: 0),
        )

    def stop(self):
        if self.watcher:
            self.watcher.close()
        self.watcher = None

    async def wait(self, seconds):
        """Let the watcher see what has happened, then let time pass."""
        for passed in (0, seconds):
            self.seconds += passed
            while await self.watcher.step() <= 0:
                pass
        assert "bug" not in self.watcher.state().problem

    async def settle(self):
        time.sleep(0.011)  # a tick of the kernel's clock, so that the next write gets another stamp
        await self.wait(3)
        await self.wait(3)

    def write(self, name, data):
        (self.path / name).parent.mkdir(parents=True, exist_ok=True)
        (self.path / name).write_bytes(data)

    def save(self, name, data):
        """As an editor does."""
        self.write(f"{name}.tmp", data)
        (self.path / f"{name}.tmp").replace(self.path / name)

    async def store(self, files):
        for name, data in files.items():
            self.write(name, data)
        await self.settle()

    async def edit_in_pool(self, path, data):
        (self.base / "edit").write_bytes(data)
        await self.node.publish(await add_path(self.node.ingest, self.base / "edit", AddOptions(path, replaces=True)))

    async def remove_in_pool(self, path):
        await self.node.namespace_db.change(lambda batch: batch.delete(path))

    async def rows(self):
        return await self.node.namespace_db.read(lambda names: dict(names.everything(self.folder.to)))

    async def pool(self):
        return {
            path: await whole(self.node, path)
            for path, row in (await self.rows()).items()
            if row.content.kind is Kind.FILE
        }

    async def versions(self, path):
        return await self.node.namespace_db.read(lambda names: names.versions_at(path))

    def left_out(self):
        return {each.path.decode("latin-1"): each.reason for each in self.watcher.left_out()}

    def warnings(self):
        return [line.text for line in self.node.engine.events if line.level == "warning"]


@asynccontextmanager
async def watch_lab(path, capacity="100 MB", **settings):
    async with Home(path).node("pi", capacity) as node:
        lab = Lab(node, path, **settings)
        try:
            yield lab
        finally:
            lab.stop()

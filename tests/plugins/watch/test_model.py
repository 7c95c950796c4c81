"""A seeded life of a watched folder, against a model of the table in docs/rules/watching.md.

Every content is unique, so the model need not know the names of conflict copies: it says exactly which contents are
live, that each is there once, and which have to be under their own name. RALNODE_WATCH_SEEDS asks for more seeds.
"""

import os
import random
from contextlib import AsyncExitStack
from dataclasses import dataclass

import pytest
from pools.home_nodes import Home, states
from pools.watch_lab import Lab
from waits import until

from ralnode.engine.blockmap.block_rows import LINKED
from ralnode.localfs.birth_time import birth_ns

DIRECTORIES = ["d", "e", "f"]
NAMES = [f"{directory}{name}" for directory in ("", "d/", "d/in/", "e/") for name in ("a.jpg", "b.jpg", "c")]


@dataclass
class File:
    """A file on the disk. `published` is what the watcher has last stored of it."""

    content: bytes
    published: bytes | None = None
    has_moved: bool = False


class Life:
    def __init__(self, lab, seed):
        self.lab = lab
        self.random = random.Random(seed)
        self.disk = {}
        self.pipes = set()
        self.live = set()
        self.pool = {}
        self.touched = set()
        self.is_watched = True
        self.log = []

    def content(self):
        return self.random.randbytes(8).hex().encode() * (20_000 if self.random.random() < 0.05 else 1)

    def pick(self, names):
        """Choose a name that this round has not used: the table speaks of one change between two publications."""
        names = sorted(set(names) - self.touched)
        if not names:
            raise LookupError
        name = self.random.choice(names)
        self.touched.add(name)
        self.log.append(name)
        return name

    def free_name(self):
        return self.pick(set(NAMES) - self.disk.keys() - self.pipes)

    async def create(self):
        name = self.free_name()
        self.disk[name] = File(self.content())
        self.lab.write(name, self.disk[name].content)

    async def edit(self):
        name = self.pick(self.disk)
        before, self.disk[name].content = (self.lab.path / name).stat(), self.content()
        self.lab.write(name, self.disk[name].content)
        os.utime(self.lab.path / name, ns=(before.st_atime_ns, before.st_mtime_ns))

    async def save(self):
        name = self.pick(self.disk)
        self.disk[name] = File(self.content(), self.disk[name].published if self.is_watched else None)
        self.lab.save(name, self.disk[name].content)

    async def touch(self):
        name = self.pick(self.disk)
        self.lab.save(name, self.disk[name].content)

    async def delete(self):
        name = self.pick([*self.disk, *self.pipes])
        (self.lab.path / name).unlink()
        self.disk.pop(name, None)
        self.pipes.discard(name)

    async def reuse(self):
        if self.is_watched and "waited" in self.touched:
            raise LookupError  # a second wait would publish half of the round
        name = self.pick(self.disk)
        (self.lab.path / name).unlink()
        if self.is_watched:
            self.touched.add("waited")
            await self.lab.wait(1.5)
        self.disk[name] = File(self.content())
        self.lab.write(name, self.disk[name].content)

    async def rename(self):
        old, new = self.pick(self.disk), self.free_name()
        (self.lab.path / new).parent.mkdir(parents=True, exist_ok=True)
        (self.lab.path / old).rename(self.lab.path / new)
        self.disk[new] = self.disk.pop(old)
        self.disk[new].has_moved = True

    async def rename_directory(self):
        old, new = self.random.sample(DIRECTORIES, 2)
        if self.touched or not (self.lab.path / old).exists() or (self.lab.path / new).exists():
            raise LookupError
        (self.lab.path / old).rename(self.lab.path / new)
        self.touched.update(name for name in [*self.disk, *self.pipes] if name.startswith(f"{old}/"))
        for name in list(self.touched):
            self.touched.add(moved := new + name[1:])
            if name in self.pipes:
                self.pipes ^= {name, moved}
            else:
                self.disk[moved] = self.disk.pop(name)
                self.disk[moved].has_moved = True

    async def pipe(self):
        name = self.free_name()
        (self.lab.path / name).parent.mkdir(parents=True, exist_ok=True)
        os.mkfifo(self.lab.path / name)
        self.pipes.add(name)

    async def change_pool(self):
        path = self.random.choice(sorted({*self.pool, *NAMES[:4]}))
        old, how = self.pool.pop(path, None), self.random.choice(["edit", "remove"])
        self.log.append(f"pool: {how} {path}")
        self.live.discard(old)
        if how == "remove" and old:
            await self.lab.remove_in_pool(path)
        else:
            self.pool[path] = self.content()
            self.live.add(self.pool[path])
            await self.lab.edit_in_pool(path, self.pool[path])

    async def change_disk(self):
        changes = [
            self.create,
            self.create,
            self.create,
            self.edit,
            self.edit,
            self.save,
            self.touch,
            self.delete,
            self.reuse,
            self.rename,
            self.rename,
            self.rename_directory,
            self.pipe,
        ]
        self.touched.clear()
        for change in self.random.choices(changes, k=self.random.randint(1, 5)):
            self.log.append(change.__name__)
            try:
                await change()
            except LookupError:
                self.log.append("(not possible)")

    async def check(self):
        await self.lab.settle()
        named = {}
        for name, file in self.disk.items():
            if file.content != file.published or file.has_moved:
                is_new_here = file.has_moved or file.published not in self.live
                if (name not in self.pool and is_new_here) or (
                    name in self.pool and self.pool[name] == file.published and not file.has_moved
                ):
                    named[name] = file.content
                self.live.discard(file.published)
                self.live.add(file.content)
                file.published, file.has_moved = file.content, False
        self.pool = await self.lab.pool()
        assert sorted(each[:16] for each in self.pool.values()) == sorted(each[:16] for each in self.live), self.log[
            -30:
        ]
        assert set(self.pool.values()) == self.live
        assert {name: self.pool.get(name) for name in named} == named, self.log[-30:]
        removed = {name for name, reason in self.lab.left_out().items() if reason == "removed"}
        absent = {name for name, file in self.disk.items() if file.content not in self.live}
        assert removed <= absent, self.log[-30:]
        if not any("(" in path for path in self.pool):  # else a file may have been replaced under another name
            assert absent - self.pool.keys() <= removed, self.log[-30:]
        others = {name: reason for name, reason in self.lab.left_out().items() if name not in removed}
        assert others == dict.fromkeys(self.pipes, "special"), self.log[-30:]
        engine = self.lab.node.engine
        await until(
            lambda: (
                engine.is_listed()
                and all(LINKED not in states(self.lab.node, each) for each in engine.content_set.all())
            )
        )


@pytest.mark.slow
@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(seed, marks=[pytest.mark.slow] if seed else [])
        for seed in range(int(os.environ.get("RALNODE_WATCH_SEEDS", "6")))
    ],
)
async def test_every_content_that_settled_is_where_the_table_says(tmp_path, seed):
    if not birth_ns(os.fsencode(tmp_path)):
        pytest.skip("this file system has no birth times, so more is kept than the model expects")
    async with AsyncExitStack() as running:
        lab = Lab(await running.enter_async_context(Home(tmp_path).node("pi")), tmp_path)
        running.callback(lab.stop)
        life = Life(lab, seed)
        life.disk["c"] = File(b"first")
        lab.write("c", b"first")
        for _ in range(40):
            await life.check()
            (gap,) = life.random.choices(["none", "restart", "reboot", "unmount"], [12, 3, 1, 3])
            life.log.append(f"--- {gap}")
            life.is_watched = gap == "none"
            if life.random.random() < 0.4:
                await life.change_pool()
            if gap == "unmount":
                lab.path = lab.path.rename(tmp_path / "elsewhere")
                lab.folder.path.mkdir()
                await lab.settle()
                assert lab.watcher.state().is_missing
            elif gap != "none":
                lab.stop()
            await life.change_disk()
            if gap == "reboot":
                await running.aclose()
                lab.node = await running.enter_async_context(Home(tmp_path).node("pi"))
                running.callback(lab.stop)
            if gap == "unmount":
                lab.path = lab.path.rename(lab.folder.path)
            elif gap != "none":
                lab.start()
        await life.check()

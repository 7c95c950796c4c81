"""The table of names of some nodes, each in its own thread, without the rest of the node."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from waits import watching

from ralnode.api import Instant, NodeId
from ralnode.engine.blockmap.content_set import ContentSet
from ralnode.engine.events import ContentsChanged, Event, NamesChanged
from ralnode.namespace.model.rows import Content, Kind
from ralnode.namespace.service.database import NamespaceDb
from ralnode.namespace.store import NamespaceStore

START = Instant(1000.0, 1_800_000_000_000)


@dataclass
class Machine:
    id: NodeId
    names: NamespaceStore
    namespace_db: NamespaceDb
    files: ContentSet = field(default_factory=ContentSet)
    """As the engine knows them."""
    told: list[NamesChanged] = field(default_factory=list)
    now: Instant = START
    listener: Callable[[NamesChanged], None] = lambda _event: None

    def tell(self, event: Event) -> None:
        assert isinstance(event, NamesChanged | ContentsChanged)
        self.told += [event] if isinstance(event, NamesChanged) else []
        self.files.take(event)
        self.listener(event)

    async def put(self, path: str, content: str = "") -> None:
        await self.namespace_db.change(lambda batch: batch.put(path, file(content or path)))

    async def paths(self) -> list[str]:
        return await self.namespace_db.read(lambda txn: [path for path, _ in txn.everything()])


MakeMachine = Callable[[str], Machine]


def file(text: str) -> Content:
    return Content(
        Kind.FILE, b"\x01\x55\x12\x20" + hashlib.sha256(text.encode()).digest(), len(text), len(text), 1, len(text)
    )


@asynccontextmanager
async def machines(folder: Path) -> AsyncIterator[MakeMachine]:
    """Closes them at the end."""
    made: list[tuple[Machine, asyncio.Task[None]]] = []
    watches = ExitStack()

    def make(name: str) -> Machine:
        (folder / name).mkdir()
        me = hashlib.sha256(name.encode()).digest()
        names = NamespaceStore.in_folder(folder / name, me, name, bytes(4))
        namespace_db = NamespaceDb(names, folder / name, lambda: machine.now, lambda event: machine.tell(event))
        machine = Machine(me, names, namespace_db)
        machine.tell(names.everything())
        task = asyncio.create_task(namespace_db.run())
        watches.enter_context(watching(task))
        made.append((machine, task))
        return machine

    with watches:
        yield make
    for machine, task in made:
        task.cancel()
        await asyncio.wait([task])
        await machine.namespace_db.close()


@pytest.fixture
async def make_machine(tmp_path: Path) -> AsyncIterator[MakeMachine]:
    """Tables of names without the rest of their nodes."""
    async with machines(tmp_path) as make:
        yield make


@pytest.fixture
async def attic(make_machine: MakeMachine) -> Machine:
    return make_machine("attic")

"""Adds what lies in `[node] sources_dir` by reference, at the start and whenever it changes.

A changed file gets a new version. One that is gone is no longer offered from here, but it stays in the pool: an unmounted disk must
not empty it; only the user removes (`rm`). What the user has removed so is not added again until it changes.
"""

from __future__ import annotations

import asyncio
import contextlib
import shlex
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final, Protocol

import numpy as np
from watchfiles import awatch

from ralnode.api import BlockKey, Held, OccupiedError, RalnodeError, Source, Storage, with_remark
from ralnode.core.blocktable import ABSENT
from ralnode.core.engine import Engine
from ralnode.names.adding import Outcome
from ralnode.names.rows import NEVER, decode_facts
from ralnode.node.add import Added, AddOptions
from ralnode.node.add.ingest import Ingest
from ralnode.node.add.model import SYMLINK, Made
from ralnode.node.add.seed_index import Look, Seeded, SeedIndex, list_entries, look_at, origin_of
from ralnode.node.add.tree import pool_name
from ralnode.node.blocks.index import DagIndex
from ralnode.node.limits import DELETE_BLOCKS_MAX
from ralnode.node.namespace.db import NamespaceDb

SETTLE_SECONDS: Final = 2.0
"""An entry that was written to this recently may still be growing: it is looked at again before it is added."""

FULL_LOOK_SECONDS: Final = 300.0
"""Between two looks at everything: network mounts report no changes, and a failed add deserves another attempt."""

WATCH_RETRY_SECONDS: Final = 10.0
"""Until a folder that could not be watched is tried again."""

_NAMED_MAX: Final = 5
WATCH_STEP_MS: Final = 500
"""How often the watching thread looks up: 50 ms, its default, costs a noticeable part of a core over a year."""


class Publisher(Protocol):
    """The node that files are added to. `publish` returns when that is durable; `lost` tells the engine which blocks are not here any
    more; `say(level, text)` writes into the event log."""

    storage: Storage
    dag: DagIndex
    ingest: Ingest
    engine: Engine
    keeper: NamespaceDb

    async def publish(self, added: Added) -> Outcome: ...

    async def lost(self, keys: Sequence[BlockKey]) -> None: ...

    def say(self, level: str, text: str) -> None: ...


class Seeder:
    """`async with Seeder(…)`: seeds in the background until it is left."""

    def __init__(self, folder: Path, node: Publisher, wall_ns: Callable[[], int] = time.time_ns) -> None:
        self.folder = folder
        self._node = node
        self._wall_ns = wall_ns
        self._book = SeedIndex(node.storage)
        self._missing: dict[str, int] = {}
        """Files of a folder that are in the pool and not in it any more."""
        self._seen: dict[str, str] = {}
        """Signatures at the last look, of entries that were too fresh then."""
        self._failed: dict[str, str] = {}
        """Signatures that could not be added; tried again at full looks."""
        self._told: dict[str, str] = {}
        self._trouble = ""
        self._unreadable = ""
        self._changed = asyncio.Event()
        self._stop = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []

    async def __aenter__(self) -> Seeder:
        await self._book.load()
        self._tasks = [
            asyncio.create_task(self._seed(), name="seeding"),
            asyncio.create_task(self._watch(), name="watching sources"),
        ]
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        self._stop.set()  # for the watching thread: a cancelled task alone would wait until it looks up
        for task in self._tasks:
            task.cancel()
        await asyncio.wait(self._tasks)

    def warning(self) -> str:
        """For the status: what its owner believes to be in the pool, and is not."""
        if self._unreadable or not self._told:
            return self._unreadable
        name, reason = next(iter(self._told.items()))
        others = f" and {len(self._told) - 1:,} more" if len(self._told) > 1 else ""
        return f"{pool_name(name)}{others} in {self.folder} could not be added: {reason}"

    async def _seed(self) -> None:
        """Nothing that a folder can hold ends the node."""
        is_full = True
        while True:
            self._changed.clear()
            try:
                unsettled = await self.look(full=is_full)
            except Exception as error:
                self._node.say("warning", f"error while adding from {self.folder}, carrying on: {error!r}")
                unsettled = True
            is_full = not await self._wait(SETTLE_SECONDS if unsettled else FULL_LOOK_SECONDS) and not unsettled

    async def _wait(self, seconds: float) -> bool:
        """Whether a change came within the time."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._changed.wait()
        return self._changed.is_set()

    async def _watch(self) -> None:
        """Signal each change in the folder. While watching fails, signal at each retry and warn once per kind of error.

        watchfiles fails whenever a path that is not UTF-8 is opened, which a look at the folder may do itself.
        """
        reported: set[type[Exception]] = set()
        while True:
            try:
                async for _ in awatch(self.folder, stop_event=self._stop, step=WATCH_STEP_MS):
                    self._changed.set()
            except Exception as error:
                cause = error.exceptions[0] if isinstance(error, ExceptionGroup) else error
                if type(cause) not in reported:
                    reported.add(type(cause))
                    self._node.say(
                        "warning", f"cannot watch {self.folder}, checking it from time to time instead: {cause}"
                    )
            await asyncio.sleep(WATCH_RETRY_SECONDS)
            self._changed.set()

    # --- one look ---------------------------------------------------------------------------------------------------

    async def look(self, *, full: bool) -> bool:
        """Adds what is new or changed, then retracts what is gone. `full` also makes sure that all is still held. Returns
        whether something was too fresh to be added yet."""
        try:
            names = await asyncio.to_thread(list_entries, self.folder)
        except OSError as error:
            self._unreadable = f"cannot read the sources folder {self.folder}: {error.strerror}"
            self._tell(f"{self._unreadable}. What was already added stays")
            return False
        self._trouble = self._unreadable = ""
        for name in self._told.keys() - names - self._book.entries.keys():
            del self._told[name]
        unsettled = [await self._entry(name, full=full) for name in names]
        for name in sorted(set(self._book.entries) - set(names)):
            await self._gone(name)
        return any(unsettled)

    async def _entry(self, name: str, *, full: bool) -> bool:
        """Whether it is to be looked at again soon."""
        try:
            look = await asyncio.to_thread(look_at, self.folder / name)
            if await self._is_done(name, look, full=full):
                return False
            if not self._is_settled(name, look):
                return True
            await self._add(name, look)
        except (RalnodeError, OSError) as error:
            self._tell_failed(name, str(error))
        except Exception as error:  # one odd entry must not keep the others from being seeded
            self._tell_failed(name, f"this is a bug in ralnode: {error!r}")
        return False

    async def _is_done(self, name: str, look: Look, *, full: bool) -> bool:
        seeded = self._book.entries.get(name)
        if seeded is None or seeded.signature != look.signature:
            return self._failed.get(name) == look.signature and not full
        if not full:
            return True
        table, sources = self._node.engine.table, await self._sources_of(name)
        leaves = [table.leaves_of(source.root) for source in sources if source.root in table]
        return not leaves or ABSENT not in table.held_of(np.concatenate(leaves))  # none: the user has removed it

    async def _sources_of(self, name: str) -> list[Source]:
        """What the pool has of this entry."""
        path = self._path_of(name)
        rows = await self._node.keeper.look(lambda looking: [row for _, row in looking.below(path)])
        found = (self._node.engine.files.get(row.content.root) for row in rows if row.content.root)
        return [source for source in found if source is not None]

    def _is_settled(self, name: str, look: Look) -> bool:
        before, self._seen[name] = self._seen.get(name), look.signature
        return before == look.signature or look.newest_ns + int(SETTLE_SECONDS * 1e9) <= self._wall_ns()

    async def _add(self, name: str, look: Look) -> None:
        self._failed[name] = look.signature  # until it has worked
        path = self._path_of(name)
        options = AddOptions(path, link=True, origin=origin_of(self._node.engine.me, self.folder, name))
        added = await self._node.ingest.add_path(self.folder / name, options)
        try:
            await self._publish(name, added)
        except OccupiedError:  # nobody is there to be asked, and neither of the two may be lost
            path = with_remark(pool_name(name), f"from {self._node.engine.me.name}")
            await self._publish(name, replace(added, place=replace(added.place, path=path), transaction=None))
            self._node.say(
                "info", f"the pool has another {pool_name(name)}; the one from {self.folder} is called {path}"
            )
        if look.left_out:
            some = ", ".join(look.left_out[:_NAMED_MAX])
            self._node.say("warning", f"left out of {pool_name(name)}, since their names are too long: {some}")
        await self._book.note(name, Seeded(look.signature, path))
        for notes in (self._failed, self._seen, self._told):
            notes.pop(name, None)

    async def _publish(self, name: str, added: Added) -> None:
        files, path = await self._without_removed(added), added.place.path
        if files:
            outcome = await self._node.publish(replace(added, files=files))
            if outcome.missing_count > self._missing.get(name, 0):
                self._node.say(
                    "warning",
                    f"files of {path} that are no longer in the sources folder: {outcome.missing_count:,}. They stay in the pool; "
                    f"to remove them: ralnode rm {shlex.quote(path)}/FILE",
                )
            self._missing[name] = outcome.missing_count
        elif added.transaction is not None:
            await added.transaction.abort()

    def _path_of(self, name: str) -> str:
        seeded = self._book.entries.get(name)
        return seeded.path if seeded is not None else pool_name(name)

    async def _without_removed(self, added: Added) -> Sequence[Made]:
        """Less what the user has removed or moved away in the pool, and which has not changed since."""
        path = added.place.path
        rows = await self._node.keeper.look(lambda looking: looking.versions_below(path))
        there = {row.path for row in rows if row.ended == NEVER}
        last = {row.path: row for row in sorted(rows, key=lambda row: row.born) if row.path not in there}
        filled = {made.item.path[:depth] for made in added.files for depth in range(len(made.item.path))}

        def is_wanted(made: Made) -> bool:
            removed = last.get(f"{path}/{made.item.pool_path}".rstrip("/"))
            if made.built:
                return removed is None or made.built.cid != removed.content.root
            if made.item.kind == SYMLINK:
                return removed is None or made.item.facts.target != decode_facts(removed.facts).target
            return made.item.path not in filled

        return list(filter(is_wanted, added.files))

    async def _gone(self, name: str) -> None:
        try:
            sources = await self._sources_of(name)
            others = {
                source.root for other in self._book.entries if other != name for source in await self._sources_of(other)
            }
            for source in sources:
                if source.root not in others:
                    await self._retract(source)
            if sources:
                self._node.say(
                    "warning",
                    f"{pool_name(name)} is gone from the sources folder and is no longer offered from here. It stays in the "
                    f"pool; to remove it: ralnode rm {shlex.quote(self._path_of(name))}",
                )
            await self._book.note(name, None)
            self._told.pop(name, None)
        except RalnodeError as error:
            self._tell_failed(name, str(error))

    async def _retract(self, source: Source) -> None:
        """Forgets the references into the file; own copies stay."""
        storage = self._node.storage
        keys = list(await self._node.dag.leaf_keys(source))
        linked = [key for key, held in zip(keys, await storage.held(keys), strict=True) if held is Held.LINKED]
        for at in range(0, len(linked), DELETE_BLOCKS_MAX):
            await storage.delete(linked[at : at + DELETE_BLOCKS_MAX])
        if linked:
            await self._node.lost(linked)

    # --- words ------------------------------------------------------------------------------------------------------

    def _tell_failed(self, name: str, reason: str) -> None:
        """Once, until the reason is another one."""
        if self._told.get(name) != reason:
            self._told[name] = reason
            self._node.say("warning", f"cannot add {pool_name(name)}: {reason}")

    def _tell(self, trouble: str) -> None:
        if trouble != self._trouble:
            self._trouble = trouble
            self._node.say("warning", trouble)

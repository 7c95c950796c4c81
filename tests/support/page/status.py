"""Statuses of clusters that are too large to run, and a node that says what it is told to, for the status page."""

from __future__ import annotations

import asyncio
import logging
import random
import threading
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache
from pathlib import Path
from typing import Any

from samples.usage_days import days_of, usage_answer
from stand_ins.no_users import NoUsers
from waits import LIMIT_SECONDS

from ralnode.api import (
    ClusterStatus,
    Context,
    EntryStatus,
    EventLine,
    Health,
    Liveness,
    Metric,
    NodeStatus,
    NotFoundError,
    PlanChange,
    Settings,
    UnavailableError,
)
from ralnode.api.finding import FolderSize
from ralnode.api.ordering import SortedListing, sort_lines
from ralnode.api.tree_answers import FolderAnswer, ListingLine, TrashAnswer
from ralnode.protocol.jsonable import to_jsonable
from ralnode.status.holdings import largest_entries
from ralnode.status.space import Gap, NodeCount, NodeSpace, Uses, space_table
from ralnode.testing.fake_identity import FakeIdentity
from ralnode.testing.memory_tree import MemoryTree
from ralnode_ui_web.options import WebOptions
from ralnode_ui_web.server import WebUi

NOW_MS = 1_790_000_000_000
UNSCRIPTED_QUESTIONS = (
    "latest_files", "smart.disks", "verify", "notify_list", "address_show", "jobs.list", "preview", "capacity", "status",
)  # fmt: skip
NAMES = ("attic", "cellar", "closet", "desk", "garage", "shed")


def node(name: str, **changes: Any) -> NodeStatus:
    made = NodeStatus(
        id=f"12D3KooW{name}", name=name, is_me=name == "attic", liveness=Liveness.ALIVE, activity="online",
        capacity_bytes=10**12, used_bytes=4 * 10**11, zone="house", version="0.1.0", address="10.0.0.2:10090",
        page_url="", copy_bytes=3 * 10**11, cache_bytes=10**11, planned_count=120, missing_count=0, missing_bytes=0,
        last_seen_seconds=0.0, repair_in_seconds=None,
        disk_total_bytes=2 * 10**12, disk_free_bytes=12 * 10**11, started_unix_ms=NOW_MS - 86_400_000,
        planner="rendezvous/1",
    )  # fmt: skip
    return replace(made, **changes)


def entry(number: int, **changes: Any) -> EntryStatus:
    made = EntryStatus(
        name=f"file-{number:05}.bin", size_bytes=5 * 10**6 * (number % 97 + 1), file_count=1, copies=2, health=Health.HEALTHY,
        is_folder=False, changed_unix_ms=NOW_MS - number * 1000, root=f"bafybeig{number:052d}",
    )  # fmt: skip
    return replace(made, **changes)


@lru_cache(maxsize=4)
def status(entry_count: int, node_count: int = 6) -> ClusterStatus:
    """Every 500th file lacks copies."""
    names = [NAMES[n] if n < len(NAMES) else f"node-{n}" for n in range(node_count)]
    ids = [f"12D3KooW{name}" for name in names]
    entries = tuple(entry(n, health=Health.REPAIRING if n % 500 == 499 else Health.HEALTHY) for n in range(entry_count))
    lacking = sum(s.health is Health.REPAIRING for s in entries)
    return ClusterStatus(
        sentence=f"{lacking} of {entry_count:,} files have too few copies: 1.0 GB to copy, about 3 min left.",
        health=Health.REPAIRING if lacking else Health.HEALTHY, me=ids[0], group="home", planner="rendezvous/1",
        plan_digest="ab" * 16, plan_agreement=True, nodes=tuple(node(name) for name in names), entries=entries,
        deficit_bytes=10**9 if lacking else 0,
        storable_bytes=10**12, seconds_left=180.0 if lacking else None,
        events=tuple(EventLine(NOW_MS - 1000 * (1000 - n), "info", f"event number {n}") for n in range(1000)),
        unix_ms=NOW_MS, version="0.1.0",
        plan_changes=(PlanChange(NOW_MS, "rendezvous/1", "ab" * 16, ("shed has come",), 5, 2, 5000),),
    )  # fmt: skip


class ScriptedTree(MemoryTree):
    """Lists and searches the top of the pool as the node's status has it."""

    def __init__(self, node: Any) -> None:
        super().__init__()
        self.node = node

    async def browse(self, path: str, start: str = "", limit: int = 1000) -> FolderAnswer:
        if path:
            raise NotFoundError("no file or folder is called so")
        lines, end = self._lines(""), int(start or 0) + limit
        return FolderAnswer(
            "", is_folder=True, entries=lines[end - limit : end], next=str(end) if end < len(lines) else ""
        )

    async def sorted_listing(self, folder: str, order: str, words: str, _time_ms: None) -> SortedListing:
        return await sorted_lines(() if folder else self._lines(words), order)

    async def trash(self, folder: str, _limit: int, _words: str) -> TrashAnswer:
        return TrashAnswer(folder, (), 0)

    async def folder_sizes(self, paths: Sequence[str], _time_ms: None) -> Mapping[str, FolderSize]:
        entries = (each for each in self.node.status().entries if each.name in paths)
        return {each.name: FolderSize(each.name, each.file_count, each.size_bytes) for each in entries}

    def _lines(self, words: str) -> tuple[ListingLine, ...]:
        return tuple(
            ListingLine(
                each.name, "", each.size_bytes, "directory" if each.is_folder else "file", "", each.changed_unix_ms
            )
            for each in self.node.status().entries
            if words.casefold() in each.name.casefold()
        )


async def sorted_lines(lines: Sequence[ListingLine], order: str = "name") -> SortedListing:
    async def batches() -> AsyncIterator[Sequence[ListingLine]]:
        yield lines[::2]
        yield lines[1::2]

    return await sort_lines(batches(), order)


class ScriptedNode:
    """A `NodeApi` whose status a test sets. `set_status` may be called from any thread."""

    def __init__(self, now: ClusterStatus | None) -> None:
        self.usage_days = days_of([1])
        self.now = now
        self.tree = ScriptedTree(self)
        self.access = NoUsers()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._changed = asyncio.Event()
        self.settings: dict[str, str] = {}

    def set_status(self, now: ClusterStatus) -> None:
        self.now = now
        if self._loop is not None:
            self._loop.call_soon_threadsafe(self._changed.set)

    def status(self) -> ClusterStatus:
        if self.now is None:
            raise UnavailableError("it has not started yet")
        return self.now

    async def changes(self) -> AsyncIterator[None]:
        self._loop = asyncio.get_running_loop()
        while True:
            await self._changed.wait()
            self._changed.clear()
            yield

    async def command(self, name: str, params: Mapping[str, Any], node: str | None = None) -> Mapping[str, Any]:
        if name == "metrics":
            return {"metrics": [each._asdict() for each in self.metrics()]}
        if name == "usage_history":
            return usage_answer(self.usage_days)
        if name == "planners":
            return {"names": ["random", "rendezvous"], "default": "rendezvous", "current": "rendezvous"}
        if name == "holdings":
            return self.holdings(node)
        if name == "space":
            return self.space()
        if name == "renamed_path":
            return {"base": "", **params, "mark": 1}
        if name in UNSCRIPTED_QUESTIONS:
            raise NotFoundError(f"there is no command {name!r}")
        raise AssertionError(name)

    def space(self):
        """Count all copies of each online node as files."""

        def count_of(each):
            files = Uses(each.copy_bytes)
            space = NodeSpace(files, files, True, each.cache_bytes, max(each.used_bytes, each.copy_bytes))
            return NodeCount(each.name, each.used_bytes, space if each.liveness.is_live else Gap.OFFLINE)

        return to_jsonable(space_table(list(map(count_of, self.status().storing_nodes)), []))

    def holdings(self, node_id):
        """Give each node an equal share of two copies. A node that lacks blocks lacks a third of that share."""
        now = self.status()
        is_lacking = any(each.id == node_id and each.missing_bytes for each in now.nodes)

        def held(size_bytes):
            share_bytes = min(size_bytes, 2 * size_bytes // len(now.nodes))
            missing_bytes = is_lacking * share_bytes // 3
            return {"stored_bytes": share_bytes - missing_bytes, "missing_bytes": missing_bytes}

        largest = largest_entries(now.entries)
        other_bytes = sum(each.size_bytes for each in now.entries) - sum(each.size_bytes for each in largest)
        return {
            "names": {each.name: held(each.size_bytes) for each in largest}, "others": held(other_bytes),
            "trash": held(now.trash_bytes), "grid": ("99409+99" if is_lacking else "9" * 8) * 64,
            "receive_bytes_per_second": 4.2e7 * is_lacking,
        }  # fmt: skip

    def metrics(self) -> Sequence[Metric]:
        return ()

    async def pool_settings(self, _owner: str) -> Mapping[str, str]:
        return self.settings

    async def change_pool_settings(self, _owner: str, changes: Mapping[str, str | None]) -> None:
        self.settings = {key: value for key, value in {**self.settings, **changes}.items() if value is not None}

    def note(self, level: str, text: str) -> None:
        return


def page_of(scripted: ScriptedNode, folder: Path, **options: Any) -> WebUi:
    """Not started; on any free port, open to look at."""
    settings = Settings("attic", "home", "", folder, "127.0.0.1", 0, 0, 0, 0, 0, ())
    context = Context(settings, FakeIdentity("attic"), scripted, logging.getLogger("test"), random.Random(1), 1)  # type: ignore[arg-type]
    return WebUi(context, WebOptions(view_without_sign_in="always", **options))


class ServedPage:
    """The page in a thread of its own, for a browser that needs this one. A context manager."""

    def __init__(self, scripted: ScriptedNode, folder: Path) -> None:
        self.node = scripted
        self.address = ""
        self.link = ""
        """The link that signs one browser in as an admin."""
        self._folder = folder
        self._ready = threading.Event()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._serve, daemon=True)

    def __enter__(self) -> ServedPage:
        self._thread.start()
        assert self._ready.wait(LIMIT_SECONDS), "the page did not start"
        return self

    def __exit__(self, *_error: object) -> None:
        self._loop.call_soon_threadsafe(self._end.set)
        self._thread.join(LIMIT_SECONDS)

    def _serve(self) -> None:
        try:
            self._loop.run_until_complete(self._run())
        finally:
            self._loop.close()

    async def _run(self) -> None:
        self._end = asyncio.Event()
        page = page_of(self.node, self._folder)
        await page.start()
        self.address = page.url.removesuffix("/")
        self.link = (await page.administer("link", {}))["link"]
        self._ready.set()
        await self._end.wait()
        await page.stop()

"""The SQLite store keeps the storage contract, with default options and with everything small."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from ralnode.api import Storage
from ralnode.testing.storage_contract import StorageContract
from ralnode.testing.store_under_test import CAPACITY_BYTES, ignore


class TestSqliteStorage(StorageContract):
    @pytest.fixture(autouse=True)
    def _use(self, make_store: Callable[..., Storage]) -> None:
        self.make_store = make_store

    def build(self, data_dir: Path, capacity_bytes: int, disk_floor_bytes: int = 0) -> Storage:
        return self.make_store(data_dir, capacity_bytes, disk_floor_bytes, clock=self.clock)

    async def crash(self, storage: Storage, data_dir: Path) -> Storage:
        """Goes on with what lay on the disk before it was closed."""
        reclaimer = storage._opened.reclaimer  # type: ignore[attr-defined]
        async with reclaimer._compacting, reclaimer.lock:
            folder = data_dir.with_name(data_dir.name + "+")
            shutil.copytree(data_dir, folder)
        await storage.close()
        shutil.rmtree(data_dir)
        folder.rename(data_dir)
        again = self.build(data_dir, CAPACITY_BYTES)
        await again.open(ignore)
        return again


class TestWithTinyGroupsAndSegments(TestSqliteStorage):
    def build(self, data_dir: Path, capacity_bytes: int, disk_floor_bytes: int = 0) -> Storage:
        how = {"segment_bytes": 300_000, "group_bytes": 1, "group_milliseconds": 1, "read_threads": 1}
        return self.make_store(data_dir, capacity_bytes, disk_floor_bytes, clock=self.clock, **how)

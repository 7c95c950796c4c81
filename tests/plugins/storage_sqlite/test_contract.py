"""The SQLite store keeps the storage contract, with default options and with everything small."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from ralnode.api import Storage
from ralnode.testing.storage_contract import StorageContract
from ralnode.testing.store_under_test import CAPACITY_BYTES, ignore


@pytest.mark.slow_cases(
    "test_a_full_store_refuses_serves_deletes_and_takes_again",
    "test_a_full_store_still_saves_state",
    "test_a_put_is_all_or_nothing",
    "test_a_put_that_needs_room_does_not_lose_what_it_brings_again",
    "test_below_what_copies_take_nothing_is_lost_and_nothing_stored_until_enough_are_released",
    "test_cache_goes_for_a_reservation",
    "test_held_answers_in_order_for_many_keys",
    "test_linked_blocks_are_read_from_their_file_and_cost_no_second_copy",
    "test_no_cache_goes_for_what_does_not_fit_anyway",
    "test_reserved_bytes_are_kept_from_others_and_given_to_their_owner",
    "test_staged_blocks_stay_for_a_day",
    "test_staged_blocks_that_are_kept_are_copies_for_good",
    "test_staging_what_is_here_leaves_it_what_it_is",
    "test_the_capacity_can_be_raised",
    "test_the_least_used_goes_first",
)
@pytest.mark.slow_cases(
    "test_cache_goes_for_new_blocks_and_copies_never_do",
    "test_no_life_loses_a_copy_or_a_staged_block_or_takes_more_than_the_capacity",
    "test_the_room_that_is_told_is_there",
    "test_what_a_failed_add_has_staged_gives_way_and_copies_stay",
    "test_what_was_read_once_has_a_second_chance_and_no_third",
)
@pytest.mark.release_cases("test_no_life_loses_a_copy_or_a_staged_block_or_takes_more_than_the_capacity", spare=1)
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


@pytest.mark.slow_cases(
    "test_a_full_store_still_saves_state",
    "test_cache_goes_for_a_reservation",
    "test_held_answers_in_order_for_many_keys",
    "test_no_cache_goes_for_what_does_not_fit_anyway",
    "test_reserved_bytes_are_kept_from_others_and_given_to_their_owner",
    "test_staged_blocks_stay_for_a_day",
    "test_the_capacity_can_be_raised",
    "test_the_least_used_goes_first",
    "test_verify_finds_every_bad_block_in_one_pass",
)
@pytest.mark.slow_cases(
    "test_a_full_store_refuses_serves_deletes_and_takes_again",
    "test_a_put_that_needs_room_does_not_lose_what_it_brings_again",
    "test_below_what_copies_take_nothing_is_lost_and_nothing_stored_until_enough_are_released",
    "test_cache_goes_for_new_blocks_and_copies_never_do",
    "test_no_life_loses_a_copy_or_a_staged_block_or_takes_more_than_the_capacity",
    "test_staged_blocks_that_are_kept_are_copies_for_good",
    "test_staging_what_is_here_leaves_it_what_it_is",
    "test_the_room_that_is_told_is_there",
    "test_what_a_failed_add_has_staged_gives_way_and_copies_stay",
)
@pytest.mark.release_cases("test_no_life_loses_a_copy_or_a_staged_block_or_takes_more_than_the_capacity", spare=1)
class TestWithTinyGroupsAndSegments(TestSqliteStorage):
    def build(self, data_dir: Path, capacity_bytes: int, disk_floor_bytes: int = 0) -> Storage:
        how = {"segment_bytes": 300_000, "group_bytes": 1, "group_milliseconds": 1, "read_threads": 1}
        return self.make_store(data_dir, capacity_bytes, disk_floor_bytes, clock=self.clock, **how)

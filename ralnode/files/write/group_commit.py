"""Commits concurrent files of one block together, with one write to the store and one change of the namespace.

Programs that copy many small files through a gateway would otherwise pay these two commits for each file.
`WritePath.write_block` tries this path first, and falls back to a full transaction. A group also shares one
push to its peers (files/push/).
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial
from typing import Any, Final, NamedTuple, TypeAlias, TypeVar

import numpy as np

from ralnode.api import Block, Keys, LocalError, RalnodeError, Storage
from ralnode.api.policy import Policy, QuotaError
from ralnode.blocks.block_check import drop_damaged
from ralnode.blocks.gc_guard import GcGuard
from ralnode.blocks.writer import await_all
from ralnode.dag import cid as cids
from ralnode.engine.blockmap.block_lists import Leaves
from ralnode.engine.blockmap.block_rows import COPY
from ralnode.engine.events import Listed
from ralnode.files.push.push import Push
from ralnode.files.push.pusher import Pusher
from ralnode.files.push.targets import Placement
from ralnode.files.write.admission import Admission
from ralnode.files.write.destination import Destinations
from ralnode.files.write.room_account import Claim
from ralnode.namespace.model.authors import sign
from ralnode.namespace.model.rows import split
from ralnode.namespace.service.database import NamespaceDb, resolve_all
from ralnode.namespace.write.batch import WriteBatch
from ralnode.util.acting_user import acting_user

T = TypeVar("T")
_GROUP_FILES_MAX: Final = 64
"""The most files in a group. They total less than 64 MiB, which the store accepts at once. Their content is in memory
anyway, since each has a waiting request.
"""
_WAIT_SECONDS_MAX: Final = 0.005
"""The longest that a group waits for the next files of the clients that were just answered."""
_NEXT_GROUP_DELAY_SECONDS_MAX: Final = 0.1
"""The longest that a group may delay the next group while it waits for peers."""


class NeedsTransactionError(RalnodeError):
    """A file cannot be committed in a group, because its replicas need admission, `sync` could not push them, or
    its policy has changed.
    """


class Committed[T](NamedTuple):
    """The outcome for one file."""

    result: T
    unconfirmed_copies: int = 0
    """The number of copies that the caller must still confirm for `sync`, or 0 if nothing is left to confirm."""


class _File(NamedTuple):
    path: str
    block: Block
    name: Callable[[WriteBatch], Any]
    done: asyncio.Future[Committed[Any]]


_Files: TypeAlias = Sequence[tuple[_File, Policy]]
"""Files, each with the policy that its path is expected to have. The commit checks that."""


class GroupCommit:
    """The queue of small files of one node. The node cannot work without the task that calls `run`."""

    def __init__(
        self,
        storage: Storage,
        guard: GcGuard,
        namespace_db: NamespaceDb,
        destinations: Destinations,
        pusher: Pusher,
        admission: Admission,
    ) -> None:
        self._storage = storage
        self._guard = guard
        self._namespace_db = namespace_db
        self._destinations = destinations
        self._pusher = pusher
        self._admission = admission
        self._waiting: list[_File] = []
        self._wanted_count = 1
        self._enough = asyncio.Event()
        self._running: set[asyncio.Task[None]] = set()
        self._last_policies: dict[str, Policy] = {}
        """The policies that the last commit has found, by the folders of its files. The next group expects the same."""

    def put(self, path: str, block: Block, name: Callable[[WriteBatch], T]) -> asyncio.Future[Committed[T]]:
        """Store a block and apply `name`, the change that writes its row. The future is done when both are durable, and
        the push has ended.

        `name` may run twice. If it raises, its changes are undone and only this file fails. The block stays stored.
        A fault of the disk fails the whole group.
        """
        done: asyncio.Future[Committed[T]] = asyncio.get_running_loop().create_future()
        self._waiting.append(_File(path, block, sign(name, acting_user(), is_shared=True), done))
        if len(self._waiting) >= self._wanted_count:
            self._enough.set()
        return done

    async def run(self) -> None:
        """Commit groups until cancelled.

        A program that copies a folder sends its next file as soon as it is answered. So the next group waits for as
        many files as the last one had, but no longer than that group took. A single client never waits.
        """
        try:
            await self._commit_groups()
        finally:
            for task in self._running:
                task.cancel()

    async def _commit_groups(self) -> None:
        while True:
            await self._wait_for(1)
            group = [file for file in self._waiting[:_GROUP_FILES_MAX] if not file.done.cancelled()]
            del self._waiting[:_GROUP_FILES_MAX]
            count, begun = len(group), time.monotonic()
            if group:
                await self._commit(group)
            del group  # it may hold megabytes
            seconds = min(time.monotonic() - begun, _WAIT_SECONDS_MAX)
            timer = asyncio.get_running_loop().call_later(seconds, self._enough.set)
            await self._wait_for(min(len(self._waiting) + count, _GROUP_FILES_MAX))
            timer.cancel()

    async def _wait_for(self, count: int) -> None:
        if len(self._waiting) < count:
            self._wanted_count = count
            self._enough.clear()
            await self._enough.wait()

    async def _commit(self, group: Sequence[_File]) -> None:
        """Write a group, and return when its files are answered or have waited a while for a slow peer."""
        try:
            policies = await self._expected_policies([file.path for file in group])
            are_granted = [await self._claim_room(file, policy) for file, policy in zip(group, policies, strict=True)]
        except Exception as error:
            resolve_all([file.done for file in group], [error] * len(group))
            return
        synced = []
        plain = []
        for file, policy, is_granted in zip(group, policies, are_granted, strict=True):
            if not is_granted:
                resolve_all([file.done], [NeedsTransactionError()])
            elif policy.sync:
                synced.append((file, policy))
            else:
                plain.append((file, policy))

        tasks = [self._start(files) for files in (synced, plain) if files]
        if tasks:
            await asyncio.wait(tasks, timeout=_NEXT_GROUP_DELAY_SECONDS_MAX)

    async def _claim_room(self, file: _File, policy: Policy) -> bool:
        """Claim the pool's room for a file until it is answered. Return False if the file must wait, or evict something."""
        claim = Claim(policy, is_committing=True)
        is_granted = await self._admission.try_claim_room(file.path, claim, len(file.block.data))
        file.done.add_done_callback(lambda _: self._admission.room.release(claim))
        return is_granted

    async def _expected_policies(self, paths: Sequence[str]) -> list[Policy]:
        """Return the probable policy of each path. Files that follow others into a folder need no query."""
        known, self._last_policies = self._last_policies, {}
        folders = [split(path)[0] for path in paths]
        if all(folder in known for folder in folders):
            return [known[folder] for folder in folders]
        return await self._destinations.policies_of(paths)

    def _start(self, files: _Files) -> asyncio.Task[None]:
        async def answer() -> None:
            try:
                results = await self._write(files)
            except Exception as error:
                results = [error for _ in files]
            resolve_all([file.done for file, _ in files], results)

        self._running.add(task := asyncio.create_task(answer(), name="write small files"))
        task.add_done_callback(self._running.discard)
        return task

    async def _write(self, files: _Files) -> list[Any]:
        """Store the blocks here and on peers, and only then write the rows and send them. Return each file's outcome or
        refusal. Either all of the files have `sync`, or none.
        """
        is_sync = files[0][1].sync
        if is_sync and not self._pusher.counts_own_copy():
            raise NeedsTransactionError
        blocks = [file.block for file, _ in files]
        keys = cids.short_keys([block.key for block in blocks])
        placed: dict[Placement, list[Block]] = {}
        for file, policy in files:
            placed.setdefault(Placement(policy.copies, policy.priority), []).append(file.block)

        async def store_here() -> None:
            if is_sync:
                await drop_damaged(self._storage, [block.key for block in blocks])
            await self._storage.put(blocks)

        async def store_on_peers() -> None:
            if not await push.store(placed) and is_sync:
                raise NeedsTransactionError

        with closing(Push(self._pusher, is_sync=is_sync)) as push:
            async with self._guard.protecting(np.sort(keys)):
                await await_all(store_on_peers(), store_here())
                results = await self._write_rows(files, _listed(blocks, keys))
            has_rows = not all(isinstance(each, Exception) for each in results)
            is_confirmed = has_rows and await push.finish([block.key for block in blocks])
        return [
            each
            if isinstance(each, Exception)
            else Committed(each, policy.copies if is_sync and not is_confirmed else 0)
            for each, (_, policy) in zip(results, files, strict=True)
        ]

    async def _write_rows(self, files: _Files, listed: Sequence[Listed]) -> list[Any]:
        """Write the rows in one change, and return each file's result or error.

        If that change is rolled back although the disk works, each file gets a change of its own.
        """
        default_copies = self._destinations.default_copies
        change = partial(_name_all, files, default_copies)
        try:
            results, self._last_policies = await self._namespace_db.change(change, listed)
        except Exception as error:
            if len(files) == 1 or _is_disk_fault(error):
                return [error] * len(files)
            single_writes = [self._write_rows([file], [blocks]) for file, blocks in zip(files, listed, strict=True)]
            return [result for (result,) in await asyncio.gather(*single_writes)]
        return results


def _name_all(files: _Files, default_copies: int, batch: WriteBatch) -> tuple[list[Any], dict[str, Policy]]:
    """Write the rows. Return each file's result or refusal, and the policies that their folders pass on to files.

    If a file is refused after it has changed rows, raise the refusal, so that the namespace rolls the whole group back.
    """
    results: list[Any] = []
    inherited: dict[str, Policy] = {}
    policies = batch.policies.for_writes([file.path for file, _ in files], default_copies)
    for (file, expected), policy in zip(files, policies, strict=True):
        folder = split(file.path)[0]
        if folder and file.path not in policy.set_at.values():
            inherited[folder] = policy
        change_count = batch.table.db.total_changes
        try:
            _check_policy(policy, expected)
            results.append(file.name(batch))
        except RalnodeError as error:
            if _is_disk_fault(error) or batch.table.db.total_changes != change_count:
                raise
            results.append(error)
    return results, inherited


def _is_disk_fault(error: Exception) -> bool:
    return isinstance(error, LocalError) and not isinstance(error, QuotaError)


def _check_policy(policy: Policy, expected: Policy) -> None:
    """Raise NeedsTransactionError if a file was admitted and pushed for another policy than it has."""
    has_new_copies_setting = "copies" in policy.set_at and "copies" not in expected.set_at
    if (policy.copies, policy.sync) != (expected.copies, expected.sync) or has_new_copies_setting:
        raise NeedsTransactionError


def _listed(blocks: Sequence[Block], keys: Keys) -> list[Listed]:
    sizes = np.array([len(block.data) or 1 for block in blocks], np.uint32)
    held = np.array([COPY] * len(blocks), np.uint8)
    return [
        Listed(block.key, Leaves(keys[at : at + 1], sizes[at : at + 1]), held[at : at + 1])
        for at, block in enumerate(blocks)
    ]

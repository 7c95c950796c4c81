"""Looks up the policy that governs a write: its replicas, its quotas and whether it is synchronous.

`WritePath.begin` resolves the target of each write into a `Destination`, which admission and the commit then consult.
All lookups read the namespace, and change nothing in it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace

from ralnode.api import Root
from ralnode.api.policy import Policy, PolicyChange
from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.rows import Content, Kind
from ralnode.namespace.query import by_path
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.renames.running_adds import follow_target
from ralnode.namespace.service.database import NamespaceDb
from ralnode.namespace.write.add_rules import AddTarget
from ralnode.util.folders import is_within


@dataclass(frozen=True, slots=True)
class Destination:
    """The path of a write and its policy, which already includes the settings in `requested_policy`."""

    path: str
    policy: Policy = field(default_factory=Policy)
    requested_policy: PolicyChange = field(default_factory=dict)
    has_sync: bool = False
    """Whether `sync` is in force at the path or anywhere below it. The target's moved folders count as below it."""
    quota_folders: tuple[str, ...] = ()
    """The paths whose quotas can refuse the write: those above the path, the path itself, and those below it."""
    has_copies_below: bool = False
    """Whether a path below this one has its own number of copies."""


class Destinations:
    """Reads policies for writes. The callback `prepare` raises RefusedError if the pool cannot accept a write with the
    given settings.
    """

    def __init__(
        self, namespace_db: NamespaceDb, default_copies: int, prepare: Callable[[str, PolicyChange], Awaitable[None]]
    ) -> None:
        self._namespace_db = namespace_db
        self.default_copies = default_copies
        self._prepare = prepare

    async def resolve(self, target: AddTarget) -> Destination:
        """Return the destination of a write. Raise UsageError or RefusedError for settings that cannot be honoured."""
        target = await self.follow(target)
        path, requested = target.path, target.requested_policy
        await self._prepare(path, requested)

        def read(txn: ReadTransaction) -> Destination:
            policies = Policies(txn.table)
            found = policies.for_write(path, target.copies or self.default_copies)
            priority = requested.get("priority")
            policy = replace(
                found,
                copies=requested.get("copies") or found.copies,
                priority=found.priority if priority is None else priority,
                set_at={**found.set_at, **dict.fromkeys(requested, path)},
            )
            below = policies.within(path) if path else {}
            has_sync = policy.sync or any(each.get("sync") for each in below.values())
            nearby = {**policies.along(path), **below}
            quota_folders = [folder for folder, settings in nearby.items() if settings.get("quota_bytes")]
            has_copies_below = any("copies" in settings for folder, settings in below.items() if folder != path)
            for folder in target.moved_folders.values():
                inner = policies.within(folder).values()
                has_sync |= policies.at(folder, policy.copies).sync or any(each.get("sync") for each in inner)
                has_copies_below = True
            return Destination(path, policy, requested, has_sync, tuple(quota_folders), has_copies_below)

        return await self._namespace_db.read(read)

    async def follow(self, target: AddTarget, *, is_folder: bool = True) -> AddTarget:
        """Return a target after the moves that it follows."""
        if target.mark is None:
            return target
        return await self._namespace_db.read(lambda txn: follow_target(txn.table, target, is_folder=is_folder))

    async def policies_of(self, paths: Sequence[str]) -> list[Policy]:
        """Return the policy that a file written to each of these paths would get."""
        return await self._namespace_db.read(lambda txn: Policies(txn.table).for_writes(paths, self.default_copies))

    async def quota_folders(self) -> set[str]:
        """Return all paths of the pool that have a quota."""
        found = await self._namespace_db.read(lambda txn: Policies(txn.table).within(""))
        return {path for path, settings in found.items() if "quota_bytes" in settings}

    async def least_charged_bytes(self, path: str, size_bytes: int) -> int:
        """Return a lower bound on what quotas will charge for a write of this size, whose content may be there already."""

        def read(txn: ReadTransaction) -> int:
            settings = Policies(txn.table).along(path)
            folder = min((each for each in settings if "quota_bytes" in settings[each]), key=len, default=path)
            if by_path.has_row_of_size(txn.table, folder, size_bytes):
                return 0
            is_file = txn.table.kind_at(path) is Kind.FILE
            return size_bytes if is_file else size_bytes - _shown_bytes(txn, path, size_bytes)

        return await self._namespace_db.read(read)

    async def wanted_copies(self, path: str) -> dict[Root, int]:
        """Return each content at or below a path, with the highest replica count that any of its files there wants."""

        def read(txn: ReadTransaction) -> dict[Root, int]:
            policies, found = Policies(txn.table), dict[Root, int]()
            inherited = policies.for_write(path, self.default_copies).copies
            for _, row in txn.below(path):
                if root := row.content.root:
                    found[root] = max(policies.at(row.path, inherited).copies, found.get(root, 0))
            return found

        return await self._namespace_db.read(read)

    async def copies_of(
        self, destination: Destination, files: Iterable[tuple[str, Content]], *, only_sync: bool
    ) -> dict[Content, int]:
        """Return the contents of these files, with the copies that each needs. With `only_sync`, leave out the files
        whose paths lack `sync`.
        """

        def read(txn: ReadTransaction) -> dict[Content, int]:
            policies, found = Policies(txn.table), dict[Content, int]()
            for path, content in files:
                policy = policies.at(path, destination.policy.copies)
                if content.root and (policy.sync or not only_sync):
                    is_own = not is_within(destination.path, policy.set_at.get("copies", ""))
                    copies = policy.copies if is_own else destination.policy.copies
                    found[content] = max(copies, destination.requested_policy.get("copies") or 0, found.get(content, 0))
            return found

        return await self._namespace_db.read(read)


def _shown_bytes(txn: ReadTransaction, path: str, limit_bytes: int) -> int:
    size_bytes = 0
    for _, row in txn.below(path):
        size_bytes += row.content.size_bytes
        if size_bytes >= limit_bytes:
            return limit_bytes
    return size_bytes

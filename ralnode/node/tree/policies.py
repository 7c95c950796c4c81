"""`PathPolicies`: reads and changes the policy of paths, and activates the feature that this needs."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from ralnode.api import NotFoundError, RefusedError, UsageError
from ralnode.api.policy import Policy, PolicyChange, check_policy_change
from ralnode.core.features import PATH_POLICY
from ralnode.names.policy import Policies, needs_no_feature
from ralnode.names.rows import Content, Kind
from ralnode.names.writing import WriteBatch
from ralnode.node.tree.tree import Tree


class PathPolicies:
    """`require_feature` is `Node.require_feature`."""

    def __init__(self, tree: Tree, default_copies: int, require_feature: Callable[[str, str], Awaitable[None]]) -> None:
        self._tree = tree
        self._default_copies = default_copies
        self._require_feature = require_feature

    async def at(self, path: str) -> Policy:
        """Return the policy in force at a path, whether or not anything is there yet."""
        return await self._tree.look(lambda looking: Policies(looking.table).for_write(path, self._default_copies))

    async def set(self, path: str, change: PolicyChange, *, makes_folder: bool = False) -> Policy:
        """Change settings of a file or folder, and return its policy. Raises UsageError, NotFoundError, RefusedError."""
        if not path:
            raise UsageError("say which file or folder. Nothing was changed")
        check_policy_change(change)
        await self._tree.prepare(path)
        if not makes_folder:
            await self._tree.stat(path)
        await self.prepare(path, change)

        def work(writing: WriteBatch) -> None:
            if not writing.table.exists(path):
                if not makes_folder:
                    raise NotFoundError(f"there is no file or folder {path[:200]!r} any more. Nothing was changed")
                writing.put(path, Content(Kind.FOLDER))
            writing.set_policy(path, change)

        await self._tree.change(work)
        return await self.at(path)

    async def prepare(self, path: str, change: PolicyChange) -> None:
        """Make sure that the pool can honour a change. Raises RefusedError that names the machines to upgrade."""
        check_policy_change(change)
        if not change:
            return
        try:
            await self._require_feature(PATH_POLICY, f"a setting for {path}")
        except RefusedError:
            if not needs_no_feature(path, change, await self.at(path)):
                raise

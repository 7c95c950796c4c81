"""`WaitingTree` is the tree that plugins get. It makes the calls of any plugin wait while the node is behind."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from inspect import iscoroutinefunction
from typing import TYPE_CHECKING, Any

from ralnode.catch_up.gate import CatchUp
from ralnode.files.tree.node_tree import NodeTree


class WaitingTree:
    """A `NodeTree` whose coroutines first call `CatchUp.wait_or_refuse`. Every other member is passed on unchanged."""

    def __init__(self, tree: NodeTree, catch_up: CatchUp) -> None:
        self._tree = tree
        self._catch_up = catch_up
        self.read_small = tree.read_small  # a runtime protocol does not see the members that __getattr__ gives

    if not TYPE_CHECKING:  # mypy must see only the members that `isinstance` sees

        def __getattr__(self, name: str) -> Any:
            member = getattr(self._tree, name)
            if self._catch_up.is_behind() and iscoroutinefunction(member):
                return partial(self._call_when_caught_up, member)
            return member

    async def _call_when_caught_up(self, method: Callable[..., Awaitable[Any]], *args: Any, **kwargs: Any) -> Any:
        await self._catch_up.wait_or_refuse()
        return await method(*args, **kwargs)

"""Which files cannot be read now, and which offline nodes would bring each of them back. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass

import numpy as np

from ralnode.api import Keys, NodeId, NodeInfo, Root
from ralnode.core.blocktable import ABSENT, NO_KEYS, BlockTable
from ralnode.core.keysets import within


@dataclass(frozen=True, slots=True)
class Damage:
    """What unreadable files wait for."""

    machines: tuple[str, ...] = ()
    """Names of offline nodes; none if no known node has the missing blocks."""
    needs_all: bool = False
    """Else any one of them is enough."""
    is_certain: bool = True
    """Else it is not known what they have."""


class Damaged(Mapping[Root, Damage]):
    """The contents that cannot be read, trash included. Each value is worked out when it is asked for."""

    def __init__(
        self,
        table: BlockTable,
        lost: Keys = NO_KEYS,
        unlisted: Set[Root] = frozenset(),
        offline: Sequence[tuple[NodeInfo, Keys | None]] = (),
    ) -> None:
        """`lost`: blocks that no peer has. `unlisted`: contents whose interior nodes none has. `offline`: nodes, each with
        the blocks that it is known to have."""
        rows, _ = table.rows(lost)
        rows = rows[table.held[rows] == ABSENT]
        self._table, self._lost, self._unlisted, self._offline = table, table.blocks.keys[rows], unlisted, offline
        self._roots = table.all_files_with(rows) | unlisted

    def __len__(self) -> int:
        return len(self._roots)

    def __iter__(self) -> Iterator[Root]:
        return iter(self._roots)

    def __contains__(self, root: object) -> bool:
        return root in self._roots

    def __getitem__(self, root: Root) -> Damage:
        if root not in self._roots:
            raise KeyError(root)
        if root not in self._table:
            return self._guess()
        leaves = self._table.leaves_of(root)
        return self._remedy(leaves[within(leaves, self._lost)])

    def overall(self) -> Damage:
        """Return what brings back all of them."""
        return self._guess() if self._unlisted else self._remedy(self._lost)

    def _remedy(self, keys: Keys) -> Damage:
        has = {info.name: within(keys, share) for info, share in self._offline if share is not None}
        if not len(keys) or not has or not np.logical_or.reduce(list(has.values())).all():
            return self._guess()
        enough = sorted(name for name, those in has.items() if those.all())
        needed = sorted(name for name, those in has.items() if those.any())
        return Damage(tuple(enough or needed), needs_all=not enough)

    def _guess(self) -> Damage:
        names = tuple(sorted(info.name for info, _ in self._offline))
        return Damage(names, needs_all=len(names) > 1, is_certain=not names)


class LastShares:
    """What nodes had when they went offline. The plan forgets that when it gives their share to others."""

    def __init__(self, table: BlockTable) -> None:
        self._table = table
        self._shares: dict[NodeId, Keys] = {}

    def note(self, info: NodeInfo, place: int, digest: bytes) -> None:
        """Remember the share of the node at this place of the plan, if it last reported having all of that plan."""
        if info.id not in self._shares and info.report.digest == digest and not info.report.missing_count:
            owners = self._table.owners(np.arange(len(self._table)))
            if len(owners):
                self._shares[info.id] = self._table.blocks.keys[(owners == place).any(axis=0)]

    def keep_only(self, nodes: Collection[NodeId]) -> None:
        self._shares = {node: share for node, share in self._shares.items() if node in nodes}

    def drop(self, node: NodeId) -> None:
        self._shares.pop(node, None)

    def with_any(self, keys: Keys) -> list[NodeId]:
        return [node for node, share in self._shares.items() if within(keys, share).any()]

    def of(self, node: NodeId) -> Keys | None:
        return self._shares.get(node)

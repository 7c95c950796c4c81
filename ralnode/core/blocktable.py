"""Every distinct block of the files that are known here, once: what plans are made from, and what this node has of it.

Rows are sorted by short key. A file comes with the keys of its leaves as soon as its interior nodes are here; blocks that
several files share are one row, with the most copies and the highest priority that one of them asks for. Pure.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, NamedTuple

import numpy as np
import numpy.typing as npt

from ralnode.api import Blocks, Keys, Plan, Root, Source
from ralnode.api.measures import wanted_bytes
from ralnode.core.keysets import distinct, overlap, within
from ralnode.core.packed_file import PackedFile

ABSENT: Final = 0
CACHED: Final = 1
LINKED: Final = 2
COPY: Final = 3
"""How this node has a block; see `ralnode.api.Held`."""

UNRANKED: Final = 255
"""The rank from planners that do not tell first copies from second ones."""

NO_KEYS: Final = np.empty(0, np.uint64)
_FEW: Final = 1024
"""Places in a column that are cheaper to go through one by one."""
_MIX: Final = np.uint64(0x9E3779B97F4A7C15)
_SUM_MASK: Final = (1 << 63) - 1
"""Sums are told in records, whose numbers have 63 bits."""

States = npt.NDArray[np.uint8]
Rows = npt.NDArray[np.int64]


class Leaves(NamedTuple):
    """The distinct blocks without links of one file or folder, ascending by key."""

    keys: Keys
    sizes: npt.NDArray[np.uint32]

    @classmethod
    def of(cls, keys: Keys, sizes: npt.NDArray[np.uint32]) -> Leaves:
        """From lists in any order, with repeats. Takes a tenth of a second for a million."""
        keys, first = np.unique(keys, return_index=True)
        return cls(keys, np.maximum(sizes[first], 1).astype(np.uint32))


class _News(NamedTuple):
    """A file that is not in the rows yet."""

    file: PackedFile
    leaves: Leaves
    held: States
    is_certain: bool


class Figures(NamedTuple):
    """What the plan gives this node, and what of that is not here."""

    planned_count: int
    planned_bytes: int
    missing_count: int
    missing_bytes: int
    copy_bytes: int
    """All copies here, planned or not."""


class Totals(NamedTuple):
    """Of a plan as it was made; see `Report.sums`."""

    sums: tuple[int, ...]
    """What it gives this node."""
    whole_sums: tuple[int, ...]
    """What the sums of all nodes come to when every block has all its copies, or one on every node."""
    whole_bytes: int
    """What all those copies take."""
    is_crowded: bool = False
    """Some blocks lack a copy because the planner gives them to several nodes of one machine."""


NO_TOTALS: Final = Totals((), (), 0)


class BlockTable:
    """See the module. Arrays are replaced, never changed, but for `held` and `rank`: a planner may go on with older ones."""

    def __init__(self) -> None:
        self._blocks = Blocks(
            np.empty(0, np.uint64), np.empty(0, np.uint32), np.empty(0, np.uint8), np.empty(0, np.int8)
        )
        self._held: States = np.empty(0, np.uint8)
        self._rank: States = np.empty(0, np.uint8)
        self._owners: tuple[npt.NDArray[np.int16], ...] = ()
        """For each copy the position of the node that has it by the plan, or -1."""
        self._planned_row: npt.NDArray[np.int32] = np.empty(0, np.int32)
        """Where each block stood when the last plan was begun, -1 for those that have come since."""
        self._references: npt.NDArray[np.uint32] = np.empty(0, np.uint32)
        self._file_of: npt.NDArray[np.uint32] = np.empty(0, np.uint32)
        """The number of one of the files that a block is in."""
        self._files: dict[Root, PackedFile] = {}
        self._roots: list[Root] = []
        """By number; empty for files that have gone."""
        self._news: list[_News] = []
        self._gone: list[PackedFile] = []
        """Dropped, and still counted in the rows."""
        self._unused: dict[bool, list[Keys]] = {}
        """Of dropped files, by whether a user has erased them; others may have some of them."""
        self._interior: Keys | None = None
        self._files_sum = 0
        self._planned = self._figured = self._blocks
        self._figures: Figures | None = None
        self.totals = NO_TOTALS
        """Of the plan in force."""

    def __len__(self) -> int:
        return len(self.blocks)

    # --- files ------------------------------------------------------------------------------------------------------

    def __contains__(self, root: Root) -> bool:
        return root in self._files

    def put(
        self, source: Source, leaves: Leaves, held: States, interior: Keys = NO_KEYS, *, is_certain: bool = False
    ) -> None:
        """A file whose blocks are known now. `held`: what the store has of them, as of a moment ago: of blocks that were known
        before, that counts only if it is certain."""
        before = self._files.get(source.root)
        if before is not None and before.options == _options(source):
            rows, _ = self.rows(leaves.keys)
            counts = self._held[rows] == ABSENT
            self._held[rows] = np.where(counts | is_certain, held, self._held[rows])
            self._figures = None
            return
        self.drop(source.root)
        if self._news and self._news[-1].is_certain != is_certain:  # of the two kinds the later one counts
            self._settle()
        file = PackedFile.of(len(self._roots), leaves.keys, interior, *_options(source))
        self._roots.append(source.root)
        self._files[source.root] = file
        self._files_sum += _digest(source.root, file)
        if len(interior):
            self._interior = None
        self._news.append(_News(file, leaves, held, is_certain))

    def change(self, source: Source) -> None:
        """Other options for a file that is known."""
        file = self._files[source.root]
        rows, _ = self.rows(file.keys)
        self.put(source, Leaves(self._blocks.keys[rows], self._blocks.sizes[rows]), self._held[rows], file.interior)

    def drop(self, root: Root, *, is_erased: bool = False) -> None:
        """Blocks that no other file has go with it; see `take_unused`."""
        if root not in self._files:
            return
        if self._news and self._news[-1].is_certain:  # what they say of blocks that others share stays true
            self._settle()
        file = self._files.pop(root)
        self._files_sum -= _digest(root, file)
        self._interior = None
        self._unused.setdefault(is_erased, []).extend((file.keys, file.interior))
        if not self._news or file.number < self._news[0].file.number:  # it is in the rows
            self._gone.append(file)

    def take_unused(self, *, is_erased: bool) -> Keys:
        """Of the files that were dropped so since it was asked last: the blocks that no file has now, interior nodes too. Ascending."""
        unused = self._unused.pop(is_erased, None)
        return self.of_no_file(distinct(np.concatenate(unused))) if unused else NO_KEYS

    def of_no_file(self, keys: Keys) -> Keys:
        """Those of these that no file has, neither as leaves nor as interior nodes. In their order."""
        _, are_known = self.rows(keys)
        keys = keys[~are_known]
        return keys[~within(keys, self.interior)] if len(keys) else keys

    @property
    def interior(self) -> Keys:
        """The interior nodes of all files, ascending."""
        if self._interior is None:
            packed = b"".join([file.packed_interior for file in self._files.values()])
            self._interior = distinct(np.frombuffer(packed, np.uint64))
        return self._interior

    def leaves_of(self, root: Root) -> Keys:
        return self._files[root].keys

    def freed_by(self, roots: Sequence[Root], node_count: int) -> Rows:
        """Return the bytes, of all copies, that each of these files frees if they are dropped in this order."""
        keys = [self._files[root].keys if root in self._files else NO_KEYS for root in roots]
        rows, _ = self.rows(np.concatenate([NO_KEYS, *keys]))
        files = np.repeat(np.arange(len(roots)), [len(each) for each in keys])
        rows, last, counts = np.unique(rows[::-1], return_index=True, return_counts=True)
        sizes = self._blocks.sizes[rows].astype(np.int64) * np.minimum(self._blocks.copies[rows], min(node_count, 255))
        return np.bincount(files[::-1][last], sizes * (counts == self._references[rows]), len(roots)).astype(np.int64)

    def only_of(self, rows: Rows, is_chosen: Callable[[Root], bool]) -> npt.NDArray[np.bool_]:
        """Tell for each of these blocks whether all files that have it are chosen ones."""
        found = np.zeros(len(rows), bool)
        if len(rows):
            numbers, places = np.unique(self._file_of[rows], return_inverse=True)
            found = np.array([is_chosen(self._roots[number]) for number in numbers.tolist()])[places]
        if found.any():
            others = [self.leaves_of(root) for root in self.all_files_with(rows[found]) if not is_chosen(root)]
            found &= ~within(self._blocks.keys[rows], distinct(np.concatenate([NO_KEYS, *others])))
        return found

    def files_with(self, rows: Rows, limit: int) -> list[Root]:
        """At most `limit` files that have some of these blocks; of a block that several share, one of them."""
        numbers = np.flatnonzero(np.bincount(self._file_of[rows])) if len(rows) else rows
        return [self._roots[number] for number in numbers[:limit].tolist()]

    def all_files_with(self, rows: Rows) -> frozenset[Root]:
        """Takes a tenth of a second where 10,000 files share blocks."""
        found = set(self.files_with(rows, len(self._roots)))
        shared = self._blocks.keys[rows[self._references[rows] > 1]]
        if len(shared):
            found |= {root for root, file in self._files.items() if root not in found and overlap(shared, file.keys)}
        return frozenset(found)

    @property
    def files_sum(self) -> bytes:
        """Equal where the same files are known, to be kept in the same way."""
        return (self._files_sum % (1 << 128)).to_bytes(16, "big")

    def _ask_the_others(self, rows: Rows) -> None:
        """Some of the files that have these blocks are gone: now that counts which the others ask for."""
        keys, before = self._blocks.keys[rows], self._blocks
        copies, priority = before.copies.copy(), before.priority.copy()
        copies[rows], priority[rows] = 0, -128
        is_uniform = len({file.options for file in self._files.values()}) == 1
        for file in reversed(self._files.values()):  # new versions share the most
            own = file.keys
            shared = rows[np.searchsorted(keys, own[within(own, keys)]) if len(own) < len(keys) else within(keys, own)]
            if not len(shared):
                continue
            copies[shared] = np.maximum(copies[shared], file.options[0])
            priority[shared] = np.maximum(priority[shared], file.options[1])
            self._file_of[shared] = file.number
            if is_uniform and copies[rows].all():
                break
        self._blocks = Blocks(before.keys, before.sizes, copies, priority)

    # --- rows -------------------------------------------------------------------------------------------------------

    @property
    def blocks(self) -> Blocks:
        """For planners: as long as it is the same object, nothing has changed."""
        self._settle()
        return self._blocks

    @property
    def held(self) -> States:
        self._settle()
        return self._held

    @property
    def rank(self) -> States:
        """What the plan in force gives this node; 0 for what it does not, or was not made for yet."""
        self._settle()
        return self._rank

    def rows(self, keys: Keys) -> tuple[Rows, npt.NDArray[np.bool_]]:
        """(rows of those that are known, which of the keys they are)."""
        known = self.blocks.keys
        if not len(known):
            return np.empty(0, np.int64), np.zeros(len(keys), bool)
        at = np.minimum(np.searchsorted(known, keys), len(known) - 1)
        found = known[at] == keys
        return at[found], found

    def held_of(self, keys: Keys) -> States:
        rows, found = self.rows(keys)
        states = np.zeros(len(keys), np.uint8)
        states[found] = self._held[rows]
        return states

    def set_held(self, keys: Keys, state: int) -> None:
        """Blocks of no known file are passed over."""
        rows, _ = self.rows(keys)
        self._held[rows] = state
        self._figures = None

    def _settle(self) -> None:
        """Takes in what has been put and dropped since; all at once, since each time costs as much as there are rows."""
        if self._news:
            self._settle_news()
        if self._gone:
            self._settle_gone()

    def _settle_gone(self) -> None:
        gone, self._gone = self._gone, []
        rows = np.searchsorted(self._blocks.keys, np.concatenate([file.keys for file in gone]))
        np.subtract.at(self._references, rows, 1)
        rows = np.flatnonzero(np.bincount(rows)) if len(rows) else rows
        is_left = self._references[rows] > 0
        if is_left.any():
            self._ask_the_others(rows[is_left])
        if not is_left.all():
            self._take_out(rows[~is_left])
        for file in gone:
            self._roots[file.number] = b""

    def _settle_news(self) -> None:
        news, self._news = self._news, []
        news = [each for each in news if self._files.get(self._roots[each.file.number]) is each.file]
        if not news:
            return
        if len(news) == 1:
            (each,) = news
            self._merge(_Fresh.of(each))
            return
        keys = np.concatenate([each.leaves.keys for each in news])
        lengths = [len(each.leaves.keys) for each in news]
        order = np.argsort(keys, kind="stable")
        keys = keys[order]
        first = np.flatnonzero(np.concatenate(([True], keys[1:] != keys[:-1]))) if len(keys) else np.empty(0, np.int64)
        if not len(first):
            return

        def spread(values: list[int], kind: Any) -> npt.NDArray[Any]:
            return np.repeat(np.array(values, dtype=kind), lengths)[order]

        held, is_certain = np.concatenate([each.held for each in news])[order], news[0].is_certain  # see `put`
        if is_certain:
            held = held[np.append(first[1:], len(keys)) - 1]  # the last one knows
        else:
            held = np.minimum.reduceat(held - 1, first) + 1  # the least but ABSENT
        fresh = _Fresh(
            keys=keys[first],
            sizes=np.maximum.reduceat(np.concatenate([each.leaves.sizes for each in news])[order], first),
            copies=np.maximum.reduceat(spread([each.file.options[0] for each in news], np.uint8), first),
            priority=np.maximum.reduceat(spread([each.file.options[1] for each in news], np.int8), first),
            references=np.diff(np.append(first, len(keys))).astype(np.uint32),
            file_of=spread([each.file.number for each in news], np.uint32)[first],
            held=held,
            certain=np.full(len(first), is_certain),
        )
        self._merge(fresh)

    def _merge(self, fresh: _Fresh) -> None:
        old = self._blocks
        at = np.searchsorted(old.keys, fresh.keys)
        known = np.zeros(len(at), bool)
        inside = at < len(old.keys)
        known[inside] = old.keys[at[inside]] == fresh.keys[inside]
        rows, new, places = at[known], ~known, at[~known]

        copies, priority = old.copies.copy(), old.priority.copy()
        copies[rows] = np.maximum(copies[rows], fresh.copies[known])
        priority[rows] = np.maximum(priority[rows], fresh.priority[known])
        self._references[rows] += fresh.references[known]
        self._figures = None
        counts = fresh.certain[known] | (self._held[rows] == ABSENT)
        self._held[rows[counts]] = fresh.held[known][counts]
        if not len(places):
            self._blocks = Blocks(old.keys, old.sizes, copies, priority)
            return
        self._blocks = Blocks(
            _put_in(old.keys, places, fresh.keys[new]),
            _put_in(old.sizes, places, fresh.sizes[new]),
            _put_in(copies, places, fresh.copies[new]),
            _put_in(priority, places, fresh.priority[new]),
        )
        self._held = _put_in(self._held, places, fresh.held[new])
        self._references = _put_in(self._references, places, fresh.references[new])
        self._file_of = _put_in(self._file_of, places, fresh.file_of[new])
        self._rank = _put_in(self._rank, places, np.zeros(len(places), np.uint8))
        nobody = np.full(len(places), -1, np.int16)
        self._owners = tuple(_put_in(owners, places, nobody) for owners in self._owners)
        self._planned_row = _put_in(self._planned_row, places, np.full(len(places), -1, np.int32))

    def _take_out(self, rows: Rows) -> None:
        blocks = self._blocks
        self._blocks = Blocks(
            *(_without(each, rows) for each in (blocks.keys, blocks.sizes, blocks.copies, blocks.priority))
        )
        self._held, self._rank = _without(self._held, rows), _without(self._rank, rows)
        self._references, self._file_of = _without(self._references, rows), _without(self._file_of, rows)
        self._owners = tuple(_without(owners, rows) for owners in self._owners)
        self._planned_row = _without(self._planned_row, rows)

    # --- the plan in force ------------------------------------------------------------------------------------------

    def begin_plan(self) -> Blocks:
        """What to plan for now; `take_plan` is told the answer."""
        self._settle()
        self._planned_row = np.arange(len(self._blocks), dtype=np.int32)
        return self._blocks

    def take_plan(self, blocks: Blocks, plan: Plan, totals: Totals = NO_TOTALS) -> None:
        """`blocks`: what `begin_plan` gave last. Files may have come and gone since."""
        self._settle()
        self.totals = totals
        self._planned, self._figures, rows = blocks, None, self._planned_row
        owners = () if plan.owners is None else tuple(plan.owners)
        if blocks is self._blocks:
            self._rank, self._owners = plan.mine.astype(np.uint8), owners
        else:
            self._rank = _given(plan.mine.astype(np.uint8), rows, 0)
            self._owners = tuple(_given(each, rows, -1) for each in owners)

    @property
    def is_planned(self) -> bool:
        """Whether the plan in force was made for these very blocks."""
        return not self._news and self.blocks is self._planned

    def owners(self, rows: Rows) -> npt.NDArray[np.int16]:
        """Row c: positions of the nodes to which the plan gives copy c of these blocks, -1 for nobody. No rows when the planner
        does not say."""
        self._settle()
        return np.array([owners[rows] for owners in self._owners], np.int16).reshape(len(self._owners), len(rows))

    def missing(self) -> Rows:
        """Planned here, and no copy here."""
        return np.flatnonzero((self.rank > 0) & (self._held < COPY))

    def surplus(self) -> Rows:
        """Copies here that the plan gives to others."""
        return np.flatnonzero((self.rank == 0) & (self._held == COPY))

    def figures(self) -> Figures:
        if self._figures is None or self.blocks is not self._figured:
            self._figures, self._figured = self._reckon(), self._blocks
        return self._figures

    def _reckon(self) -> Figures:
        planned, sizes = self.rank > 0, self._blocks.sizes
        is_copy = self._held == COPY
        lacking = planned & ~is_copy
        return Figures(
            int(planned.sum()),
            _total(sizes, planned),
            int(lacking.sum()),
            _total(sizes, lacking),
            _total(sizes, is_copy),
        )


class _Fresh(NamedTuple):
    """Blocks of new files, each once, ascending."""

    keys: Keys
    sizes: npt.NDArray[np.uint32]
    copies: npt.NDArray[np.uint8]
    priority: npt.NDArray[np.int8]
    references: npt.NDArray[np.uint32]
    file_of: npt.NDArray[np.uint32]
    held: States
    certain: npt.NDArray[np.bool_]

    @classmethod
    def of(cls, each: _News) -> _Fresh:
        file, (copies, priority), count = each.file, each.file.options, len(each.leaves.keys)
        return cls(
            *each.leaves, np.full(count, copies, np.uint8), np.full(count, priority, np.int8),
            np.ones(count, np.uint32), np.full(count, file.number, np.uint32), each.held, np.full(count, each.is_certain),
        )  # fmt: skip


def totals_of(blocks: Blocks, machine_count: int, plan: Plan) -> Totals:
    """For whoever runs a planner, in the same thread: with millions of blocks this takes a while."""
    keys, ranks = blocks.keys, plan.mine
    most = int(ranks.max(initial=0))
    if 0 < most < UNRANKED:  # copies beyond those asked for do not have to add up
        ranks = ranks * (ranks <= blocks.copies)
        most = int(ranks.max(initial=1))
    sums = () if most == UNRANKED else tuple(_sum(keys[ranks == rank]) for rank in range(1, most + 1))
    copies = np.minimum(blocks.copies, machine_count)
    whole = tuple(_sum(keys[copies >= rank]) for rank in range(1, int(copies.max(initial=0)) + 1))
    return Totals(sums, whole, wanted_bytes(blocks, machine_count))


def add_sums(each: Iterable[Sequence[int]]) -> tuple[int, ...]:
    """Rank by rank; nodes may tell of fewer ranks than others."""
    total: list[int] = []
    for sums in each:
        total += [0] * (len(sums) - len(total))
        for rank, value in enumerate(sums):
            total[rank] = (total[rank] + value) & _SUM_MASK
    return tuple(total)


def _total(sizes: npt.NDArray[np.uint32], chosen: npt.NDArray[np.bool_]) -> int:
    return int(sizes[chosen].sum(dtype=np.int64))


def _sum(keys: Keys) -> int:
    """Mixed, so that keys which differ in a few bits do not stand for each other."""
    mixed = keys * _MIX
    mixed ^= mixed >> np.uint64(32)
    mixed *= _MIX
    return int(mixed.sum(dtype=np.uint64)) & _SUM_MASK


def _put_in(column: npt.NDArray[Any], places: Rows, values: npt.NDArray[Any]) -> npt.NDArray[Any]:
    """As np.insert, but a few places cost no more than copying the column."""
    if not len(column):
        return values.copy()
    if len(places) > _FEW:
        return np.insert(column, places, values)
    pieces, start = [], 0
    for number, place in enumerate(places.tolist()):
        pieces += [column[start:place], values[number : number + 1]]
        start = place
    return np.concatenate([*pieces, column[start:]])


def _without(column: npt.NDArray[Any], rows: Rows) -> npt.NDArray[Any]:
    """As np.delete; `rows` ascending."""
    if len(rows) > _FEW:
        return np.delete(column, rows)
    pieces, start = [], 0
    for row in rows.tolist():
        pieces.append(column[start:row])
        start = row + 1
    return np.concatenate([*pieces, column[start:]])


def _given(planned: npt.NDArray[Any], rows: npt.NDArray[np.int32], otherwise: int) -> npt.NDArray[Any]:
    """What the plan says of these of its rows; `otherwise` where there is none (-1)."""
    found = planned[rows] if len(planned) else np.full(len(rows), otherwise, planned.dtype)
    found[rows < 0] = otherwise
    return found


def _options(source: Source) -> tuple[int, int]:
    """(copies, priority) as the rows hold them."""
    return min(source.copies, UNRANKED - 1), max(-128, min(127, source.priority))


def _digest(root: Root, file: PackedFile) -> int:
    said = b"%d %d " % file.options + root
    return int.from_bytes(hashlib.blake2b(said, digest_size=16).digest(), "big")

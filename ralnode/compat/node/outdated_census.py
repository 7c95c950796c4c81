"""Corrects an outdated census by what a node knows without asking its peers: which nodes are online, which top-level
entries exist, and how healthy each is. Where that leaves a figure open, the correction assumes the worse case.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

import numpy as np

from ralnode.api import EntryStatus, Health
from ralnode.api.safety import is_safe
from ralnode.blocks.location_sample import CELLS
from ralnode.compat.node.census import LEVELS, SMALL_POOL_BLOCKS_MAX, Census, Numbers
from ralnode.engine.pool_view import PoolView

_TOP_LEVEL: Final = len(LEVELS) - 1
_LACKING_HEALTHS: Final = (Health.TOO_FEW_MACHINES, Health.NO_ROOM, Health.UNCOPIED, Health.REPAIRING)
"""The healths which say that some block has fewer replicas than it should."""


def correct_outdated(old: Census, engine: PoolView, entries: Sequence[EntryStatus]) -> Census:
    """Return a new census of exactly these entries, which agrees with their health and counts no offline node."""
    positions = {entry.name: position for position, entry in enumerate(entries)}
    counted = {entry.name: old.positions[entry.name] for entry in entries if _is_counted(old, engine, entry)}
    uncounted = {name: position for name, position in positions.items() if name not in counted}

    census = _carry_over(old, positions, counted)
    for node in census.owned.keys() - set(engine.live()):
        _subtract_offline_node(census, census.owned.pop(node), census.linked.pop(node))
        del census.totals[node]
    leaf_counts = _leaf_counts(engine, uncounted)
    for position, entry in enumerate(entries):
        if entry.name in uncounted:
            _estimate_uncounted(census, position, entry, leaf_counts.get(position, 0))
            continue
        if engine.content_set.changed_at(entry.name) > old.turn:
            _drop_surplus(census, position, entry)
        _show_known_fault(census, position, entry)
    _draw_maps(census, old, counted)
    return census


def _is_counted(old: Census, engine: PoolView, entry: EntryStatus) -> bool:
    """Tell whether the old figures still describe an entry. They do for a changed folder, which keeps most blocks."""
    if entry.name not in old.positions:
        return False
    return entry.is_folder or engine.content_set.changed_at(entry.name) <= old.turn


def _carry_over(old: Census, positions: Mapping[str, int], counted: Mapping[str, int]) -> Census:
    """Copy the figures of the `counted` entries from their old positions to their new ones. The others get zeros."""
    sources = np.array(list(counted.values()), np.intp)
    targets = np.array([positions[name] for name in counted], np.intp)

    def rearrange(figures: Numbers) -> Numbers:
        rearranged = np.zeros((len(positions), *figures.shape[1:]), np.int64)
        rearranged[targets] = figures[sources]
        return rearranged

    census = Census(positions, rearrange(old.unreachable), old.turn)
    census.histograms = rearrange(old.histograms)
    census.owned = {node: rearrange(figures) for node, figures in old.owned.items()}
    census.linked = {node: rearrange(figures) for node, figures in old.linked.items()}
    census.totals = dict(old.totals)
    census.least = old.least
    return census


def _subtract_offline_node(census: Census, owned: Numbers, linked: Numbers) -> None:
    """Remove an offline node's replicas. The census does not say which blocks the node held. So on every level of a
    histogram, as many blocks as it could have held move down by one.
    """
    lowered = np.minimum(census.histograms[:, 1:], owned[:, np.newaxis])
    census.histograms[:, 1:] -= lowered
    census.histograms[:, :-1] += lowered
    census.unreachable = np.minimum(census.unreachable + owned + linked, census.histograms[:, 0])


def _leaf_counts(engine: PoolView, positions: Mapping[str, int]) -> dict[int, int]:
    """Count the leaves of these entries, by position. With very many files, estimate from a sample of each entry."""
    if not positions:
        return {}
    numbers = engine.content_set.known.numbers()
    indexes, owners = engine.content_set.by_entry(numbers, positions)
    step = 1 + len(indexes) // SMALL_POOL_BLOCKS_MAX
    sorted_numbers = numbers[indexes[np.argsort(owners)]]
    found_positions, starts = np.unique(np.sort(owners), return_index=True)
    leaf_counts = {}
    for position, members in zip(found_positions.tolist(), np.split(sorted_numbers, starts)[1:], strict=True):
        sample = members[::step]
        sampled_count = sum(source.leaf_count for source in engine.content_set.at(sample))
        leaf_counts[position] = sampled_count * len(members) // len(sample)
    return leaf_counts


def _estimate_uncounted(census: Census, position: int, entry: EntryStatus, leaf_count: int) -> None:
    """Fill in an entry that was not counted. It gets only the replicas that its health proves."""
    level = 0
    if is_safe(entry.health):
        level = min(entry.copies, *entry.other_copies, _TOP_LEVEL)
    census.histograms[position, level] = leaf_count
    if entry.health is Health.UNAVAILABLE:
        census.unreachable[position] = leaf_count


def _drop_surplus(census: Census, position: int, entry: EntryStatus) -> None:
    """Show no more replicas than a changed entry wants, since its number of copies may have been lowered."""
    histogram = census.histograms[position]
    level = min(entry.most_copies, _TOP_LEVEL)
    histogram[level] = histogram[level:].sum()
    histogram[level + 1 :] = 0


def _show_known_fault(census: Census, position: int, entry: EntryStatus) -> None:
    """If an entry's health names a fault that its old figures lack, show that fault for one block."""
    histogram = census.histograms[position]
    if entry.health is not Health.UNAVAILABLE and entry.health not in _LACKING_HEALTHS:
        return
    if not histogram.any():
        return
    worst_level = min(entry.most_copies - 1, _TOP_LEVEL)
    if entry.health is Health.UNAVAILABLE:
        worst_level = 0
        census.unreachable[position] = max(1, census.unreachable[position])
    lowest_level = int(np.flatnonzero(histogram)[0])
    if lowest_level > worst_level:
        histogram[lowest_level] -= 1
        histogram[worst_level] += 1


def _draw_maps(census: Census, old: Census, counted: Mapping[str, int]) -> None:
    """Copy the old maps of the online nodes. An entry that was not counted gets blank maps."""
    old_cells: list[slice | None] = []
    census.cell_starts = [0]
    for name, position in census.positions.items():
        if name in counted:
            start, end = old.cell_starts[counted[name] : counted[name] + 2]
            old_cells.append(slice(start, end))
            cell_count = end - start
        else:
            old_cells.append(None)
            cell_count = min(int(census.histograms[position].sum()), CELLS)
        census.cell_starts.append(census.cell_starts[-1] + cell_count)
    cell_counts = np.diff(census.cell_starts).tolist()

    def redraw(digits: str) -> str:
        parts = zip(old_cells, cell_counts, strict=True)
        return "".join(digits[cells] if cells else "0" * cell_count for cells, cell_count in parts)

    census.wanted_map = redraw(old.wanted_map)
    census.stored_maps = {node: redraw(digits) for node, digits in old.stored_maps.items() if node in census.owned}

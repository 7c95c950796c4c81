"""`RemedyFinder` says what an owner can do about a lack of room. It tries each remedy on the pool's `RoomBalance`, and
offers only those that reduce the shortage. The status and the refusals of writes share its advice.
"""

from __future__ import annotations

import shlex
from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterator, Sequence, Set
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from ralnode.api import NodeId, NodeInfo
from ralnode.api.limits import MIB
from ralnode.api.problems import DISK_FILLED, DISK_KINDS
from ralnode.engine.cluster.hosts import Machines
from ralnode.engine.cluster.problem_records import locked_names
from ralnode.engine.health.replica_reports import DISK_FULL, has_disk_problem
from ralnode.engine.placement.pool_offers import Offers, balance_of
from ralnode.engine.placement.space_offer import offer_of_capacity
from ralnode.room_balance import BytesByCopies, RoomBalance, writable_bytes
from ralnode.status.text import advise_unlocking
from ralnode.util.phrases import listed
from ralnode.util.quantities import format_size

_HELPFUL_PARTS: Final = 100
"""A remedy is worth naming if it removes at least a hundredth of the shortage."""
_CAPACITY_FACTOR: Final = 1.05
_CAPACITY_EXTRA_BYTES: Final = 4 * MIB
"""An advised capacity has these margins, because a node's offer leaves out its index and ignores a small rise."""
_TRUSTED_FREE_PART: Final = 0.9
"""The part of a disk's free space on which advice relies, because node records follow that space in coarse steps."""
_DISK_COMMAND: Final = "`sudo ralnode disk add FOLDER`"


class Remedy(NamedTuple):
    """One thing that the owner can do."""

    sentence: str
    raised_node: NodeId | None = None
    """The first node whose capacity the sentence advises raising."""


@dataclass(frozen=True)
class RemedyFinder:
    """A pool that is to hold `content`, and has too little room for it."""

    members: Sequence[NodeInfo]
    """All storing members, online or not."""
    offers: Offers
    """The present offers. A member without one is absent."""
    content: BytesByCopies
    trash: BytesByCopies
    """The part of the content that emptying the trash would free."""
    usable_bytes: Callable[[int], int] = writable_bytes
    offline: Set[NodeId] = frozenset()
    """The members whose offers count although they cannot carry out a command now."""
    snapshots: BytesByCopies = field(default_factory=dict)
    """The part of the content that only snapshots keep."""

    def balance(self, changed_offers: Offers | None = None) -> RoomBalance:
        """Return the pool's balance as it is, or as it would be with other offers from some members."""
        offers = {**self.offers, **(changed_offers or {})}
        machines = Machines([info for info in self.members if info.id in offers])
        return balance_of(machines, offers, self.content, self.usable_bytes)

    def find(self) -> list[Remedy]:
        """Return the remedies that help, in the order in which an owner should consider them."""
        if not self.balance().shortage():
            return []
        restoring = [*self._switch_on(), *self._mend_disks()]
        remedies = [*restoring, *self._empty_trash(), *self._raise_capacities(), *self._add_hardware()]
        # Nobody should give up copies or files for a machine or a disk that can come back.
        if not restoring and not self.offline:
            remedies.extend(self._lower_copies())
        absent_offers = {info.id: info.room_bytes for info in self.members if info.id not in self.offers}
        if self.balance(absent_offers).shortage():
            remedies.extend(self._remove_snapshots())
            remedies.append(self._delete_files())
        return remedies

    def _helps(self, after: RoomBalance) -> bool:
        before_bytes = self.balance().shortage().excess_bytes
        relief_bytes = before_bytes - after.shortage().excess_bytes
        return relief_bytes * _HELPFUL_PARTS >= before_bytes

    def _present(self) -> list[NodeInfo]:
        return [info for info in self.members if info.id in self.offers]

    def _needed_offers(self, highest: Offers) -> list[tuple[NodeInfo, int]]:
        """Return the members that must offer more, each with its new offer, to do as well as the `highest` offers.

        Return none if even those do not help. Growth is left to the smallest machines, since they limit the pool.
        """
        best = self.balance(highest)
        if not self._helps(best):
            return []
        machines = Machines(self._present())
        machine_bytes = Counter[object]()
        for node, offer_bytes in self.offers.items():
            machine_bytes[machines.of(node)] += offer_bytes

        offers = dict(highest)
        for node in sorted(highest, key=lambda node: (-machine_bytes[machines.of(node)], highest[node])):
            offers[node] = self._least_offer(node, offers, best.shortage().excess_bytes)
        return [(info, offers[info.id]) for info in self._present() if offers.get(info.id, 0) > self.offers[info.id]]

    def _least_offer(self, node: NodeId, offers: Offers, excess_bytes_max: int) -> int:
        """Return this node's lowest offer that keeps the excess within the limit, while the other `offers` stay."""

        def is_enough(offer_bytes: int) -> bool:
            return self.balance({**offers, node: offer_bytes}).shortage().excess_bytes <= excess_bytes_max

        present_bytes = self.offers[node]
        if is_enough(present_bytes):
            return present_bytes
        return present_bytes + bisect_left(range(present_bytes, offers[node]), True, key=is_enough)

    def _switch_on(self) -> Iterator[Remedy]:
        absent = [info for info in self.members if info.id not in self.offers and info.room_bytes]
        if absent and self._helps(self.balance({info.id: info.room_bytes for info in absent})):
            locked = locked_names(self._present())
            off = [info.name for info in absent if info.name not in locked]
            switch_on = f"Switch on {listed(off)}, which {'is' if len(off) == 1 else 'are'} offline."
            yield Remedy(switch_on if off else advise_unlocking([info.name for info in absent]))

    def _mend_disks(self) -> Iterator[Remedy]:
        highest = {}
        for info in filter(is_limited_by_disk, self._present()):
            highest[info.id] = max(self.offers[info.id], offer_of_capacity(info.capacity_bytes))
        yield from advise_on_disks([info for info, _ in self._needed_offers(highest)])

    def _empty_trash(self) -> Iterator[Remedy]:
        if self._helps(self.balance().minus(self.trash)):
            yield advise_on_trash(self.trash)

    def _raise_capacities(self) -> Iterator[Remedy]:
        highest = {}
        for info in self._present():
            gain_bytes = _highest_capacity(info) - _with_margins(info.capacity_bytes)
            if gain_bytes > 0 and not is_limited_by_disk(info) and info.id not in self.offline:
                highest[info.id] = self.offers[info.id] + int(gain_bytes / _CAPACITY_FACTOR)
        needed = self._needed_offers(highest)
        if not needed:
            return
        commands = []
        for info, offer_bytes in needed:
            capacity_bytes = _with_margins(info.capacity_bytes + offer_bytes - self.offers[info.id])
            size = format_size(min(_rounded_up(capacity_bytes), _highest_capacity(info))).replace(" ", "")
            commands.append(f"`ralnode capacity {size} --node {shlex.quote(info.name)}`")
        names = listed([info.name for info, _ in needed])
        first_info, _ = needed[0]
        yield Remedy(f"Raise the capacity of {names}: {' and '.join(commands)}.", first_info.id)

    def _add_hardware(self) -> Iterator[Remedy]:
        balance = self.balance()
        ample_bytes = 2 * balance.content_bytes + _CAPACITY_EXTRA_BYTES
        machines = Machines(self._present())
        main_nodes: dict[object, NodeId] = {}
        for info in sorted(self._present(), key=lambda info: info.name):
            main_nodes.setdefault(machines.of(info.id), info.id)

        helps_as_machine = self._helps(RoomBalance([*balance.rooms, ample_bytes], self.content))
        choices = ["a machine"] if helps_as_machine else []
        if machines.is_one_host or machines.total_count == 1:  # a new disk would count as a machine
            choices += [f"a disk ({_DISK_COMMAND})"] if helps_as_machine else []
        else:
            needed = self._needed_offers({node: self.offers[node] + ample_bytes for node in main_nodes.values()})
            if needed:
                choices.append(f"a disk to {listed([info.name for info, _ in needed])} ({_DISK_COMMAND} there)")
        if choices:
            yield Remedy(f"You can add {', or '.join(choices)}.")

    def _lower_copies(self) -> Iterator[Remedy]:
        balance = self.balance()
        for fewer in range(balance.capped(max(self.content)) - 1, 0, -1):
            lowered = Counter[int]()
            for copies, size_bytes in self.content.items():
                lowered[min(copies, fewer)] += size_bytes
            if self._helps(RoomBalance(balance.rooms, lowered)):
                yield Remedy(f"You can keep fewer copies of replaceable files (`ralnode set PATH --copies {fewer}`).")
                return

    def _remove_snapshots(self) -> Iterator[Remedy]:
        if self._helps(self.balance().minus(self.snapshots)):
            yield advise_on_snapshots(self.snapshots)

    def _delete_files(self) -> Remedy:
        fitting_copies = self.balance().shortage().fitting_copies
        sentence = "You can delete files for good (`ralnode rm --now PATH`)"
        if min(self.content) <= fitting_copies:
            sentence += f", which helps if they have {fitting_copies + 1} or more copies"
        return Remedy(f"{sentence}.")


def is_limited_by_disk(info: NodeInfo) -> bool:
    """Tell whether a node cannot use its capacity, because its disk fails or holds too much other data."""
    is_short = (
        bool(info.disk_total_bytes) and _with_margins(info.used_bytes + info.disk_free_bytes) < info.capacity_bytes
    )
    return is_short or info.activity == DISK_FULL or has_disk_problem(info)


def advise_on_trash(trash: BytesByCopies) -> Remedy:
    return Remedy(f"The trash holds {format_size(sum(trash.values()))} that `ralnode rm --trash` would free.")


def advise_on_snapshots(snapshots: BytesByCopies) -> Remedy:
    size = format_size(sum(snapshots.values()))
    return Remedy(f"Snapshots hold {size} that no present file has: see `ralnode snapshot list`.")


def advise_on_disks(infos: Sequence[NodeInfo]) -> Iterator[Remedy]:
    """Yield the remedies for nodes that are limited by their disks."""
    failed = []
    filled = []
    for info in infos:
        if any(each.kind in DISK_KINDS and each.kind != DISK_FILLED for each in info.problems):
            failed.append(info.name)
        else:
            filled.append(info.name)
    if failed:
        yield Remedy(f"Repair or replace the disk of {listed(failed)}: see `ralnode doctor`.")
    if filled:
        yield Remedy(f"Make room on the disk of {listed(filled)}, which other data has filled.")


def _with_margins(capacity_bytes: int) -> int:
    return int(capacity_bytes * _CAPACITY_FACTOR) + _CAPACITY_EXTRA_BYTES


def _highest_capacity(info: NodeInfo) -> int:
    """Return the highest capacity that `ralnode capacity` is sure to accept for a node, to two significant digits."""
    capacity_bytes = info.used_bytes - info.cache_bytes + int(info.disk_free_bytes * _TRUSTED_FREE_PART)
    return capacity_bytes - capacity_bytes % _rounding_unit(capacity_bytes)


def _rounded_up(size_bytes: int) -> int:
    """Round up to two significant digits, which `format_size` shows exactly."""
    return size_bytes + -size_bytes % _rounding_unit(size_bytes)


def _rounding_unit(size_bytes: int) -> int:
    return int(10 ** max(0, len(str(size_bytes)) - 2))

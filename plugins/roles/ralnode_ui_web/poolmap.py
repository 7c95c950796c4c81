"""The view model of the overview's map, and of the grid on a machine's page. The module does no IO.

Every figure of a column comes from that disk's own answer. Nothing is derived from the plan of the node that serves the
page, so a planned copy is never drawn as a stored one.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import groupby
from typing import Final, NamedTuple

from ralnode.api import ClusterStatus, EntryStatus, Liveness, PeerError
from ralnode.api.problems import DISK_PREDICTS_FAILURE
from ralnode.protocol.jsonable import from_jsonable
from ralnode.status.holdings import GRID_CELLS_MAX, GRID_COMPLETE, GRID_SURPLUS, Held, Holdings, largest_entries
from ralnode.util.phrases import counted
from ralnode_ui_web.filelist import state
from ralnode_ui_web.media import icon_of
from ralnode_ui_web.nodecards import NodeCard
from ralnode_ui_web.survey import DISK_HEALTH, HOLDINGS, RATE_MIN, Survey
from ralnode_ui_web.text_format import address, percent

_FIGURE_MAX: Final = 2**63
_HEALTH_WORDS: Final = {"warning": "failing", "dismissed": "failing", "unknown": "unknown", "passed": "good"}
"""The word for each state of SMART, from worst to best."""


class Disk:
    """One column of the map: a storing node, and what it has said about itself."""

    def __init__(self, card: NodeCard, survey: Survey) -> None:
        node = card.status
        self.card = card
        self.label = node.name.removeprefix(f"{card.machine.name}-") if card.machine else node.name
        self.used_percent = percent(node.copy_bytes, node.capacity_bytes)
        if node.copy_bytes > node.capacity_bytes > 0:  # the capacity was lowered, and the copies have not moved yet
            self.used_percent = round(100 * node.copy_bytes / node.capacity_bytes)
        self.holdings: Holdings | None = None
        self.age_seconds = 0.0
        """The time since `holdings` was known to be true."""
        self.health = _health(card, survey)
        answer = survey.answer(HOLDINGS, node.id)
        if answer is None or node.liveness is not Liveness.ALIVE:
            return
        self.holdings = _parse(answer.fields)
        if self.holdings:
            self.age_seconds = answer.age_seconds + self.holdings.age_seconds

    @property
    def rates(self) -> list[tuple[str, float]]:
        """The directions, `receives` and `sends`, in which the disk transfers data, each with its bytes per second."""
        assert self.holdings is not None
        both = (("receives", self.holdings.receive_bytes_per_second), ("sends", self.holdings.send_bytes_per_second))
        return [(direction, rate) for direction, rate in both if rate >= RATE_MIN]


class MapRow(NamedTuple):
    name: str
    href: str
    icon: str
    size_bytes: int | None
    """The size of the files without their copies, or None if it is not known."""
    cells: list[Held | None]
    """What each disk holds of the row, or None where that is unknown."""
    fault: str = ""
    """Why the row needs attention. The cells cannot show copies for which the plan has no place."""


class PoolMap:
    """The columns and rows of the map."""

    def __init__(self, status: ClusterStatus, cards: Sequence[NodeCard], survey: Survey) -> None:
        storing = sorted((card for card in cards if not card.status.laptop), key=_column_order)
        self.disks = [Disk(card, survey) for card in storing]
        self.has_encrypted_disk = any(card.status.is_encrypted for card in storing)
        self.laptops = [card for card in cards if card.status.laptop]
        self.machines = [list(disks) for _, disks in groupby(self.disks, _machine_key)]
        """The disks of each machine."""
        self.rows = _rows(status, [disk.holdings for disk in self.disks])
        known = (cell for row in self.rows for cell in row.cells if cell)
        self._largest_bytes = max((cell.stored_bytes + cell.missing_bytes for cell in known), default=0)
        self.age_seconds = max((disk.age_seconds for disk in self.disks if disk.holdings), default=None)
        """The age of the oldest answer, or None if no disk has answered."""

    def bar_percent(self, size_bytes: int) -> int:
        """Return the length of a bar. All cells have the same scale."""
        return percent(size_bytes, self._largest_bytes)


def _column_order(card: NodeCard) -> tuple[str, str, str]:
    """Sort by names alone, so that a column stays in its place when its machine dies."""
    node = card.status
    return card.machine.name if card.machine else node.name, node.host, node.name


def _machine_key(disk: Disk) -> str:
    return disk.card.status.host if disk.card.machine else disk.card.status.id


def _rows(status: ClusterStatus, columns: Sequence[Holdings | None]) -> list[MapRow]:
    largest = largest_entries(status.entries)
    rows = []
    for entry in largest:
        cells = [each.names.get(entry.name) if each else None for each in columns]
        icon = "folder" if entry.is_folder else icon_of(entry.name)
        rows.append(MapRow(entry.name, address("files", entry.name), icon, entry.size_bytes, cells, _fault([entry])))

    # A node that counted before the ten names changed has put other names into "others".
    names = {entry.name for entry in largest}
    others = [each.others if each and each.names.keys() == names else None for each in columns]
    if smaller := [entry for entry in status.entries if entry.name not in names]:
        label = counted(len(smaller), "other", "others")
        other_bytes = sum(entry.size_bytes for entry in smaller)
        rows.append(MapRow(label, "/files?order=size", "more", other_bytes, others, _fault(smaller)))
    elif snapshots := status.snapshots:
        label = "Snapshots and uploads" if status.upload_bytes else "Snapshots"
        rows.append(MapRow(label, "", "folder", snapshots.size_bytes, others, _fault([snapshots])))
    elif any(each and (each.stored_bytes or each.missing_bytes) for each in others):
        rows.append(MapRow("Unfinished uploads", "", "upload", None, others))

    trash = [each.trash if each else None for each in columns]
    rows.append(MapRow("Trash", "/trash", "trash", status.trash_bytes, trash))
    return rows


def _fault(entries: Sequence[EntryStatus]) -> str:
    return next((state(entry).text for entry in entries if entry.needs_attention), "")


def _parse(fields: object) -> Holdings | None:
    """Return a peer's answer, or None if it is malformed or its figures are impossible."""
    try:
        found = from_jsonable(Holdings, fields)
    except PeerError:
        return None
    figures = [found.age_seconds, found.receive_bytes_per_second, found.send_bytes_per_second]
    for held in (found.others, found.trash, *found.names.values()):
        figures += [held.stored_bytes, held.missing_bytes]
    return found if all(0 <= each < _FIGURE_MAX for each in figures) else None


def _health(card: NodeCard, survey: Survey) -> str:
    """Return the word for the worst physical disk beneath a node. A node that is offline keeps its last warning."""
    if any(problem.kind == DISK_PREDICTS_FAILURE for problem in card.status.problems):
        return "failing"
    disks = survey.fields(DISK_HEALTH, card.status.id).get("disks")
    if not isinstance(disks, list) or not disks:
        return "unknown"
    states = [str(each.get("state")) if isinstance(each, dict) else "" for each in disks]
    return min((_HEALTH_WORDS.get(state, "unknown") for state in states), key=[*_HEALTH_WORDS.values()].index)


@dataclass(frozen=True, slots=True)
class GridCell:
    """Some blocks of one disk."""

    kind: str
    """One of `stored`, `wanted` and `surplus`."""
    stored_tenths: int = 0
    """How much of a `wanted` cell has arrived."""


def grid_cells(holdings: Holdings) -> list[GridCell]:
    """Return the cells of a disk's grid. A character of a later release counts as not stored."""
    kinds = {GRID_COMPLETE: GridCell("stored"), GRID_SURPLUS: GridCell("surplus")}
    kinds |= {str(tenths): GridCell("wanted", tenths) for tenths in range(9)}
    return [kinds.get(each, GridCell("wanted")) for each in holdings.grid[:GRID_CELLS_MAX]]

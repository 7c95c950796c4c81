"""Lists the snapshots of a table, finds one by its name, and reads its files.

Each snapshot has a hidden top-level name with a random id. The row of that name is the *header*, whose facts hold the
folder's path and the snapshot's name. The copy of the folder is `files` below it. A file that was erased from the
snapshot leaves a row with the facts `ERASED`, so that the snapshot does not pass for whole. If the folder has been
moved, the row `moved` has its present path. The snapshot is then found under both paths.

Two machines may give one name to two snapshots of a folder. Both stay, and each is then called `NAME~ID`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from ralnode.api import Facts, RefusedError
from ralnode.api.past import PastState
from ralnode.namespace.model.encodings import SNAPSHOT
from ralnode.namespace.model.folders import IMPLIED
from ralnode.namespace.model.rows import Row, decode_facts, encode_facts, entry_of, folders_above
from ralnode.namespace.model.table import Table, within
from ralnode.namespace.query.by_content import ShownFile
from ralnode.namespace.query.published import may_exist
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.query.views import View
from ralnode.namespace.renames.records import moves_in
from ralnode.util.folders import is_below, is_within, joined
from ralnode.util.phrases import join_words

ERASED: Final = encode_facts(Facts(meta={"snapshot": "erased"}))
MOVED: Final = "moved"
_SHORT_ID_CHARS: Final = 6
_UNKNOWN_FOLDER: Final = "unknown"
"""The folder of a snapshot without a header. Its rows were written on one machine while another removed it."""
_TOPS: Final = "SELECT name, file_count, size_bytes, copies FROM entries WHERE name > :prefix AND name < :prefix || '~'"
_IN_SNAPSHOT: Final = "r.entry = (SELECT id FROM entries WHERE name = :top) AND r.shown IS NOT NULL"


@dataclass(frozen=True, slots=True)
class Snapshot:
    """One snapshot, without its files."""

    top: str
    """The hidden top-level name of its rows."""
    folder: str
    given_name: str
    created_ms: int = 0
    machine: str = ""
    file_count: int = 0
    size_bytes: int = 0
    copies: int = 0
    shares_name: bool = False
    """Whether another snapshot of the folder has the same `given_name`."""
    first_folder: str = ""
    """The path that the folder had when the snapshot was made, if it has been moved since."""
    part: str = ""
    """The path of `folder` within the copy, from its slash on. Only `with_renamed_part` sets it, for a renamed subfolder."""

    @property
    def unique_name(self) -> str:
        return f"{self.given_name}~{self.top.removeprefix(SNAPSHOT)[:_SHORT_ID_CHARS]}"

    @property
    def name(self) -> str:
        return self.unique_name if self.shares_name else self.given_name

    @property
    def reference(self) -> str:
        return f"{self.folder}@{self.name}"

    @property
    def copied_folder(self) -> str:
        """Return the hidden path of the folder's copy."""
        return f"{self.top}/files{self.part}"

    def under_first_name(self) -> Snapshot:
        """Return this snapshot as if its folder had not been moved."""
        return replace(self, folder=self.first_folder or self.folder, first_folder="")

    def overlaps(self, path: str) -> bool:
        """Tell whether a path is the snapshot's folder, lies in it or contains it."""
        return is_within(path, self.folder) or is_within(self.folder, path)

    def copy_of(self, path: str) -> str:
        """Return the hidden path that stands for a path which `overlaps`. For one above the folder, that is the folder."""
        return self.copied_folder + path[len(self.folder) :]

    def original_of(self, hidden_path: str) -> str:
        return self.folder + hidden_path.removeprefix(self.copied_folder)


class SnapshotFiles(NamedTuple):
    """A part of a snapshot, under the original paths and sorted by them."""

    rows: Sequence[Row]
    past: PastState
    """The path and the time of the part. The erased files count as missing, and all their paths are listed."""


class SnapshotView(View):
    """The view for a walk below the hidden path of a snapshot. It leaves out the erased files."""

    _ALIVE = f"r.shown IS NOT NULL AND r.facts != x'{ERASED.hex()}'"

    def hides(self, path: str) -> bool:
        return False


def header_facts(folder: str, name: str) -> bytes:
    return encode_facts(Facts(meta={"path": folder, "name": name}))


def all_snapshots(table: Table) -> list[Snapshot]:
    """List the snapshots by their folders, and the oldest of each folder first."""
    found = []
    for top, file_count, size_bytes, copies in table.db.execute(_TOPS, {"prefix": SNAPSHOT}).fetchall():
        if header := table.shown_at(top):
            fields = decode_facts(header.facts).meta
            folder = fields.get("path") or _UNKNOWN_FOLDER
            snapshot = Snapshot(top, folder, fields.get("name", ""), header.born, table.machine_of(header.id.writer))
            snapshot = _under_present_name(table, snapshot)
        elif _has_more_than_erased(table, top):
            snapshot = Snapshot(top, _UNKNOWN_FOLDER, top.removeprefix(SNAPSHOT))
        else:
            continue
        found.append(replace(snapshot, file_count=file_count, size_bytes=size_bytes, copies=copies))
    found.sort(key=lambda each: (each.folder, each.created_ms, each.top))
    name_counts = Counter((each.folder, each.given_name) for each in found)
    return [replace(each, shares_name=name_counts[each.folder, each.given_name] > 1) for each in found]


def _under_present_name(table: Table, snapshot: Snapshot) -> Snapshot:
    """Return a snapshot under the path to which its folder was moved, unless only the first path is in use."""
    moved = table.shown_at(joined(snapshot.top, MOVED))
    present = decode_facts(moved.facts).meta.get("path") if moved else None
    if not present or present == snapshot.folder or (table.exists(snapshot.folder) and not table.exists(present)):
        return snapshot
    return replace(snapshot, folder=present, first_folder=snapshot.folder)


def leftover_tops(table: Table) -> list[str]:
    """List the hidden names of the removed snapshots in which another machine erased files meanwhile. Only the rows of
    those erased files are left, so `all_snapshots` leaves them out.
    """
    tops = [top for top, *_ in table.db.execute(_TOPS, {"prefix": SNAPSHOT})]
    headless = [top for top in tops if table.shown_at(top) is None and table.has_below(top)]
    return [top for top in headless if not _has_more_than_erased(table, top)]


def _has_more_than_erased(table: Table, top: str) -> bool:
    query = f"SELECT 1 FROM rows r WHERE {_IN_SNAPSHOT} AND r.facts != :erased AND NOT (r.parent = :top AND r.name = :moved) LIMIT 1"
    return table.db.execute(query, {"top": top, "erased": ERASED, "moved": MOVED}).fetchone() is not None


def find_snapshot(table: Table, path: str, name: str) -> Snapshot | None:
    """Return the snapshot with this name of the nearest folder at or above a path, or None.

    Raises RefusedError if that folder has several of this name.
    """
    namesakes = [each for each in all_snapshots(table) if name in (each.given_name, each.unique_name)]
    named = [each for each in namesakes if is_within(path, each.folder)]
    named = named or [
        each.under_first_name() for each in namesakes if is_within(path, each.first_folder or each.folder)
    ]
    if not named:
        return None
    folder = max((each.folder for each in named), key=len)
    nearest = [each for each in named if each.folder == folder]
    if len(nearest) > 1:
        choices = join_words([f"{each.name} (made on {each.machine})" for each in nearest], " or ")
        raise RefusedError(f"{folder} has several snapshots called {name}. Nothing was changed. Choose {choices}")
    return with_renamed_part(table, nearest[0], path)


def with_renamed_part(table: Table, snapshot: Snapshot, path: str) -> Snapshot:
    """Return a snapshot narrowed to a path, if it has that path only under the name of the time."""
    if not is_within(path, snapshot.folder):
        return snapshot
    first_folder = snapshot.first_folder or snapshot.folder
    earlier = moves_in(table).name_at(path, snapshot.created_ms)
    if _holds(table, snapshot.copy_of(path)) or not is_below(earlier, first_folder):
        return snapshot
    narrowed = replace(snapshot, folder=path, part=earlier.removeprefix(first_folder))
    return narrowed if _holds(table, narrowed.copied_folder) else snapshot


def snapshots_holding(table: Table, path: str) -> list[Snapshot]:
    """List the snapshots that have something at or below a path. "" is the whole pool."""
    overlapping = [each for each in all_snapshots(table) if each.overlaps(path)]
    return [each for each in overlapping if _holds(table, with_renamed_part(table, each, path).copy_of(path))]


def _holds(table: Table, hidden_path: str) -> bool:
    row = table.shown_at(hidden_path)
    if row is not None:
        return row.facts != ERASED
    return may_exist(table, hidden_path)


def copies_within(table: Table, snapshot: Snapshot, path: str) -> list[Row]:
    """List the hidden rows that a snapshot has for a path and for everything below it."""
    hidden_path = snapshot.copy_of(path)
    rows = [row for _, row in ReadTransaction(table).everything(hidden_path)]
    if own_row := table.shown_at(hidden_path):
        rows.append(own_row)
    return rows


def files_in(table: Table, snapshot: Snapshot, path: str) -> SnapshotFiles:
    """Read what a snapshot has at and below a path that lies within its folder."""
    copies = [row for row in copies_within(table, snapshot, path) if row.facts != ERASED]
    copies.sort(key=lambda row: row.path)
    # To a restore, each row is a version that ended when the snapshot was made.
    rows = [replace(row, path=snapshot.original_of(row.path), ended=snapshot.created_ms) for row in copies]
    filled = {folder for row in rows for folder in folders_above(row.path)}
    rows = [row for row in rows if not (row.path in filled and row.facts == IMPLIED)]
    return SnapshotFiles(rows, state_of(table, snapshot, path))


def state_of(table: Table, snapshot: Snapshot, path: str) -> PastState:
    """Say which files a snapshot lacks at and below a path that lies within its folder."""
    where, values = within(snapshot.copy_of(path))
    rows = table.rows(f"{where} AND +r.shown IS NOT NULL AND r.facts = :erased", erased=ERASED, **values)
    erased = sorted(snapshot.original_of(row.path) for row in rows)
    return PastState(path, snapshot.created_ms, len(erased), tuple(erased))


def own_bytes(table: Table, snapshot: Snapshot) -> int:
    """Return the size of the contents that no file, no trash and no other snapshot has, each counted once."""
    others = "SELECT 1 FROM rows o INDEXED BY by_root WHERE o.root = c.root AND o.root != x'' AND o.entry != c.entry"
    contents = f"SELECT r.root, r.entry, max(r.size) AS size FROM rows r WHERE {_IN_SNAPSHOT} GROUP BY +r.root"
    return table.number(f"SELECT total(size) FROM ({contents}) c WHERE NOT EXISTS ({others})", {"top": snapshot.top})


def with_references(table: Table, files: Sequence[ShownFile]) -> list[ShownFile]:
    """Return these files, those in snapshots under the `PATH@NAME` by which an admin reads them."""
    has_any = any(file.path.startswith(SNAPSHOT) for file in files)
    by_top = {each.top: each for each in all_snapshots(table)} if has_any else {}
    named = []
    for file in files:
        snapshot = by_top.get(entry_of(file.path))
        named.append(file._replace(path=f"{snapshot.original_of(file.path)}@{snapshot.name}") if snapshot else file)
    return named

"""`WriteBatch` has the operations by which a node changes its own namespace: put, delete, move, erase and restore.

One batch is one atomic change, which peers receive as a whole. `NamespaceStore` creates the batch and passes it to the
caller's function. Each operation asks `checks` whether a row may be written, ends the old rows through `endings`, takes
`settings` along, and writes the new rows through `rows`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from ralnode.api import NO_FACTS, Facts, NotFoundError, OccupiedError, RefusedError, Root
from ralnode.namespace.model import (
    amendments,
    encodings,
    folders,
)
from ralnode.namespace.model.attributes import Write, facts_after, with_folder_mode
from ralnode.namespace.model.conflicts import resolve_one
from ralnode.namespace.model.encodings import HIDDEN, until_offset_ms
from ralnode.namespace.model.name_sizes import name_bytes
from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.rows import (
    NEVER,
    Content,
    Dot,
    Kind,
    Row,
    Writer,
    decode_facts,
    folders_above,
    split,
)
from ralnode.namespace.model.table import LIVE_BESIDE, Table
from ralnode.namespace.model.trash import ENDED
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.renames.folder_move import FolderMove
from ralnode.namespace.renames.followed_rows import rows_to_erase
from ralnode.namespace.renames.rights import MoveEffect, effect_of, grantees_in, is_folder_at
from ralnode.namespace.retention import mount_versions
from ralnode.namespace.retention.holds import held_within
from ralnode.namespace.retention.thinning import Thinning, thin, thin_gateway_versions
from ralnode.namespace.write import bulk_move, lineage
from ralnode.namespace.write.checks import WriteChecks
from ralnode.namespace.write.endings import Endings
from ralnode.namespace.write.lineage import CHOSEN, twins_of
from ralnode.namespace.write.row_writer import RowWriter
from ralnode.namespace.write.settings import DEFAULT_RULES, SettingsWriter, WriteRules
from ralnode.util.filenames import is_equivalent
from ralnode.util.folders import is_within

_CHOSEN_TO_ERASE = f"{CHOSEN} AND (+r.root != x'' OR {encodings.HELD_UNINDEXED})"


def check_movable(table: Table, old: str, new: str) -> None:
    """Raise RefusedError for a move of a path into itself, and NotFoundError if the path is missing."""
    if is_within(new, old):
        raise RefusedError(f"{old} cannot be moved into itself. Nothing was changed")
    if not table.exists(old):
        raise NotFoundError(f"there is no file or folder {old!r}. Nothing was changed")


def _is_equal(row: Row, content: Content, facts: bytes) -> bool:
    return row.content == content and amendments.has_facts(row, facts)


class WriteBatch:
    """One change, within a transaction that the caller has begun. The caller ends it with `rows.finish`, which assigns
    its dot.
    """

    def __init__(self, table: Table, me: Writer, now_ms: int, rules: WriteRules = DEFAULT_RULES) -> None:
        self.table = table
        self.rows = RowWriter(table, me, now_ms)
        self.touched = self.rows.touched
        self.endings = Endings(self.rows)
        self.settings = SettingsWriter(self.rows, self.endings, rules)
        self.checks = WriteChecks(self.rows, self.endings, self.settings)
        self.sharing_files: Sequence[str] = ()
        """The present files for whose sake the latest erase has spared some versions."""

    @property
    def policies(self) -> Policies:
        return self.rows.policies

    @property
    def clock(self) -> int:
        """Return the time of this change, in milliseconds."""
        return self.rows.clock

    def put(
        self,
        path: str,
        content: Content,
        facts: bytes = b"",
        *,
        keeps: bool = False,
        is_separate: bool = False,
        may_thin: bool = True,
        may_amend: bool = False,
    ) -> Dot:
        """Write a new version at a path, replacing only what is shown there. Return the dot of the row that is now
        shown.

        A file or link gets a new row even if an equal one is there, because another machine may have removed that one.
        An equal row of the kind FOLDER stays instead. Most hidden rows are of that kind.

        - `keeps`: the replaced version gets its full time in the trash, however often the file is replaced today.
        - `is_separate`: the file is unrelated to the other files of this change, so it must not look like a move of one
          of them.
        - `may_thin`: today's earlier rewrites of the file become intermediate versions, unless `keeps` is set.
        - `may_amend`: the request has brought no content, and asks only for other attributes. If the content is there
          already, the row yields to a concurrent edit or removal.

        Raises BadNameError, QuotaError and OccupiedError before it changes anything. OccupiedError means that a folder
        is at the path, or a file is where a folder is needed.
        """
        if (written := self.put_if_unused(path, content, facts, is_separate=is_separate)) is not None:
            return written
        before, count = self.table.shown_at(path), self.table.live_count(path)
        takes_vacant = self.checks.check_free(path, content.kind, before)
        if content.kind is Kind.FOLDER and before is not None and _is_equal(before, content, facts):
            return before.id
        self.checks.admit(path, content, facts)
        if takes_vacant:
            self.unlink(path)
            before, count = None, self.table.live_count(path)
        replaces_new = before is not None and before.content.root in self.touched.roots
        if is_separate and (replaces_new or self.endings.has_ended(content.root)):
            # Content that ends under one name and begins under another at the same time counts as moved.
            self.rows.clock += 1
        is_plain = count == 0 if before is None else count == 1 and before.path == path
        replaced = [] if before is None else [before] if is_plain else twins_of(self.table, before)
        if replaced:
            self._replace(replaced, content, is_rewrite=not keeps, may_thin=may_thin)
        if may_amend and (origins := amendments.origins_for(self.table, path, content, facts, replaced)):
            facts = amendments.marked(facts, content.kind, self.rows.next_dot, origins)
        written = self.rows.insert_live(path, content, facts)
        if not is_plain and self.table.live_count(path) > 1:
            self.touched.add_roots(resolve_one(self.table, path))
        return written

    def put_unless_equal(self, path: str, content: Content, facts: bytes) -> Dot:
        """Write a new version as `put` does with `keeps`, unless the path has this content and these facts already.

        Another machine may have removed the existing row, and the file would then go when the machines meet. So do not
        use this for bytes that a user has written, unless the row is protected by a note (add_wins.py).
        """
        existing = self.table.shown_at(path)
        if existing is not None and _is_equal(existing, content, facts):
            return existing.id
        return self.put(path, content, facts, keeps=True)

    def put_if_unused(self, path: str, content: Content, facts: bytes, *, is_separate: bool = False) -> Dot | None:
        """Do what `put` does if nothing is at or below this path. Otherwise change nothing, and return None."""
        self.checks.check_name(path)
        if not self.table.is_unused(path):
            return None
        self.checks.check_folders_above(path)
        self.checks.admit(path, content, facts)
        if is_separate and self.endings.has_ended(content.root):
            self.rows.clock += 1
        return self.rows.insert_live(path, content, facts)

    def put_aside(self, path: str, content: Content, facts: bytes) -> Row:
        """Write a conflict copy of a path, which never takes the plain name. Raises what `put` raises."""
        self.checks.check_name(path)
        self.checks.check_folders_above(path)
        row = Row(self.put_new(path, content, facts), path, content, facts, self.clock)
        self.set_aside(row)
        return row

    def set_aside(self, row: Row) -> None:
        """Make a live row a conflict copy for good."""
        self.rows.update([row], encodings.FLAG_CONFLICT_COPY)
        self.touched.add_roots(resolve_one(self.table, row.path))

    def mark_folder(self, path: str, *, is_marked: bool, facts: Facts = NO_FACTS) -> None:
        """Set or clear the mark of a folder; see namespace/model/folders.py. Raises BadNameError, UsageError, and OccupiedError for a file."""
        self.checks.check_name(path)
        row = self.table.shown_at(path)
        had = folders.given_facts(decode_facts(row.facts)) if row else NO_FACTS
        is_same = had.meta == facts.meta and facts.mtime_ms in (0, had.mtime_ms)
        if folders.is_marked(row) == is_marked and (is_same or not is_marked):
            return
        if row is not None and row.content.kind is not Kind.FOLDER:
            raise OccupiedError(f"{path} is a file. Nothing was changed")
        had_added, dated = self.checks.has_added, replace(facts, mtime_ms=facts.mtime_ms or self.clock)
        stated = folders.folder_facts(dated, is_marked=True) if is_marked else folders.IMPLIED
        new_facts = facts_after(Write.AMEND, stated, Kind.FOLDER, row)
        with self.checks.without_name_charge(are_free=not is_marked):
            self.put(path, Content(Kind.FOLDER), new_facts, may_amend=folders.is_marked(row))
        self.checks.has_added = had_added or is_marked  # clearing the mark is how S3 removes a folder

    def set_folder_mode(self, path: str, mode: int | None) -> None:
        """Record the mode of a folder, without changing whether it is implied or marked. Raises what `put` raises."""
        row = self.table.shown_at(path)
        before = row.facts if row else folders.IMPLIED
        if (row is None or row.content.kind is Kind.FOLDER) and (facts := with_folder_mode(before, mode)) != before:
            self.put(path, Content(Kind.FOLDER), facts, keeps=True, may_amend=True)

    def put_new(self, path: str, content: Content, facts: bytes = b"") -> Dot:
        """Write a row without checking what is there. The caller must know that the path is unused and no ancestor is a
        file. Raises QuotaError.
        """
        self.checks.admit(path, content, facts)
        return self.rows.insert_live(path, content, facts)

    def put_all_new(self, rows: Sequence[tuple[str, Content, bytes]]) -> list[Dot]:
        """Do what `put_new` does for each path with its content and facts, and return the dots.

        Raises BadNameError, OccupiedError and QuotaError. Earlier rows may then be written, unless `can_admit_together`.
        """
        for path, _, _ in rows:
            self.checks.check_name(path)
        if not self.checks.can_admit_together(rows):
            return [self.put_new(*row) for row in rows]
        for row in rows:
            self.checks.admit(*row)
        return self.rows.insert_all_live(rows)

    def delete(self, path: str) -> None:
        """Move a file, or a folder with everything in it, to the trash, and release its holds. Raises NotFoundError."""
        held = held_within(self.table, path)
        self._unlink(path, {row.path for row in held})
        if held:  # look again, because `_unlink` has added held rows
            self.endings.release(held_within(self.table, path))

    def unlink(self, path: str) -> None:
        """End the rows at and below a path but keep their holds, as for files that live on elsewhere. Raises
        NotFoundError.
        """
        self._unlink(path, {row.path for row in held_within(self.table, path)})

    def _unlink(self, path: str, held: set[str]) -> None:
        """Do what `unlink` does, given the paths at and below `path` that have held rows."""
        found = self.table.shown_at(path)
        if found is None and not self.table.has_below(path):
            raise NotFoundError(f"there is no file or folder {path!r}. Nothing was changed")
        twins = twins_of(self.table, found) if found else []
        below = (row for each in sorted(held - {path}) for row in self.table.live_at(each))
        # These rows stay held; see `Hold.was_moved`.
        self.endings.end([*(row for row in twins if row.path in held), *below], until_offset_ms(is_held=True))
        self.endings.end([row for row in twins if row.path not in held])
        self.endings.end_below(path)
        self.endings.emptied.update((path, *folders_above(path), *self.policies.within(path)))
        self._flag_conflict_copies([path, *folders_above(path)])
        self.checks.known_folders.clear()
        self._keep_folder(split(path)[0])

    def _keep_folder(self, path: str) -> None:
        """Give an implied row to a folder that something has left. A nonempty folder gets one too, since another node
        may be removing the rest.
        """
        if path and not path.startswith(HIDDEN) and self.table.kind_at(path) is None:
            self.rows.insert_live(path, Content(Kind.FOLDER), folders.IMPLIED)

    def _flag_conflict_copies(self, paths: Iterable[str]) -> None:
        """Flag the conflict copies of these paths, so that they do not take a name that has become free."""
        for path in paths:
            parent, name = split(path)
            found = self.table.db.execute(
                f"SELECT writer, number FROM {self.table.rows_by_state} WHERE {LIVE_BESIDE} "
                f"AND NOT {encodings.CONFLICT_COPY} AND kind != {Kind.FOLDER}",  # several rows of a folder are one folder
                {"parent": parent, "name": name},
            ).fetchall()
            self.table.execute_for_each(
                f"UPDATE rows SET {encodings.FLAG_CONFLICT_COPY} WHERE writer = ? AND number = ?", found
            )
            self.rows.changed.update(found)

    def move(
        self,
        old: str,
        new: str,
        *,
        may_shorten: bool = True,
        is_rewrite: bool = False,
        is_save: bool = False,
        effect: MoveEffect | None = None,
    ) -> None:
        """Move a file or folder with its settings, by ending the old rows and writing new ones in one change.

        `effect` says what follows a folder; see the package `renames`. By default that is its history and the users'
        rights, as far as nobody gains access. For `may_shorten`, see `carry_settings`. With `is_rewrite`, a file at the
        new path ends as if it were overwritten there. With `is_save`, that file passes on its attributes. Raises
        NotFoundError, RefusedError and UsageError.
        """
        check_movable(self.table, old, new)
        folder_move = None
        if is_folder_at(self.table, old) and not (old.startswith(HIDDEN) or new.startswith(HIDDEN)):
            folder_move = FolderMove(self, effect or effect_of(self.table, grantees_in(self.table), old, new))
        self.checks.is_keeping_depth = new.count("/") <= old.count("/")
        try:
            with self.checks.without_name_charge():  # they are charged together, before anything changes
                self._move(old, new, may_shorten=may_shorten, is_rewrite=is_rewrite, is_save=is_save)
        finally:
            self.checks.is_keeping_depth = False
        if folder_move is not None:
            folder_move.finish()

    def _move(self, old: str, new: str, *, may_shorten: bool, is_rewrite: bool, is_save: bool) -> None:
        top = self.table.shown_at(old)
        has_below = bulk_move.list_below(self.table, old)
        if is_save and top is not None and (replaced := self.table.shown_at(new)):
            top = replace(top, facts=facts_after(Write.SAVE, top.facts, top.content.kind, replaced))
        if self.policies.along(new):
            top_bytes = name_bytes(new, top.facts) if top else 0
            self.checks.charge(new, Content(Kind.FOLDER), top_bytes + bulk_move.listed_name_bytes(self.table, old, new))
        self.settings.carry_options(old, new, may_shorten=may_shorten)
        self.unlink(old)  # holds stay, since the file is not deleted
        is_bulk = has_below and bulk_move.can_move_in_bulk(self.table, self.policies, old, new)
        if top is not None and not self._has_just_put(new, top):
            self.put(new, top.content, top.facts, keeps=not is_rewrite, may_thin=False)
        if is_bulk:
            path, row = next(bulk_move.rows_to_move(self.table, old, new))
            self.checks.check_folders_above(path)
            self.checks.admit(path, row.content, row.facts)  # what this does for one row holds for all
            self.rows.insert_moved(old, new)
        elif has_below:
            for path, row in bulk_move.rows_to_move(self.table, old, new):
                self.put(path, row.content, row.facts, keeps=True)
        is_folder = top is None or top.content.kind in (Kind.FOLDER, Kind.DAG)
        # At the old path, `keep` still guards the versions, and the quota limits the devices that go on writing there.
        # A second spelling of one name must not get a quota of its own, which would double the room.
        staying = {"keep_seconds"} if is_equivalent(old, new) else {"keep_seconds", "quota_bytes"}
        for path, settings in self.policies.within(old).items():
            if self.table.exists(target := new + path[len(old) :]):
                self.settings.carry_settings(target, settings, may_shorten=may_shorten)
            if is_folder:  # editors move a file away and write it anew
                self.settings.write(path, dict.fromkeys(sorted(settings.keys() - staying)))

    def _has_just_put(self, path: str, row: Row) -> bool:
        """Tell whether this change has already written a copy of a row at a path.

        A watched folder does that before a move, so that a refusal comes before the old name has ended.
        """
        existing = self.table.shown_at(path)
        return existing is not None and existing.born == self.clock and _is_equal(existing, row.content, row.facts)

    def move_without_history(self, old: str, new: str, effect: MoveEffect | None = None) -> None:
        """Move a path, and erase its earlier versions and trash, also under former names. The moved files stay."""
        check_movable(self.table, old, new)
        self.endings.erase_folders(old)
        self._choose_versions(old, self._shown_twins(old))
        self.move(old, new, effect=replace(effect or MoveEffect(old, new), takes_history=False))
        self.endings.blank(f"{_CHOSEN_TO_ERASE} AND +r.ended < {NEVER}", {})

    def shown_below(self, folder: str) -> list[tuple[str, Row]]:
        """List the rows below a folder, at any depth, with their shown paths."""
        return list(ReadTransaction(self.table).everything(folder))

    def erase(self, path: str) -> list[Root]:
        """Delete a path for good, with all its versions and its trash, and return the affected roots. Raises
        NotFoundError.

        The blocks can be freed at once. The blank rows stay as long as other ended rows, so that every node hears of
        the erase. Conflict copies of the path stay, and so do the versions of the files in `sharing_files`.
        """
        twins = self._shown_twins(path)
        self._choose_versions(path, twins)
        self.endings.end(twins)
        live_count = len(twins) + self.endings.end_below(path, erases=True) + self.endings.end_below(path)
        self.endings.erase_folders(path)
        self.endings.blank(_CHOSEN_TO_ERASE, {})
        self._flag_conflict_copies([path, *folders_above(path)])
        if live_count:
            self._keep_folder(split(path)[0])
        return [root for (root,) in self.table.db.execute("SELECT root FROM chosen WHERE root != x''")]

    def choose_to_erase(self, path: str) -> None:
        """Fill `chosen` as `erase` does, but change no row. Raises NotFoundError."""
        self._choose_versions(path, self._shown_twins(path))

    def _shown_twins(self, path: str) -> list[Row]:
        found = self.table.shown_at(path)
        return twins_of(self.table, found) if found else []

    def _choose_versions(self, path: str, twins: Sequence[Row]) -> None:
        """Fill `chosen` with a path's present and former rows and their earlier versions, except those that also belong
        to another present file. Raises NotFoundError.
        """
        where, values = rows_to_erase(self.table, path)
        is_other_file = f"r.parent = :parent AND r.name = :name AND r.ended = {NEVER}"
        if not lineage.choose(self.table, twins, f"{where} AND NOT ({is_other_file})", values):
            raise NotFoundError(f"there is no file or folder {path!r}, and none was deleted. Nothing was changed")
        lineage.choose_expanded_folders(self.table, path)
        if not path.startswith(HIDDEN):  # a part is never a moved file, whenever it was written
            lineage.choose_earlier_versions(self.table)
            self.sharing_files = lineage.spare_shared_versions(self.table, with_trash=False)

    def empty_trash(self, folder: str = "") -> int:
        """Erase all ended rows at and below a path, held or not. Return the number of versions erased."""
        where, values = rows_to_erase(self.table, folder, frees_quota=True)
        self.endings.erase_folders(folder)
        return self.endings.blank(f"{ENDED} AND {where}", values)

    def thin_mount_versions(self, path: str) -> None:
        """Blank the versions of a path that retention/mount_versions.py finds superfluous."""
        thin(
            self, mount_versions.find_superfluous(self.table, self.policies, path, self.clock), Thinning.BLANK_FOR_A_DAY
        )

    def bring_back(self, rows: Sequence[tuple[str, Row]]) -> None:
        """Write old versions again as the current ones, each at the path given with it."""
        for path, row in rows:
            if row.content.kind is Kind.DAG and self.table.has_below(path):
                self.delete(path)  # the imported folder has been expanded into rows since
            facts = facts_after(Write.RESTORE, row.facts, row.content.kind, self.table.shown_at(path))
            with self.checks.restoring():
                self.put_unless_equal(path, row.content, facts)

    def _replace(self, rows: Sequence[Row], content: Content, *, is_rewrite: bool, may_thin: bool) -> None:
        """End the rows of a file that gets a new version, by rules 3 and 8 of the package `retention`."""
        old, path = rows[0].content.root, rows[0].path
        is_other = bool(old and content.root) and old != content.root and not path.startswith(HIDDEN)
        if may_thin and is_rewrite and is_other:
            thin_gateway_versions(self, path)
        self.endings.end(rows, until_offset_ms(is_held=is_other, is_rewritten=is_rewrite))

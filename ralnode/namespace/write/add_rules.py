"""Writes the rows for an add whose content is already stored, and decides what the add may replace.

Unless the `AddTarget` allows more, an add may only update files that came from the same place on the same machine.
`add` does all of this in one change; large_add.py splits the work for very large folders.
"""

from __future__ import annotations

import re
import stat
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import takewhile
from typing import Final

from ralnode.api import BadNameError, ChangedError, NodeInfo, OccupiedError, RefusedError, numbered_paths
from ralnode.api.access import Grant
from ralnode.namespace.model import folders
from ralnode.namespace.model.add_target import AddOutcome as AddOutcome
from ralnode.namespace.model.add_target import AddTarget as AddTarget
from ralnode.namespace.model.amendments import has_facts
from ralnode.namespace.model.attributes import Write, facts_after
from ralnode.namespace.model.encodings import HIDDEN
from ralnode.namespace.model.rows import NEVER, Content, Dot, Kind, Row, decode_facts, entry_of, folders_above, split
from ralnode.namespace.model.table import Table
from ralnode.namespace.model.users import owner_allows, users_in
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.query.timeline import newest_steps, steps_after
from ralnode.namespace.renames.running_adds import follow_folder, follow_target, has_gone
from ralnode.namespace.write.add_wins import note_added
from ralnode.namespace.write.batch import WriteBatch
from ralnode.namespace.write.keep_both import free_path, has_content, move_aside
from ralnode.util.folders import is_below, is_within

_NODE_ID_END: Final = " "


def origin_prefix(node: NodeInfo) -> str:
    """Return the prefix of an origin, such as `0123456789ab attic:`. It includes the node's id, since two machines may
    have one name.
    """
    return f"{node.id.hex()[:12]}{_NODE_ID_END}{node.name}:"


def is_same_origin(one: str, other: str) -> bool:
    """Tell whether two origins are one path on one machine."""
    return bool(one) and _without_machine_name(one) == _without_machine_name(other)


def is_added_again(names: ReadTransaction, target: AddTarget) -> bool:
    """Tell whether an add goes to a top-level name that came from the same source."""
    path = target.former_path or target.path
    return "/" not in path and is_same_origin(names.origin(path), target.origin)


def is_other_machine(origin: str, node: NodeInfo) -> bool:
    """Tell whether an origin names a machine other than this node."""
    return bool(re.match(r"[0-9a-f]{12} ", origin)) and not origin.startswith(node.id.hex()[:12])


def _without_machine_name(origin: str) -> str:
    """Return an origin without the machine's name, which may change."""
    return re.sub(r"^([0-9a-f]{12}) .*?:/", r"\1:/", origin)


@dataclass(slots=True)
class NewFile:
    """One file or folder to add. `path` is relative to the add's target, and is empty for a single file."""

    path: str
    content: Content
    facts: bytes = b""
    is_known: bool = False
    """Whether the content was taken from an existing version, without reading the file."""


_Named = Sequence[tuple[str, NewFile]]
"""The files of an add, each with its full path."""


def add(batch: WriteBatch, files: Sequence[NewFile], target: AddTarget) -> AddOutcome:
    """Write the rows for these files at a target. Raises RefusedError if other files are in the way, and UsageError for
    invalid names.
    """
    asked = target
    target = follow_target(batch.table, asked, is_folder=not is_single_file(files))
    if target.is_upload:
        _check_upload(batch.table, target, asked.mark)
    batch.checks.check_name(target.path)
    if target.since_ms is not None:
        (file,) = files
        path = _path_of_earlier_attempt(batch.table, target.path, file.content, target.since_ms)
        if path and target.may_be_repeat:
            return AddOutcome(path, same_count=1)
        if any(steps_after(batch.table, target.path, target.since_ms)):
            target = replace(target, keeps_both=True)
    return _Add(batch, files, target).run()


def is_single_file(files: Sequence[NewFile]) -> bool:
    """Tell whether an add puts one file at the target itself, instead of a folder."""
    return len(files) == 1 and not files[0].path and files[0].content.kind is not Kind.FOLDER


def _check_upload(table: Table, target: AddTarget, mark: int | None) -> None:
    """Raise RefusedError if the uploader may not write at the present path, and ChangedError if its folder has gone."""
    folder, needed = split(target.path)[0], target.needed_folder
    if target.user_id and not owner_allows(users_in(table), target.user_id, Grant(write=(folder,))):
        raise RefusedError("you may no longer write in this folder. Nothing was stored")
    if mark is not None:
        needed = folder if has_gone(table, folder, mark) else follow_folder(table, needed, mark)
    if needed and not table.exists(needed):
        raise ChangedError(f"the folder {needed} was moved, renamed or deleted during the upload. Nothing was stored")


def _path_of_earlier_attempt(table: Table, path: str, content: Content, since_ms: int) -> str:
    """Return the numbered path that got this content after `since_ms`, or "". That version may have been replaced,
    moved or deleted by now.
    """
    for numbered in takewhile(lambda each: any(newest_steps(table, each)), numbered_paths(path)):
        later = (step for step in steps_after(table, numbered, since_ms) if not step.is_deletion)
        if any(step.row.content.root == content.root for step in later):
            return numbered
    return ""


class _Add:
    """The state of one add while it is matched against the existing rows."""

    _UNRELATED_FILES_MIN = 2
    """If at least this many added files meet an existing file and none is equal, they count as other files and not as
    new versions.
    """

    def __init__(self, batch: WriteBatch, files: Sequence[NewFile], target: AddTarget) -> None:
        self._batch = batch
        self._table = batch.table
        self._files = files
        self._target = target
        self._is_single = self._is_single_file()
        self._path = self._choose_path()
        self._named = self._name_files()
        self._rows = self._read_existing_rows()
        self._before = {name: row for name, row in self._rows.items() if not folders.is_implied(row)}
        """The existing rows by shown path, minus those that an added file has been matched with."""
        self._newcomers = {} if target.replaces or target.mirrors else target.newcomers
        self._counts = Counter[str]()
        self._unchanged: set[Dot] = set()
        self._moved_aside: dict[str, str] = {}
        self._stored_as: dict[str, str] = {}
        if self._path != target.path:
            self._stored_as[target.path] = self._path

    def _is_single_file(self) -> bool:
        return is_single_file(self._files)

    def _choose_path(self) -> str:
        """Return the path at which the add is stored."""
        return self._free_path() if self._target.keeps_both else self._target.path

    def _name_files(self) -> _Named:
        """Give each file its full path. Raise ChangedError if a moved folder has led two files to one path."""
        target = replace(self._target, path=self._path)
        named = [(target.path_of(file.path), file) for file in self._files]
        if target.moved_folders and len(dict(named)) < len(named):
            raise ChangedError(
                f"a folder in {self._path} was given the name of another that you add. Nothing was changed. Add it again"
            )
        return named

    def _read_existing_rows(self) -> dict[str, Row]:
        """Return the rows at and below the add's path and its moved folders, by shown path."""
        rows: dict[str, Row] = {}
        for path in (self._path, *self._target.moved_folders.values()):
            rows.update(self._batch.shown_below(path))
            top = self._table.shown_at(path)
            if top is not None:
                rows[path] = top
        return rows

    def run(self) -> AddOutcome:
        batch, target, path, counts = self._batch, self._target, self._path, self._counts
        if path.startswith(HIDDEN) or not ("/" in path or target.requested_policy or batch.policies.along(path)):
            batch.checks.claim(entry_of(path), target.copies, target.priority)
        self._check()
        self._clear_other_kind()
        old_origin = ReadTransaction(self._table).origin(path)
        keeps_origin = bool(self._before and old_origin) and not target.replaces
        if self._table.exists(path) or target.moved_folders:
            self._update()
        elif self._files:
            self._create()
        self._settle_rest()
        if "/" not in path:
            batch.settings.set_origin(path, old_origin if keeps_origin else target.origin)
        self._apply_settings()
        if target.is_explicit and self._unchanged:
            # The rows of folders are listed too, so that their modes survive.
            folder_rows = {self._rows[name].id for name in self._wanted_folders() & self._rows.keys()}
            note_added(batch, path, self._unchanged | folder_rows)
        numbers = counts["new"], counts["changed"], counts["same"], counts["missing"], counts["removed"]
        return AddOutcome(path, *numbers, self._moved_aside, self._stored_as, target.moved_folders)

    def _free_path(self) -> str:
        """Return the first numbered path that can take the add.

        If the name of a single file is taken, and a numbered path has that file's content already, that path is returned
        even if a lower number has become free again. The same content then makes no second numbered file.
        """
        path = self._target.path
        if self._is_single and not self._is_free(path):
            for numbered in takewhile(self._table.has_rows_at, numbered_paths(path)):
                if has_content(self._table.shown_at(numbered), self._files[0].content, self._files[0].facts):
                    return numbered
        return next(filter(self._is_free, numbered_paths(path)))

    def _is_free(self, path: str) -> bool:
        """Tell whether a path can take a folder or, for a single file, is unused or already has that content."""
        if not self._is_single:
            return self._table.kind_at(path) in (None, Kind.FOLDER)
        row = self._table.shown_at(path)
        return not self._table.has_below(path) if row is None else row.content.root == self._files[0].content.root

    def _check(self) -> None:
        target, before = self._target, self._before
        _check_known(self._batch, self._named)
        if target.mirrors and before and self._looks_unmounted():
            raise _empty_mirror_error(target)
        if before and not (target.replaces or target.keeps_both or self._fills_new_folder()):
            _check(self._batch, target, {name: row.content.root for name, row in before.items()}, self._named)

    def _looks_unmounted(self) -> bool:
        """Tell whether the source has no files, or only hidden ones where the pool has others. An empty mount point may
        have a marker such as `.keep`.
        """
        added = [file.path for file in self._files if file.content.kind is not Kind.FOLDER]
        if not all(map(_is_hidden, added)):
            return False
        start = len(self._path) + 1
        stored = (name[start:] for name, row in self._before.items() if row.content.kind is not Kind.FOLDER)
        return not added or any(not _is_hidden(path) and not self._target.leaves_out(path) for path in stored)

    def _fills_new_folder(self) -> bool:
        """Tell whether a folder is added onto an empty one that no add has made, such as that of `set --create`."""
        is_empty = self._before.keys() == {self._path} and self._before[self._path].content.kind is Kind.FOLDER
        return is_empty and not self._is_single and not ReadTransaction(self._table).origin(self._path)

    def _clear_other_kind(self) -> None:
        """Remove or move aside a file where a folder is added, or a folder where a file is added. A user's add removes
        a folder only if it mirrors.
        """
        old_kind = self._table.kind_at(self._path)
        was_single = old_kind not in (None, Kind.FOLDER)
        if not self._before or was_single == self._is_single:
            return
        was_file = old_kind in (Kind.FILE, Kind.LINK)
        has_files = not was_file and any(row.content.kind is not Kind.FOLDER for row in self._before.values())
        if self._newcomers or (has_files and self._target.is_explicit and not self._target.mirrors):
            self._move_aside(self._path)
        else:
            self._batch.delete(self._path)
            self._counts["removed"] += sum(row.content.kind is not Kind.FOLDER for row in self._before.values())
        self._before.clear()

    def _create(self) -> None:
        self._batch.checks.check_free(self._path, self._files[0].content.kind if self._is_single else Kind.FOLDER, None)
        self._put_new(self._named)

    def _put_new(self, named: _Named) -> None:
        self._batch.put_all_new([(name, file.content, file.facts) for name, file in named])
        self._counts["new"] += sum(file.content.kind is not Kind.FOLDER for _, file in named)

    def _update(self) -> None:
        if self._newcomers or self._target.keeps_both:
            self._clear_files_for_folders()
        matched = [(name, file, self._before.pop(name, None)) for name, file in self._named]
        alike = [has_content(row, file.content, file.facts) for _, file, row in matched if row and row.content.root]
        is_unrelated = len(alike) >= self._UNRELATED_FILES_MIN and not any(alike)
        conflicting = []
        for name, file, row in matched:
            if self._conflicts(name, file, row, is_unrelated=is_unrelated):
                conflicting.append((name, file))
            else:
                self._put(name, file, row)
        for name, file in conflicting:  # last, so that the names they make up are not those of other added files
            if self._target.keeps_both:
                free = self._stored_as[name] = free_path(self._table, name, file.content, file.facts)
                self._put(free, file, self._before.pop(free, None))
            else:
                self._move_aside(name)
                self._put(name, file, None)

    def _clear_files_for_folders(self) -> None:
        for name in sorted(self._wanted_folders() & self._before.keys()):
            if self._before[name].content.kind in (Kind.FILE, Kind.LINK):
                self._move_aside(name)

    def _conflicts(self, name: str, file: NewFile, row: Row | None, *, is_unrelated: bool) -> bool:
        """Tell whether a name is taken by something that must not become an old version of this file."""
        since_ms = NEVER if self._target.keeps_both else self._newcomers.get(file.path)
        if since_ms is None or file.content.kind is Kind.FOLDER or has_content(row, file.content, file.facts):
            return False
        if row is None:
            return folders.has_content(self._table, name)
        return is_unrelated or row.born < since_ms or row.content.kind is Kind.FOLDER

    def _move_aside(self, name: str) -> None:
        self._before.pop(name, None)
        if self._table.kind_at(name) in (None, Kind.FOLDER):
            self._before = {path: row for path, row in self._before.items() if not is_within(path, name)}
        self._moved_aside[name] = move_aside(self._batch, name)

    def _put(self, name: str, file: NewFile, row: Row | None) -> None:
        if row is None and file.content.kind is Kind.FOLDER and self._table.has_below(name):
            return
        self._count("new" if row is None else "same" if has_content(row, file.content, file.facts) else "changed", file)
        if row is not None and row.facts != file.facts:
            kind = file.content.kind
            has_mode = bool(file.facts) or kind is Kind.FOLDER  # a file that is named by its CID has no facts
            file = replace(file, facts=facts_after(Write.OVERWRITE, file.facts, kind, row, has_mode=has_mode))
        is_equal = row is not None and row.content == file.content and self._has_facts(row, file)
        if row is not None and is_equal and not self._target.is_upload:
            self._unchanged.add(row.id)
        else:
            self._batch.put(name, file.content, file.facts, keeps=True)

    def _has_facts(self, row: Row, file: NewFile) -> bool:
        """Tell whether a row needs no update. If the row has no mode, only a private one is worth a new row."""
        # a marked folder holds tags and CORS rules, and its mode is set separately
        if has_facts(row, file.facts) or folders.is_marked(row):
            return True
        facts = decode_facts(file.facts)
        is_untouched = file.is_known or self._target.newcomers.get(file.path, NEVER) <= row.born
        is_public = bool((facts.mode or 0) & stat.S_IROTH)
        return is_untouched and is_public and replace(facts, mode=None) == decode_facts(row.facts)

    def _count(self, what: str, file: NewFile) -> None:
        self._counts[what] += file.content.kind is not Kind.FOLDER

    def _settle_rest(self) -> None:
        """Count the files that the source does not have. Delete them if it is mirrored."""
        start = len(self._path) + 1
        spared = {name for name in self._rows if self._target.leaves_out(name[start:])}
        if self._target.moved_folders:
            spared.update(name for name in self._rows if not is_within(name, self._path))
        left = [
            name for name, row in self._before.items() if row.content.kind is not Kind.FOLDER and name not in spared
        ]
        self._counts["missing"] = len(left)
        if not self._target.mirrors:
            return
        for name in left:
            self._batch.delete(name)
        self._counts["removed"] += len(left)
        old = {folder for name in self._rows for folder in folders_above(name)}
        old |= {name for name, row in self._rows.items() if row.content.kind is Kind.FOLDER}
        wanted = {each for name in (*spared, *dict(self._named)) for each in (*folders_above(name), name)}
        for folder in sorted(old - wanted):
            if is_below(folder, self._path) and self._table.exists(folder):
                self._batch.delete(folder)

    def _wanted_folders(self) -> set[str]:
        parents = {name if file.content.kind is Kind.FOLDER else split(name)[0] for name, file in self._named}
        return parents.union(*map(folders_above, parents))

    def _apply_settings(self) -> None:
        if copies := self._target.requested_policy.get(
            "copies"
        ):  # for every file of this write, whatever its folders had
            for below, settings in self._batch.policies.within(self._path).items():
                if below != self._path and settings.get("copies", copies) < copies:
                    self._batch.settings.set_policy(below, {"copies": None})
        self._batch.settings.set_policy(self._path, self._target.requested_policy)


def _is_hidden(path: str) -> bool:
    return "/." in f"/{path}"


def _empty_mirror_error(target: AddTarget) -> RefusedError:
    return RefusedError(
        "the folder that you add is empty, or has only hidden files. Nothing was removed: is its disk mounted? "
        f"To remove all of {target.path}: ralnode rm {target.path}"
    )


def _check_known(batch: WriteBatch, named: _Named) -> None:
    """Raise RefusedError if content that was not read again has been erased meanwhile, since its blocks are being
    deleted.
    """
    query = "SELECT 1 FROM rows WHERE root = ? AND root != x'' LIMIT 1"
    for name, file in named:
        if file.is_known and batch.table.db.execute(query, (file.content.root,)).fetchone() is None:
            raise RefusedError(f"{name} was deleted for good while it was added. Nothing was changed. Add it again")


def _check(batch: WriteBatch, target: AddTarget, before: dict[str, bytes], named: _Named) -> None:
    """Raise RefusedError if the add would replace other files. `before` has the existing roots by path."""
    if is_added_again(ReadTransaction(batch.table), target):
        return
    if "/" in target.path:  # within a folder, each file must be new or unchanged
        other = next((name for name, file in named if before.get(name, file.content.root) != file.content.root), "")
        if other:
            raise RefusedError(
                f"{other} is there already, with other content. Nothing was changed. To replace it: --replace; to keep both: --keep-both"
            )
        return
    origin = ReadTransaction(batch.table).origin(target.path)
    is_same = len(named) == len(before) and all(before.get(name) == file.content.root for name, file in named)
    if is_same:
        return
    whence = f"was added from {origin.partition(_NODE_ID_END)[2]}" if origin else "is there already"
    raise OccupiedError(
        f"{target.path} {whence}. Nothing was changed. To keep both: --name {target.path}-2; to replace it: --replace (files of the same "
        "names get new versions, and the others stay unless you also give --mirror)"
    )


def put_all_if_unused(batch: WriteBatch, files: Sequence[NewFile]) -> list[Dot] | None:
    """Write files to unused paths together, which is faster than one by one, and return their dots.

    Return None and write no file if any path is taken, or if any file might be refused.
    """
    table = batch.table
    rows = [(file.path, file.content, file.facts) for file in files]
    paths = {file.path for file in files}
    sample_by_parent = {split(path)[0]: path for path in paths}
    ancestors = {folder for path in sample_by_parent.values() for folder in folders_above(path)}
    is_file_also_folder = not paths.isdisjoint(ancestors)
    if len(paths) < len(files) or is_file_also_folder:
        return None
    if any(table.kind_at(folder) not in (None, Kind.FOLDER) for folder in ancestors):
        return None
    if not all(map(table.is_unused, paths)) or not batch.checks.can_admit_together(rows):
        return None
    try:
        return batch.put_all_new(rows)
    except BadNameError, OccupiedError:  # No file is written yet, because the rows are admitted together.
        return None

"""What `ralnode add` may replace: the same files again from the same place, and nothing else without being asked."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from ralnode.api import NodeInfo, OccupiedError, RefusedError, numbered_paths
from ralnode.api.policy import PolicyChange
from ralnode.core.files import HIDDEN
from ralnode.names import folders
from ralnode.names.looking import ReadTransaction
from ralnode.names.rows import Content, Kind, entry_of, folders_above, joined
from ralnode.names.writing import WriteBatch

MARK_END: Final = " "


def machine_mark(node: NodeInfo) -> str:
    """Two machines may have one name: `0123456789ab attic:`."""
    return f"{node.id.hex()[:12]}{MARK_END}{node.name}:"


def is_same_origin(one: str, other: str) -> bool:
    """Tell whether two origins are one path on one machine."""
    return bool(one) and _nameless(one) == _nameless(other)


def is_other_machine(origin: str, node: NodeInfo) -> bool:
    """Tell whether an origin names a machine, and not this one."""
    return bool(re.match(r"[0-9a-f]{12} ", origin)) and not origin.startswith(node.id.hex()[:12])


def _nameless(origin: str) -> str:
    """Without the name in its `machine_mark`: a machine may get another one."""
    return re.sub(r"^([0-9a-f]{12}) .*?:/", r"\1:/", origin)


@dataclass(frozen=True, slots=True)
class NewFile:
    """`path` below what is added; empty for a single file."""

    path: str
    content: Content
    facts: bytes = b""
    is_known: bool = False
    """It was not read: its content is that of a version which is there."""


@dataclass(frozen=True, slots=True)
class Place:
    """Where files go, and what may happen there."""

    path: str
    origin: str = ""
    """From where they are, as `machine_mark` and `/home/ann/photos`."""
    copies: int = 0
    priority: int = 0
    """Defaults for a new top-level name; 0 copies are the node's. They change no setting."""
    replaces: bool = False
    """Whatever is there; of what came from elsewhere nothing stays."""
    mirrors: bool = False
    """What is there and not among the new files goes into the trash."""
    keeps_both: bool = False
    """Of a single file: it gets a number in its name rather than replace other content."""
    asked: PolicyChange = field(default_factory=dict)
    """Settings that the user has given with this write."""


@dataclass(frozen=True, slots=True)
class Outcome:
    path: str
    new_count: int = 0
    changed_count: int = 0
    same_count: int = 0
    missing_count: int = 0
    """Files that are there and were not added: they stay, unless they were to be removed."""
    removed_count: int = 0


def add(writing: WriteBatch, files: Sequence[NewFile], place: Place) -> Outcome:
    """Raises RefusedError when something else is there, UsageError for names that cannot be."""
    table, path = writing.table, place.path
    writing.check_name(path)
    if place.keeps_both:
        path = next(each for each in numbered_paths(path) if _is_free_for(writing, each, files[0]))
    if path.startswith(HIDDEN) or not ("/" in path or place.asked or writing.policies.along(path)):
        writing.claim(entry_of(path), place.copies, place.priority)
    before = dict(writing.seen_below(path))
    top = table.shown_at(path)
    if top is not None:
        before[path] = top
    old_folders = (
        {folder for name in before for folder in folders_above(name)} if place.mirrors or place.replaces else set()
    )
    old_folders |= {name for name, row in before.items() if row.content.kind is Kind.FOLDER}
    before = {name: row for name, row in before.items() if not folders.is_implied(row)}
    was_vacant, replaced = not before, 0
    is_single = len(files) == 1 and not files[0].path and files[0].content.kind is not Kind.FOLDER
    named = [(joined(path, file.path) if file.path else path, file) for file in files]
    _check_known(writing, named)
    if place.mirrors and before and not any(file.content.kind is not Kind.FOLDER for file in files):
        raise RefusedError(
            f"the folder that you add is empty. Nothing was removed: is its disk mounted? To remove all of {path}: ralnode rm {path}"
        )
    if before and not place.replaces:
        _check(writing, place, {name: row.content.root for name, row in before.items()}, named)
    if (is_single and path not in before and before) or (
        not is_single and top is not None and top.content.kind is not Kind.FOLDER
    ):
        writing.delete(path)  # a folder in the place of a file, or the reverse
        replaced = sum(row.content.kind is not Kind.FOLDER for row in before.values())
        before.clear()
    new = changed = same = 0
    if named and not table.exists(path):
        writing.check_free(path, files[0].content.kind if is_single else Kind.FOLDER, None)
        for name, file in named:
            writing.check_name(name)
            writing.put_new(name, file.content, file.facts)
        new = sum(file.content.kind is not Kind.FOLDER for file in files)
        named = []
    for name, file in named:
        row = before.pop(name, None)
        if row is None and file.content.kind is Kind.FOLDER and writing.table.has_below(name):
            continue
        if row is None:
            new += file.content.kind is not Kind.FOLDER
        elif (row.content, row.facts) == (file.content, file.facts):
            same += file.content.kind is not Kind.FOLDER
            continue
        else:
            changed += row.content != file.content
            same += row.content == file.content
        writing.put(name, file.content, file.facts, keeps=True)
    left = [name for name, row in before.items() if row.content.kind is not Kind.FOLDER]
    is_other = (
        place.replaces
        and "/" not in path
        and bool(place.origin)
        and ReadTransaction(writing.table).origin(path) != place.origin
    )
    origin = place.origin
    if (named or left) and not (place.replaces or was_vacant):  # the same from elsewhere
        origin = ReadTransaction(writing.table).origin(path) or origin
    if place.mirrors or is_other:
        for name in left:
            writing.delete(name)
        _delete_other_folders(writing, path, old_folders, files)
    if "/" not in path:
        writing.set_origin(path, origin)
    if copies := place.asked.get("copies"):  # for every file of this write, whatever its folders had
        for below, settings in writing.policies.within(path).items():
            if below != path and settings.get("copies", copies) < copies:
                writing.set_policy(below, {"copies": None})
    writing.set_policy(path, place.asked)
    return Outcome(path, new, changed, same, len(left), replaced + (len(left) if place.mirrors or is_other else 0))


def _delete_other_folders(writing: WriteBatch, top: str, old_folders: set[str], files: Sequence[NewFile]) -> None:
    """Delete the folders below `top` that the new files do not have."""
    wanted = {joined(top, each) for file in files for each in (*folders_above(file.path), file.path)}
    for folder in sorted(old_folders - wanted):
        if folder.startswith(f"{top}/") and writing.table.exists(folder):
            writing.delete(folder)


def _is_free_for(writing: WriteBatch, path: str, file: NewFile) -> bool:
    """Nothing is there, or the same content."""
    row = writing.table.shown_at(path)
    return not writing.table.has_below(path) if row is None else row.content.root == file.content.root


def _check_known(writing: WriteBatch, named: Sequence[tuple[str, NewFile]]) -> None:
    """Raises RefusedError: somebody has deleted one for good meanwhile, and its blocks are going."""
    query = "SELECT 1 FROM rows WHERE root = ? AND root != x'' LIMIT 1"
    for name, file in named:
        if file.is_known and writing.table.db.execute(query, (file.content.root,)).fetchone() is None:
            raise RefusedError(f"{name} was deleted for good while it was added. Nothing was changed. Add it again")


def _check(writing: WriteBatch, place: Place, before: dict[str, bytes], named: Sequence[tuple[str, NewFile]]) -> None:
    if "/" in place.path:  # into a folder: only what is there already as it is, or what is new
        other = next((name for name, file in named if before.get(name, file.content.root) != file.content.root), "")
        if other:
            raise RefusedError(
                f"{other} is there already, with other content. Nothing was changed. To replace it: --replace"
            )
        return
    origin = ReadTransaction(writing.table).origin(place.path)
    is_same = len(named) == len(before) and all(before.get(name) == file.content.root for name, file in named)
    if is_same or is_same_origin(origin, place.origin):
        return
    whence = f"was added from {origin.partition(MARK_END)[2]}" if origin else "is there already"
    raise OccupiedError(
        f"{place.path} {whence}. Nothing was changed. To keep both: --name {place.path}-2; to replace it: --replace (what is there now "
        "goes to the trash)"
    )

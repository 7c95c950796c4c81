"""Renders files and folders: the top level with its health, a folder's entries, one path in detail, versions and the
trash.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

from rich.console import Group, RenderableType
from rich.text import Text

from ralnode.api import EntryStatus, Health
from ralnode.api.damaged import DamagedFile, format_need, format_unreadable
from ralnode.api.tree_answers import FileAnswer, LogAnswer, TrashAnswer, VersionLine
from ralnode.cli.advice import with_sudo
from ralnode.cli.console import plain
from ralnode.cli.render import health, policy
from ralnode.cli.table import grid
from ralnode.cli.text import argument, clean, count, format_time
from ralnode.protocol.listings import MISSING, ListingAnswer
from ralnode.text.past_text import NOT_KEPT, describe_past
from ralnode.util.folders import is_below
from ralnode.util.quantities import format_duration, format_size

_SHADES: Final = " ▁▂▃▄▅▅▆▇█"
"""The character for each digit of a holder's map. The digits 0 to 9 say how much of one stretch of blocks a node
has.
"""
_CHANGES_SHOWN: Final = 30
_CHANGES_ANSWERED: Final = 1000
"""The most versions that a node sends in one answer to `log`."""
_PADDED_MAX: Final = 60
_DAMAGED_HINT: Final = "To see which machines the damaged files need: ralnode ls --damaged"


def natural_key(name: str) -> list[tuple[int, int, str]]:
    """Return a sort key that ignores case and puts `photo 9` before `photo 10`."""
    return [(0, int(part), "") if part.isdecimal() else (1, 0, part.casefold()) for part in re.split(r"(\d+)", name)]


def table(entries: Sequence[EntryStatus]) -> RenderableType:
    """Render top-level entries as a table, in the order given."""
    if not entries:
        return Text(with_sudo("nothing yet; add something with: ralnode add PATH"), style="dim")
    has_health = any(entry.needs_attention for entry in entries)
    rows = grid("NAME", "FILES", "SIZE", "CHANGED", *["HEALTH"] * has_health, right=("FILES", "SIZE"))
    for entry in entries:
        rows.add_row(
            clean(entry.name) + ("/" if entry.is_folder else ""), f"{entry.file_count:,}" if entry.is_folder else "",
            format_size(entry.size_bytes), format_time(entry.changed_unix_ms), *[health.label(entry.health)] * has_health,
        )  # fmt: skip
    has_damage = any(entry.health is Health.UNAVAILABLE for entry in entries)
    return Group(rows, Text(), Text(with_sudo(_DAMAGED_HINT), style="dim")) if has_damage else rows


def listing(answer: ListingAnswer) -> RenderableType:
    """Render the entries of a folder, or a single file, as a table."""
    has_damage = any(line.unreadable_count for line in (answer.top, *answer.entries) if line.kind != MISSING)
    rows = grid("NAME", "SIZE", "CHANGED", *["HEALTH"] * has_damage, right=("SIZE",))
    is_folder = answer.top.kind == "directory"
    for line in sorted(answer.entries, key=lambda line: natural_key(line.path)) if is_folder else (answer.top,):
        if line.kind == MISSING:
            rows.add_row(clean(line.path), Text(NOT_KEPT, "red"), "", *[""] * has_damage)
            continue
        is_inner = line.kind == "directory"
        is_unknown = is_inner and not line.size_bytes and line.total_bytes is None
        size = "" if is_unknown else format_size(line.total_bytes or line.size_bytes)
        health_cell = [Text(format_unreadable(line.unreadable_count, is_folder=is_inner), "red")] * has_damage
        rows.add_row(clean(line.path) + ("/" if is_inner else ""), size, format_time(line.mtime_unix_ms), *health_cell)
    table = Text("an empty folder", style="dim") if is_folder and not answer.entries else rows
    notes = [Text(clean(sentence), "yellow") for sentence in describe_past(answer.past)]
    if has_damage:
        notes.append(Text(with_sudo(_DAMAGED_HINT), style="dim"))
    return Group(table, Text(), *notes) if notes else table


def damaged(files: Sequence[DamagedFile]) -> Iterator[str]:
    """Yield a line for each damaged file. A rich table would take a minute for 100,000 files."""
    names = [clean(file.path) + "/" * file.is_folder for file in files]
    width = min(max(map(len, names), default=0), _PADDED_MAX)
    for name, file in zip(names, files, strict=True):
        some = " (for some of its files)" * file.is_folder
        earlier = f"; last whole version: {argument(file.last_whole)}" if file.last_whole else ""
        yield f"{name:<{width}}  {clean(format_need(file))}{some}{earlier}"


def damaged_summary(path: str, file_count: int) -> str:
    where = f" in {clean(path)}" if path else ""
    if not file_count:
        return f"no file{where} is known to be damaged"
    return with_sudo(
        f"\n{count(file_count, 'file')}{where} cannot be read now. Switch on the machines that they need.\n"
        "To save all other files of a folder: ralnode get FOLDER\nTo go back to a last whole version: ralnode undelete NAME@TIME"
    )


def details(answer: FileAnswer) -> RenderableType:
    """Render a file or folder in detail, with a line for each machine that holds any of it."""
    holds = f" in {count(answer.file_count, 'file')}" if answer.is_folder else ""
    state = Health(answer.health) if answer.health else Health.CHECKING
    head = Text.assemble(
        (clean(answer.path), "bold"), "  ", health.label(state), "\n",
        f"size     {format_size(answer.size_bytes)}{holds}, {count(answer.leaf_count, 'block')}\n",
        f"added    {format_time(answer.changed_unix_ms)}\n",
        *((f"CID      {answer.root}\n",) if answer.root else ()),
    )  # fmt: skip
    holders = grid("MACHINE", "COPIES, FROM BEGINNING TO END", "CAN SEND")
    for line in answer.holders:
        cells = ("".join(_SHADES[int(digit)] for digit in each) for each in (line.copies, line.there))
        holders.add_row(clean(line.name), *cells)
    head.rstrip()
    settings = policy.settings(answer.settings) if answer.settings else plain(f"copies   {answer.copies} wanted")
    return Group(head, settings, *[plain(answer.warning, "red")] * bool(answer.warning), Text(), holders)


def log(answer: LogAnswer) -> RenderableType:
    """Render the latest changes of a path as a table, followed by the commands that restore an earlier state."""
    if not answer.versions:
        return plain(f"{answer.path} is a folder without files or old versions", "dim")
    rows = grid("WHEN", "WHAT", "NAME", "SIZE", "ON", right=("SIZE",))
    # The next page begins before the latest change's time, so all changes with that time are shown here.
    latest_count = sum(_changed_ms(line) == _changed_ms(answer.versions[0]) for line in answer.versions)
    shown = answer.versions[: max(_CHANGES_SHOWN, latest_count)]
    for line in shown:
        is_gone = not line.machine
        what = "permissions" if line.is_mode_change else line.what
        other = f" ({'now' if is_gone else 'was'} {clean(line.other)})" if line.other else ""
        rows.add_row(
            format_time(_changed_ms(line), "seconds"), what + _by(line.user) + ", held" * line.is_held, clean(line.path) + other,
            format_size(line.size_bytes), clean(line.machine),
        )  # fmt: skip
    name, then = argument(answer.path), _time_to_restore(answer).replace(" ", "T")
    hint = with_sudo(
        f"To save what was there at a time: ralnode get -o old {name}@{then}\nTo bring it back: ralnode undelete {name}@{then}"
    )
    if len(answer.versions) > _CHANGES_SHOWN:
        # The suggested time must be earlier, also if more changes share one time than are shown.
        next_ms = min(_changed_ms(answer.versions[_CHANGES_SHOWN]), _changed_ms(answer.versions[0]) - 1)
        hint = with_sudo(
            f"Earlier changes: ralnode log {name}@{format_time(next_ms, 'milliseconds').replace(' ', 'T')}\n{hint}"
        )
    if latest_count >= _CHANGES_ANSWERED:
        hint = with_sudo(f"That moment may have more changes. To see all files: ralnode ls -R {name}\n{hint}")
    if answer.versions[0].other and not answer.versions[0].machine:
        hint += "\nThat does not undo a move: the files would exist under both names."
    if any(line.is_held for line in shown):
        hint += "\nA held version stays, however old, until a later one has its copies."
    return Group(rows, Text(), Text(hint, style="dim"))


def _by(user: str) -> str:
    return f" by {clean(user)}" if user else ""


def _changed_ms(line: VersionLine) -> int:
    """Return the time of the change that a line shows: when the version was written, or else when it was removed."""
    return line.born_unix_ms if line.machine else line.ended_unix_ms


def _time_to_restore(answer: LogAnswer) -> str:
    """Return the time to suggest for a restore: the time that the user gave, or else that of a file's previous version,
    or the moment before the latest removal or replacement in a folder.
    """
    if answer.until_unix_ms:
        return format_time(answer.until_unix_ms, "milliseconds")
    ended_ms = max(line.ended_unix_ms for line in answer.versions)
    if ended_ms and any(is_below(line.path, answer.path) for line in answer.versions):
        return format_time(ended_ms - 1, "milliseconds")  # any earlier time would undo changes to its other files too
    ended = [line for line in answer.versions if line.ended_unix_ms] or answer.versions
    present = {line.root for line in answer.versions if not line.ended_unix_ms}
    older = next((line for line in ended if line.root not in present), ended[0])  # a rename leaves an equal version
    is_brief = older.born_unix_ms // 1000 == older.ended_unix_ms // 1000  # NAME@SECOND means the end of that second
    return format_time(older.born_unix_ms, "milliseconds" if is_brief else "seconds")


def trash(answer: TrashAnswer, now_ms: int) -> RenderableType:
    """Render the deleted entries as a table, with the time for which each can still be restored."""
    if not answer.deleted:
        where = f" in {clean(answer.path)}" if answer.path else ""
        return Text(f"nothing was deleted{where} that can be brought back", style="dim")
    rows = grid("NAME", "FILES", "SIZE", "DELETED", "KEPT FOR", right=("FILES", "SIZE"))
    for line in answer.deleted:
        left = format_duration(max(0, line.kept_until_unix_ms - now_ms) / 1000)
        rows.add_row(
            clean(line.path) + ("/" if line.is_folder else ""), f"{line.file_count:,}" if line.is_folder else "",
            format_size(line.size_bytes), format_time(line.deleted_unix_ms) + _by(line.user), left,
        )  # fmt: skip
    folder = f" {argument(answer.path)}" if answer.path else ""
    size = format_size(answer.folder_bytes)
    total = with_sudo(
        f"Deleted files and old versions take up to {size}.\nTo bring one back: ralnode undelete NAME\n"
        f"To delete all of it for good: ralnode rm --trash{folder}"
    )
    return Group(rows, Text(), Text(total, style="dim"))

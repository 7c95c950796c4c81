"""Asks the node what a move or deletion means beyond the files themselves, for single entries and selections alike.

`parts/side_effects.html` shows the answer in a confirmation form.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from ralnode.api import NodeApi, NotFoundError
from ralnode_ui_web.selection import name_hash

ORIGINALS_FIELD: Final = "original_on"
"""The field in which a confirmation form repeats `SideEffects.original_holders`."""


@dataclass(frozen=True, slots=True)
class SideEffects:
    """What somebody should know before a move or deletion. Usually that is nothing."""

    notes: tuple[str, ...] = ()
    exposed: tuple[str, ...] = ()
    """The moved paths whose history stays readable for somebody who loses them."""
    original_holders: tuple[str, ...] = ()
    """The ids of the machines that have originals of the deleted files in a watched folder."""

    @property
    def note_hashes(self) -> str:
        """The value of the form field `told`. The report after a change omits the notes that are listed there."""
        return ".".join(map(name_hash, self.notes))


def move_params(old: str, new: str, *, into_folder: bool = False, erases: bool) -> dict[str, Any]:
    """Return the parameters of the command `mv`. For a user, `ConfinedNode` moves no rights and refuses to erase."""
    return {"old": old, "new": new, "into_folder": into_folder, "with_rights": True, "erase_history": erases}


async def preview_moves(
    node: NodeApi, moves: Mapping[str, str], *, into_folder: bool, replaces: bool = False
) -> SideEffects:
    params = {"old": [*moves], "new": [*moves.values()], "into_folder": into_folder, "replaces": replaces}
    found = await node.command("preview_mv", params)
    return SideEffects(tuple(found["notes"]), tuple(found["exposed"]))


async def preview_deletion(node: NodeApi, paths: Sequence[str]) -> SideEffects:
    try:
        found = (await node.command("watched_originals", {"paths": list(paths)}))["originals"]
    except NotFoundError:  # this node runs without the watch plugin
        return SideEffects()
    holders = tuple(sorted({each["node"] for each in found}))
    return SideEffects(tuple(map(_describe_originals, found)), original_holders=holders)


async def accept_originals(node: NodeApi, holders: Sequence[str], paths: Sequence[str]) -> None:
    """Tell the machines with the originals that these paths are about to be deleted on purpose."""
    if holders:
        await node.command("watched_originals", {"paths": list(paths), "accept_on": list(holders)})


def _describe_originals(found: Mapping[str, Any]) -> str:
    folder = f"the watched folder {found['folder']}" if found["folder"] else "a watched folder"
    place = f"on {found['machine']}, in {folder}. The pool will no longer keep copies of"
    if found["file_count"] == 1:
        return f"The original of one file stays {place} it."
    return f"The originals of {found['file_count']:,} files stay {place} them."

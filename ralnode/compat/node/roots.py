"""Translates between top-level names and CIDs for the other adapters in this package. In the first release every entry
had a CID. A folder's CID is now computed on demand, so this module limits that work and caches the results.
"""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final, NamedTuple

from ralnode.api import Entry, RalnodeError, UsageError
from ralnode.dag import cid

if TYPE_CHECKING:
    from ralnode.compat.node.adapter import CompatAccess

LISTING_FILES_MAX: Final = 10_000
"""The most files that a status or listing may go through to compute the CIDs of folders, which takes a fifth of a
second.
"""
_COMMIT_FILES: Final = 200
"""The fixed cost of recording one folder's CID, expressed as a number of files."""
_KEPT_SECONDS: Final = 86_400
"""The time for which a folder's CID is cached. The namespace remembers how to rebuild the folder's blocks for much
longer.
"""
_LOG: Final = logging.getLogger("ralnode")


class FolderRoot(NamedTuple):
    """A cached CID of a folder. It is valid while the engine has the identical `entry` object, which every change
    replaces.
    """

    entry: Entry
    text: str
    computed_seconds: float


async def find_roots(node: CompatAccess, names: Iterable[str], files_max: float = math.inf) -> dict[str, str]:
    """Map top-level names to their CIDs. Folders that would take more than `files_max` files in all are left out."""
    entries, known, found = node.engine.content_set.entries, node.compat.folder_roots, {}
    for name, root in list(known.items()):
        if entries.get(name) is not root.entry or time.monotonic() > root.computed_seconds + _KEPT_SECONDS:
            del known[name]
    for entry in filter(None, map(entries.get, names)):
        if entry.root:
            found[entry.name] = cid.to_text(entry.root)
        elif entry.name in known:
            found[entry.name] = known[entry.name].text
        elif entry.is_folder and entry.file_count <= files_max:
            files_max -= entry.file_count + _COMMIT_FILES
            try:
                found[entry.name] = cid.to_text(await node.folders.cid_of(entry.name, stores=False))
            except RalnodeError as error:  # a full disk must not make the status fail
                _LOG.warning("cannot make the CID of the folder %r: %s", entry.name, error)
                files_max = -1
            else:
                known[entry.name] = FolderRoot(entry, found[entry.name], time.monotonic())
    return found


async def resolve_source(node: CompatAccess, reference: str) -> str:
    """Return the top-level name whose CID is `reference`. Return `reference` unchanged if it is a path itself or matches nothing.
    Raise UsageError if several names have that CID.
    """
    entries = node.engine.content_set.entries
    if reference.partition("/")[0] in entries:
        return reference
    try:
        key = cid.to_key(cid.parse(reference))
    except ValueError:
        return reference
    forms = (key, cid.to_v0(key))
    names = [entry.name for entry in entries.values() if entry.root in forms]
    if not names:
        folders = await find_roots(node, [entry.name for entry in entries.values() if not entry.root])
        names = [name for name, text in folders.items() if cid.parse(text) in forms]
    if len(names) > 1:
        raise UsageError(
            f"{reference} has {len(names):,} names; use one of them instead: {', '.join(sorted(names)[:5])}"
        )
    return names[0] if names else reference

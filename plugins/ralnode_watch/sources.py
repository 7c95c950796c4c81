"""This module identifies the folder that the setting `sources_dir`, or a single `--sources`, names. At start,
`FolderRegistry` asks it whether that folder is new, is a known folder that has moved, or was watched by an earlier
release.
"""

from __future__ import annotations

import asyncio
import os
import secrets
from dataclasses import replace
from pathlib import Path

from ralnode.internal.folder_list import WatchedFolder
from ralnode.internal.format1_seeds import load_seeds
from ralnode_watch.publisher import NodeParts


async def identify_sources(
    node: NodeParts, path: Path, known: WatchedFolder | None, *, is_inherited: bool
) -> WatchedFolder:
    """Return the folder's settings, under the ID of `known` if it is that folder.

    `is_inherited` means that the setting is older than the node's list of folders.
    """
    if known and known.path == path:
        return known
    names = await asyncio.to_thread(_names_in, path)
    if known:
        indexed = await asyncio.to_thread(node.file_index.children, known.index_key, b"")
        if names & indexed.keys() or not (names or await asyncio.to_thread(_names_in, known.path)):
            return replace(known, path=path)
    seeded = set(map(os.fsencode, await load_seeds(node.storage)))
    is_old = is_inherited or bool(seeded & names if names or known else seeded)
    return WatchedFolder(
        secrets.token_hex(8), path, includes_hidden=not is_old, follows_top_links=True, has_seeds=is_old
    )


def is_sources(folder: WatchedFolder) -> bool:
    """Tell whether a folder comes from `sources_dir` or a single `--sources`. Only that folder follows top-level
    symbolic links.
    """
    return folder.follows_top_links


def _names_in(path: Path) -> set[bytes]:
    try:
        return set(os.listdir(os.fsencode(path)))
    except OSError:
        return set()

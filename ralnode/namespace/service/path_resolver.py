"""Resolves a path that a user typed to the Unicode spelling under which it is stored. Entrances call this before they
use a path.

model/spelling.py resolves the names that have rows. This module continues inside folders that were imported by CID, for
which it reads blocks.
"""

from __future__ import annotations

import re
from contextlib import suppress
from functools import partial

from ralnode.api import NotFoundError, Root
from ralnode.dag.drive import Get, drive
from ralnode.dag.errors import DagError
from ralnode.dag.path import next_link, split_path
from ralnode.namespace.model import spelling
from ralnode.namespace.model.encodings import SNAPSHOT, USERS
from ralnode.namespace.model.folders import imported_folder_above
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.service.database import NamespaceDb
from ralnode.util.filenames import FORBIDDEN_IN_NAMES, unescape_name
from ralnode.util.folders import joined


async def resolve_path(db: NamespaceDb, get: Get, path: str, *, with_trash: bool = False) -> str:
    """Return a path as it is stored: for each name the exact match, or else the only equivalent one. Raises
    UnavailableError, and what `refuse_hidden_path` does.
    """
    if path.startswith("./"):  # as a shell completes it; `./` alone must not come to mean the whole pool
        path = re.sub(r"^(\./+)+", "", path) or path
    refuse_hidden_path(path)
    if spelling.has_one_spelling(path):
        return path
    path, root, rest = await db.read(partial(_resolve_in_table, path=path, with_trash=with_trash))
    return joined(path, await resolve_in_dag(root, rest, get)) if root else path


def refuse_hidden_path(path: str) -> None:
    """Raise NotFoundError for the hidden paths of snapshots and users, whose names only admins may learn."""
    if path.startswith((SNAPSHOT, f"{USERS}/")):
        raise NotFoundError(f"no file or folder is called {path[:200]!r}")


async def resolve_in_dag(root: Root, path: str, get: Get) -> str:
    """Resolve a path below a CID. Large folders there are hash tables, so only NFC and NFD can be tried."""
    if spelling.has_one_spelling(path) or FORBIDDEN_IN_NAMES.search(path):
        return path
    names = path.split("/")
    for depth, name in enumerate(names):
        found = await _links(root, {name}, get) or await _links(root, spelling.normal_forms(name) - {name}, get)
        if len(found) != 1:
            break
        names[depth], root = found[0]
    return "/".join(names)


def dag_path(path: str) -> list[bytes]:
    """Split a path into the names that a DAG has for it. Raises PathError."""
    return [unescape_name(name.decode("utf-8", "surrogateescape")) for name in split_path(path)]


def _resolve_in_table(reading: ReadTransaction, path: str, with_trash: bool) -> tuple[str, Root, str]:
    """Return (resolved path, b"", ""). If the path leads into an imported folder, return that folder, its root and the
    remaining path instead.
    """
    path = spelling.resolve(reading.table, path, with_trash=with_trash)
    imported = None if FORBIDDEN_IN_NAMES.search(path) else imported_folder_above(reading.table, path)
    if imported is None:
        return path, b"", ""
    folder, row = imported
    return folder, row.content.root, path[len(folder) + 1 :]


async def _links(folder: Root, names: set[str], get: Get) -> list[tuple[str, Root]]:
    """Return those of these names that a folder has, with their CIDs."""
    found = []
    for name in names:
        with suppress(DagError):  # whoever opens the path reports it
            if root := (await drive(next_link(folder, [unescape_name(name)]), get)).cid:
                found.append((name, root))
    return found

"""Handles the first add under a name that was upgraded from data format 1. node/assembly.py calls `make_way` before an
add is published.

That format stored a folder as one CID, and kept both when a name was added twice. Scripts that add a folder every night
must go on working, and must not replace files that may have come from somewhere else.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial

from ralnode.api import RefusedError, Root, UnavailableError, numbered_paths, with_remark
from ralnode.dag.profile import PROFILES
from ralnode.files.ingest.model import Added
from ralnode.files.ingest.publish import new_files
from ralnode.files.tree.access import NamespaceAccess
from ralnode.namespace.model.rows import Kind
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.renames.rights import MoveEffect
from ralnode.namespace.service.folder_dags import root_of
from ralnode.namespace.write.add_rules import NewFile, is_same_origin
from ralnode.namespace.write.batch import WriteBatch
from ralnode.upgrade.format1.rows import UNKNOWN_ORIGIN


async def make_way(namespace: NamespaceAccess, added: Added, log_event: Callable[[str, str], None]) -> None:
    """Let the add continue the old entry if both have the same origin or content; else rename the old entry."""
    target = added.target
    if "/" in target.path or target.replaces or target.keeps_both or not target.origin:
        return
    entry, origin = await namespace.read(lambda txn: (txn.stat(target.path), txn.origin(target.path)))
    old = entry.row.content if entry and entry.row else None
    is_dag = old is not None and old.kind is Kind.DAG
    is_known = is_dag and is_same_origin(origin, target.origin)
    if entry is None or not (is_known or origin == UNKNOWN_ORIGIN):
        return
    files = await asyncio.to_thread(new_files, added.files)
    single = files[0].content.root if len(files) == 1 and not files[0].path else b""
    if old is None or not old.root:  # the folder has become rows since
        is_known = await namespace.read(partial(_has_same_files, folder=target.path, files=files))
    elif not is_known:
        is_known = old.root in ({single} if single else await asyncio.to_thread(_roots, files))
    if is_known:
        with suppress(RefusedError, UnavailableError):  # the old folder has invalid names, or cannot be listed now
            if not single:
                await namespace.expander.expand_above(f"{target.path}/")
            await namespace.change(lambda batch: batch.settings.set_origin(target.path, target.origin))
            return
    new = await namespace.change(partial(_rename, path=target.path))
    log_event("info", f"{target.path} was added again; the one from before the upgrade is now called {new}")


def _has_same_files(txn: ReadTransaction, folder: str, files: Sequence[NewFile]) -> bool:
    there = {path: row.content.root for path, row in txn.everything(folder) if row.content.root}
    return there == {f"{folder}/{file.path}": file.content.root for file in files if file.content.root}


def _roots(files: Sequence[NewFile]) -> set[Root]:
    """Return the folder's CID under each profile: format 1 did not record which one was used."""
    return {root_of(files, profile) for profile in PROFILES.values()}


def _rename(batch: WriteBatch, path: str) -> str:
    txn = ReadTransaction(batch.table)
    new = next(each for each in numbered_paths(with_remark(path, "before upgrade")) if txn.stat(each) is None)
    batch.move(path, new, effect=MoveEffect(path, new))  # rights and writers stay with the name, for what takes it
    return new

"""Keeps the users, keys, links, sharing, settings and features of a node's former pool out of the pool that it joins.

A freshly installed machine often runs as its own pool before it joins another. Nodes with the same secret merge all their
state, so node.json names the secret to which the saved state belongs. When a node starts with a different
secret from any source, one of two things happens:

- A node that has no files and has never met a member discards that state before it listens. It keeps its key, its
  capacity, and the folders and lists that it follows.
- Any other node keeps everything, because it may only have missed a rotation. first_contact.py then lets it exchange
  state only with a pool that it knows.
"""

from __future__ import annotations

import asyncio
import secrets
import sqlite3
import time
from contextlib import closing
from functools import partial
from pathlib import Path
from tempfile import mkdtemp
from typing import TYPE_CHECKING, Final

from ralnode.api import LocalError, NodeId
from ralnode.api.files import sync_folder
from ralnode.engine.cluster.node_records import PREFIX, NodeRecords
from ralnode.identity.data_dir import DataDir, Standing
from ralnode.identity.identity import KEY_FILE, NEXT_FILE, fingerprint_of, has_used_secret, stored_secret
from ralnode.namespace.model import table
from ralnode.namespace.query.totals import has_any_file
from ralnode.namespace.store import NamespaceStore

if TYPE_CHECKING:
    from ralnode.node.node import Node

_UNKNOWN_SECRET: Final = "unknown"  # noqa: S105
"""The fingerprint that stands for a former secret of which nothing is left."""
_POOL_FILES: Final = (
    NEXT_FILE, "page.json", "pinning.token", "pins.sqlite*", "https-*.pem", "files.db*", "block-lists.*", "mounted",
    "names.witness", "names.db*",
)  # fmt: skip
"""Patterns for the entries of the data folder that describe the former pool, or that grant access to it."""


def find_former_fingerprints(data: DataDir, secret: bytes) -> list[str]:
    """List the fingerprints to which a node's state belongs.

    Return [] if the node has no state, or if its state already belongs to `secret`.
    """
    if not (data.path / KEY_FILE).exists():
        return []
    fingerprints = data.pool_fingerprints()
    if not fingerprints:  # node.json was lost, or has never recorded one
        stored = stored_secret(data.path)
        if stored is None and has_used_secret(data.path, secret):
            return []
        fingerprints = [fingerprint_of(stored) if stored else _UNKNOWN_SECRET]
    return [] if fingerprint_of(secret) in fingerprints else fingerprints


def is_lone(data: DataDir) -> bool:
    """Tell whether node.json says that a node has never met a member of its pool."""
    return data.standing() in (Standing.FOUNDER, Standing.JOINING)


def is_lone_and_empty(data: DataDir) -> bool:
    """Tell whether a stopped node can leave its pool without leaving a file or a peer behind."""
    return is_lone(data) and not may_have_files(data.path)


def may_have_files(folder: Path) -> bool:
    """Tell whether the stopped node in a folder has files, counting the trash. Return True if names.db is lost or damaged."""
    if not (folder / table.FILE).exists():
        return any(folder.glob("segments/*.car"))
    try:
        with closing(table.Table(folder / table.FILE, is_reader=True)) as names:
            if has_any_file(names):
                return True
        with closing(NamespaceStore.in_folder(folder, bytes(32), "", secrets.token_bytes(4))) as checked:
            outline = checked.outline()
            return outline.is_lost or outline.is_incomplete
    except LocalError, sqlite3.Error:
        return True


async def leave_former_pool(node: Node) -> None:
    """Discard the state of a lone, empty node whose secret has changed. Call this before the namespace is opened.

    The new secret is noted last, so the next start repeats an interrupted call.
    """
    data = node.data
    if not data.has_state_of_other_secret(node.identity.pool_fingerprint):
        return
    if await _has_met_member(node) or await asyncio.to_thread(may_have_files, data.path):
        return
    documents = await node.storage.load_state(b"")
    await node.storage.save_state(dict.fromkeys(documents))
    aside = await asyncio.to_thread(_set_aside, data.path, node.identity.id, node.settings.name)
    fingerprints = [node.identity.pool_fingerprint]
    await node.admin.write_data_folder(partial(data.declare_standing, Standing.JOINING))
    await node.admin.write_data_folder(partial(data.declare_pool, fingerprints))
    node.log_event(
        "info", f"this node has left its former pool, whose users, access keys and settings are now in {aside}"
    )


async def _has_met_member(node: Node) -> bool:
    """Tell whether the node has ever met another member of its former pool."""
    if node.data.standing() is Standing.MEMBER:
        return True
    if node.data.standing() is Standing.JOINING:
        return False
    records = NodeRecords(node.identity.id, node.identity)
    records.load(await node.storage.load_state(PREFIX))
    return len(records.known()) > 1


def _set_aside(folder: Path, me: NodeId, machine: str) -> Path:
    """Move the former pool's files into a new subfolder, create an empty namespace, and return that subfolder."""
    aside = Path(mkdtemp(prefix=time.strftime("before-join-%Y%m%d-"), dir=folder))
    for pattern in _POOL_FILES:
        for path in sorted(folder.glob(pattern)):
            path.rename(aside / path.name)
    sync_folder(aside)
    # Without a namespace, the start would take cached blocks for the sign of a lost list of files.
    NamespaceStore.in_folder(folder, me, machine, secrets.token_bytes(4)).close()
    sync_folder(folder)
    return aside

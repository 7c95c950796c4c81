"""Handles the control commands `snapshot_*`, which add, list and remove snapshots and preview their restore.

The package namespace/snapshots/ stores the snapshots. Only admins may send control commands, and no other entrance
reaches a snapshot.
"""

from __future__ import annotations

import asyncio
import re
import secrets
from contextlib import suppress
from functools import partial
from typing import Final
from unicodedata import normalize

from ralnode.api import NotFoundError, RefusedError, UnavailableError, UsageError
from ralnode.api.errors import concerning
from ralnode.control.access import ControlAccess
from ralnode.control.commands.copy_survey import wait_for_files
from ralnode.control.commands.declaration import command
from ralnode.core.clock import clock
from ralnode.engine.cluster.features import SNAPSHOTS
from ralnode.engine.pool_view import PoolView
from ralnode.files.tree.access import check_not_hidden
from ralnode.files.tree.snapshots import find_in_snapshot
from ralnode.files.write.sync import wait_until_known
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.snapshots import catalogue, changes
from ralnode.namespace.snapshots.catalogue import Snapshot
from ralnode.namespace.write.batch import WriteBatch
from ralnode.protocol.parameters import PathParams
from ralnode.protocol.snapshots import (
    ListSnapshotsParams,
    RestorePreview,
    SnapshotAnswer,
    SnapshotLine,
    SnapshotParams,
    SnapshotsAnswer,
)
from ralnode.text.times import parse_time
from ralnode.util.phrases import counted, join_words

_NAME: Final = re.compile(r"[^\W_][\w.-]{0,63}")
_ID_BYTES: Final = 8
_FEATURE_SECONDS: Final = 5.0


@command("snapshot_add", from_page=True, needs_names=True)
async def add(node: ControlAccess, params: SnapshotParams) -> SnapshotAnswer:
    """Keep the present state of a folder under a name."""
    namespace = node.namespace
    name = _checked_name(params.name)
    _check_all_upgraded(node.engine)
    doubt = await wait_for_files(node)  # a program may just have written through another machine
    folder = await namespace.reader.resolve(params.path.strip("/"))
    if not folder:
        raise UsageError("the whole pool cannot have a snapshot. Nothing was changed. Add one for each folder")
    check_not_hidden(folder)
    await namespace.expander.expand_above(folder, must_exist=True)
    await namespace.stat(folder)
    await namespace.read(lambda txn: changes.check_addable(txn.table, folder, name))

    await _activate_feature(node)
    random_id = secrets.token_hex(_ID_BYTES)
    snapshot = await namespace.change(partial(changes.add_snapshot, folder=folder, name=name, random_id=random_id))
    node.log_event("info", f"the snapshot {snapshot.reference} was added")

    notes = [f"It may lack changes: {doubt}."] if doubt else []
    notes += await _wait_for_peers(node, snapshot)
    offline_notes = _describe_offline(node.engine)
    notes += offline_notes
    if unreadable_count := (await namespace.damaged.paths()).count(folder):
        notes.append(f"{counted(unreadable_count, 'file')} in it cannot be read now. See `ralnode ls --damaged`.")
        if offline_notes:
            notes.append("The offline machines keep its files only once they have heard of it.")
    return SnapshotAnswer(await namespace.read(partial(_line, snapshot=snapshot)), tuple(notes))


@command("snapshot_list", from_page=True, needs_names=True)
async def list_snapshots(node: ControlAccess, params: ListSnapshotsParams) -> SnapshotsAnswer:
    """List the snapshots, with the room that each takes."""
    path = await node.namespace.reader.resolve(params.path.strip("/"), with_trash=True)
    snapshots = await node.namespace.read(lambda txn: catalogue.all_snapshots(txn.table))
    # Each line reads all rows of its snapshot, so other reads are served in between.
    lines = [await node.namespace.read(partial(_line, snapshot=each)) for each in snapshots if each.overlaps(path)]
    return SnapshotsAnswer(tuple(lines), node.engine.content_set.snapshot_bytes)


@command("snapshot_remove", from_page=True, needs_names=True)
async def remove(node: ControlAccess, params: SnapshotParams) -> SnapshotAnswer:
    """Remove a snapshot for good."""
    folder = await node.namespace.reader.resolve(params.path.strip("/"), with_trash=True)

    def work(batch: WriteBatch) -> SnapshotLine:
        snapshot = changes.snapshot_of(batch.table, folder, normalize("NFC", params.name))
        line = _line(ReadTransaction(batch.table), snapshot)
        changes.remove_snapshot(batch, snapshot)
        return line

    line = await node.namespace.remove(work)
    node.log_event("info", f"the snapshot {line.reference} was removed")
    return SnapshotAnswer(line)


@command("snapshot_preview", from_page=True, needs_names=True)
async def preview(node: ControlAccess, params: PathParams) -> RestorePreview:
    """Say what `undelete` of PATH@NAME would do to the present files."""
    found = await find_in_snapshot(node.namespace, params.path)
    if found is None:
        raise NotFoundError(f"{params.path[:200]!r} names no snapshot. See: ralnode snapshot list")
    return await found.preview()


@concerning("name")
def _checked_name(typed: str) -> str:
    """Return the stored form of a new snapshot's name. Raise UsageError unless `FOLDER@NAME` can mean only a snapshot."""
    name = normalize("NFC", typed)
    if not _NAME.fullmatch(name):
        raise UsageError(
            f"{typed[:80]!r} cannot be the name of a snapshot. Nothing was changed. "
            "Use up to 64 letters, digits, dots, hyphens and underscores, and begin with a letter or a digit"
        )
    try:
        parse_time(name.lower(), clock().unix_ms)
    except NotFoundError:
        return name
    raise UsageError(f"{name!r} is a time, so it cannot name a snapshot. Nothing was changed. Try state-{name}")


def _check_all_upgraded(engine: PoolView) -> None:
    """Raise RefusedError if the first snapshot would turn a member away."""
    if SNAPSHOTS not in engine.active_features and (names := engine.members_without_feature(SNAPSHOTS)):
        raise RefusedError(
            f"snapshots need a newer ralnode on {join_words(names)}. Nothing was changed. "
            "Upgrade and start it there, or remove a machine that is gone for good with `ralnode forget`"
        )


async def _activate_feature(node: ControlAccess) -> None:
    """Activate the feature, and wait briefly until the online peers know. Until then they take no change from here."""
    engine = node.engine
    _check_all_upgraded(engine)
    await node.admin.require_feature(SNAPSHOTS, "a snapshot")

    async def is_known() -> bool:
        return all(SNAPSHOTS in engine.features_of(peer).active for peer in engine.live_others())

    with suppress(TimeoutError):
        async with asyncio.timeout(_FEATURE_SECONDS):
            await wait_until_known(SNAPSHOTS, is_known)


async def _wait_for_peers(node: ControlAccess, snapshot: Snapshot) -> list[str]:
    """Wait until the online peers have a new snapshot, and return a note if they have not confirmed it.

    A write's own push gives up on a peer that must first pull many rows. Under `sync`, raise UnavailableError instead.
    """
    try:
        await node.namespace.wait_for_peers(snapshot.reference)
    except UnavailableError:
        if (await node.policies.at(snapshot.folder)).sync:
            raise
        return ["Some online machines have not confirmed it yet. See `ralnode status`."]
    return []


def _describe_offline(engine: PoolView) -> list[str]:
    live = set(engine.live())
    names = sorted(info.name for info in engine.nodes() if engine.is_member(info) and info.id not in live)
    if not names:
        return []
    return [f"It lacks any changes that only these offline machines have: {', '.join(names)}."]


def _line(txn: ReadTransaction, snapshot: Snapshot) -> SnapshotLine:
    return SnapshotLine(
        path=snapshot.folder,
        name=snapshot.name,
        created_unix_ms=snapshot.created_ms,
        machine=snapshot.machine,
        file_count=snapshot.file_count,
        size_bytes=snapshot.size_bytes,
        own_bytes=catalogue.own_bytes(txn.table, snapshot),
        erased_count=catalogue.state_of(txn.table, snapshot, snapshot.folder).missing_count,
        copies=snapshot.copies,
    )

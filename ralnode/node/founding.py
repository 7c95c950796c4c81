"""Activates file groups in a new pool, and keeps that activation out of every other pool.

Only the node that creates a pool's secret knows that the pool is new. An empty node that was given a secret may belong
to an old pool whose machines are switched off, so it never activates anything.

A freshly installed machine often runs as its own pool before it joins another. An activation spreads with the node
records, and would move that pool's data and turn its older machines away. node.json therefore names the secret to which
the saved records belong, and a start with another secret removes the activation before any peer sees it. If the
joined pool uses groups, the node learns that from its first peer. The former pool's choice of planner is removed likewise.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final

from ralnode.api import LocalError
from ralnode.engine.cluster.features import FILE_GROUPS, PLANNER_CHOICE
from ralnode.engine.cluster.node_records import RECORD, Documents, NodeRecords
from ralnode.engine.cluster.planner_records import NO_CHOICE
from ralnode.engine.cluster.signed_records import sign, trust
from ralnode.engine.events import FeatureActivated
from ralnode.identity.data_dir import DataDir
from ralnode.identity.identity import SECRET_FILE, NodeIdentity, open_identity

if TYPE_CHECKING:
    from ralnode.node.node import Node

_PLACEMENT_FEATURES: Final = frozenset({FILE_GROUPS, PLANNER_CHOICE})


def open_identity_noting_new_pool(data: DataDir, secret: bytes | None) -> NodeIdentity:
    """Open the node's identity as `open_identity` does, and note in node.json if that has created a pool."""
    is_founding = secret is None and not (data.path / SECRET_FILE).exists()
    identity = open_identity(data.path, secret)
    if is_founding:
        data.declare_pool([identity.pool_fingerprint], is_new=True)
    return identity


async def leave_former_pool(node: Node, saved: Mapping[bytes, bytes], *, has_files: bool) -> dict[bytes, bytes]:
    """Return the saved state without an activation that was made under another secret, and save it so."""
    fingerprint = node.identity.pool_fingerprint
    if fingerprint in node.data.pool_fingerprints():
        return dict(saved)
    if changes := _reset_placement(node.identity, saved, has_files=has_files):
        await node.storage.save_state(changes)
    await _declare_pool(node)
    return {name: document for name, document in {**saved, **changes}.items() if document is not None}


async def activate_in_new_pool(node: Node) -> None:
    """Activate file groups at the first start of a pool that this node has created."""
    if not node.data.is_new_pool(node.identity.pool_fingerprint):
        return
    if len(node.engine.ever_met()) == 1:  # it has peers if an older release ran the pool after a failed first start
        node.core_loop.turn([FeatureActivated(FILE_GROUPS)])
        await node.saver.flush()
    await _declare_pool(node)


async def _declare_pool(node: Node) -> None:
    with suppress(LocalError):  # a node must start on a full disk, and the next start repeats the step
        await node.admin.write_data_folder(partial(node.data.declare_pool, [node.identity.pool_fingerprint]))


def _reset_placement(identity: NodeIdentity, saved: Mapping[bytes, bytes], *, has_files: bool) -> Documents:
    """Return the changes that clear the saved records. A peer's record cannot be rewritten, and so is deleted."""
    records = NodeRecords(identity.id, identity)
    records.load(saved)
    if has_files and len(records.node_infos()) > 1:
        return {}  # `join` refuses such a node, unless it returns to its own pool after a missed rotation
    changes: Documents = {
        RECORD + node: None for node in records.known() if records.features_of(node).active & _PLACEMENT_FEATURES
    }
    own_name = RECORD + identity.id
    if own_name in changes and (own := trust(saved[own_name])).record is not None:
        features = own.record.features._replace(active=own.record.features.active - _PLACEMENT_FEATURES)
        record = replace(own.record, features=features, planner_choice=NO_CHOICE)
        changes[own_name] = sign(identity, own.number + 1, record).envelope
    return changes

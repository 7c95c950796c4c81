"""Computes the keys that the status had in the first release, which answers.py adds to the current status. It also
handles the control command `sources_page`, which returns those keys with a filtered page of the top-level entries.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256

from ralnode.api import ClusterStatus, EntryStatus, NodeStatus
from ralnode.api._named_files import read_small_regular
from ralnode.compat.node.census import Census
from ralnode.compat.node.roots import LISTING_FILES_MAX, find_roots
from ralnode.compat.node.sources import Json, describe_sources, old_health
from ralnode.control.commands.declaration import command
from ralnode.control.protocol.jsonable import to_jsonable
from ralnode.dag import cid

if TYPE_CHECKING:
    from ralnode.compat.node.adapter import CompatAccess


@dataclass(frozen=True, slots=True)
class SourcesPageParams:
    offset: int = 0
    limit: int = 1000
    words: str = ""
    """A filter: part of a name, or the start of a CID."""
    health: str = ""


async def status_keys(node: CompatAccess, status: ClusterStatus) -> Json:
    """Return the keys that only the first release had, and the lists whose items had more keys in that release."""
    moves = node.engine.plan_moves  # before anything is awaited, so that they match `status.plan_changes`
    census = await node.compat.census.take_promptly(node, names=[each.name for each in status.entries])
    sources = await describe_sources(node, status.entries, census, LISTING_FILES_MAX)
    certificate = node.config.with_certificate(node.config.tables.get("gateway", {}).get("ipfs", {})).get(
        "tls_certificate"
    )
    fingerprint = await asyncio.to_thread(_read_fingerprint, Path(certificate)) if certificate else ""
    return {
        "sources": sources,
        "histogram": census.histograms.sum(axis=0).tolist(),
        "count_age_seconds": census.age_seconds,
        "leftover_bytes": node.compat.leftovers.size_bytes,
        "nodes": describe_nodes(status.nodes, census),
        "gateways": [to_jsonable(g) | {"fingerprint": fingerprint if g.tls_port else ""} for g in status.gateways],
        "plan_changes": [
            to_jsonable(change) | moved._asdict() | {"wanted_count": change.planned_count}
            for change, moved in zip(status.plan_changes, moves, strict=True)
        ],
    }


@command("sources_page", from_page=True)
async def page_sources(node: CompatAccess, params: SourcesPageParams) -> Json:
    """Return `status_keys` with one page of the sources, for /api/v1/status."""
    folders = [each.name for each in node.engine.content_set.entries.values() if not each.root] if params.words else []
    roots, status = await find_roots(node, folders, LISTING_FILES_MAX), node.status()
    found = [each for each in status.entries if _matches(each, each.root or roots.get(each.name, ""), params)]
    keys = await status_keys(node, replace(status, entries=tuple(found[params.offset :][: params.limit])))
    return keys | {
        "sources_total": len(status.entries),
        "sources_matching": len(found),
        "sources_offset": params.offset,
    }


def describe_nodes(nodes: Sequence[NodeStatus], census: Census) -> list[Json]:
    """Return the nodes as JSON with the old counts of blocks. For a node that does not answer, use its last report."""
    totals, described = {cid.peer_id(holder): counts for holder, counts in census.totals.items()}, []
    for each in nodes:
        stored, linked = totals.get(each.id, (each.planned_count - each.missing_count, 0))
        counts = {"wanted_count": each.planned_count, "stored_count": stored, "linked_count": linked}
        described.append(to_jsonable(each) | counts)
    return described


def _matches(entry: EntryStatus, root: str, params: SourcesPageParams) -> bool:
    if params.health and old_health(entry.health) != params.health:
        return False
    return root.startswith(params.words) or params.words.casefold() in entry.name.casefold()


def _read_fingerprint(certificate: Path) -> str:
    try:
        pem = read_small_regular(certificate)
        return x509.load_pem_x509_certificate(pem).fingerprint(SHA256()).hex(":").upper()
    except (OSError, ValueError):  # the gateway reports a certificate that it cannot read
        return ""

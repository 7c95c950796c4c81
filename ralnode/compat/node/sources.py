"""Presents the top-level files and folders as the "sources" of the first release, and handles that release's control
commands `sources` and `source`. census.py supplies the counts of replicas, and roots.py the CIDs of folders.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from ralnode.api import EntryStatus, Health, NotFoundError
from ralnode.compat.node.census import Census
from ralnode.compat.node.roots import find_roots, resolve_source
from ralnode.control.commands.declaration import command
from ralnode.control.protocol.parameters import Nothing
from ralnode.dag import cid

if TYPE_CHECKING:
    from ralnode.compat.node.adapter import CompatAccess

Json = dict[str, Any]

_SOURCES_AT_ONCE: Final = 2000
OLD_HEALTHS: Final = (Health.HEALTHY, Health.FULL, Health.REPAIRING, Health.AT_RISK, Health.UNAVAILABLE)


@dataclass(frozen=True, slots=True)
class SourceParams:
    source: str
    """The name or CID of a top-level entry."""


def old_health(health: Health) -> str:
    """Express a health in the five words of the first release, which called every lack of copies "repairing"."""
    if health in OLD_HEALTHS:
        return health.value
    return (Health.HEALTHY if health is Health.MOVING else Health.REPAIRING).value


@command("sources", from_page=True, needs_names=True)
async def list_sources(node: CompatAccess, _params: Nothing) -> Json:
    entries = node.status().entries
    census = await node.compat.census.take(node, names=[each.name for each in entries])
    return {"sources": await describe_sources(node, entries, census)}


@command("source", from_page=True)
async def show_source(node: CompatAccess, params: SourceParams) -> Json:
    engine, name = node.engine, await resolve_source(node, params.source)
    entries = [each for each in node.status().entries if each.name == name]
    census = await node.compat.census.take(node, names=[name]) if entries else None
    if census is None or name not in census.positions:
        raise NotFoundError(f"no source is called {name[:200]!r} (`ralnode ls` shows all)")
    described = await describe_sources(node, entries, census)
    numbers, position, holders = engine.content_set.known.numbers(), census.positions[name], []
    numbers = numbers[engine.content_set.by_entry(numbers, {name: 0})[0]]
    is_listed = bool(engine.table.listed.flags[numbers].all())
    for info in engine.nodes():
        owned, linked = (int(c[info.id][position]) if info.id in c else 0 for c in (census.owned, census.linked))
        has_same_files = info.report.digest == engine.me.report.digest
        holders.append(
            {
                "node": cid.peer_id(info.id),
                "name": info.name,
                "is_live": info.id in engine.live(),
                "has_metadata": bool(owned or has_same_files) and is_listed,
                "owned_count": owned,
                "linked_count": linked,
            }
        )
    sums = dict.fromkeys(("leaf_bytes", "interior_count", "interior_bytes"), 0)
    for start in range(0, len(numbers), _SOURCES_AT_ONCE):
        contents = list(engine.content_set.at(numbers[start : start + _SOURCES_AT_ONCE]))
        sums = {key: total + sum(getattr(each, key) for each in contents) for key, total in sums.items()}
        await asyncio.sleep(0)
    return {"status": described[0], **sums, "priority": (await node.policies.at(name)).priority, "holders": holders}


async def describe_sources(
    node: CompatAccess, entries: Sequence[EntryStatus], census: Census, files_max: float = math.inf
) -> list[Json]:
    """Describe each entry as the first release did. `files_max` bounds the work for the CIDs of folders; see
    `find_roots`.
    """
    roots = await find_roots(node, [each.name for each in entries if not each.root], files_max)
    maps = {cid.peer_id(holder): digits for holder, digits in census.stored_maps.items()}
    me, described = cid.peer_id(node.engine.me.id), []
    for entry in entries:
        position = census.positions.get(entry.name)
        if position is None:  # removed while the other nodes were asked
            continue
        cells, histogram = slice(*census.cell_starts[position : position + 2]), census.histograms[position].tolist()
        described.append(
            {
                "root": entry.root or roots.get(entry.name, ""),
                "name": entry.name,
                "size_bytes": entry.size_bytes,
                "leaf_count": sum(histogram),
                "copies": entry.copies,
                "health": old_health(entry.health),
                "histogram": histogram,
                "unreachable_count": int(census.unreachable[position]),
                "is_directory": entry.is_folder,
                "added_unix_ms": entry.changed_unix_ms,
                "stored": {holder: digits[cells] for holder, digits in maps.items() if digits[cells].strip("0")},
                "wanted": {me: census.wanted_map[cells]},
            }
        )
    return described

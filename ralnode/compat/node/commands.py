"""Handles four control commands that only scripts for the first release send. `help` lists all commands, `events`
returns the latest lines of the event log, `foresee` is the predecessor of `preview`, and `leftovers` counts the
replicas that belong to no file. adapter.py imports this module, which declares them.
"""

from __future__ import annotations

import inspect
from dataclasses import dataclass, fields
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from ralnode.api import RefusedError, UnavailableError
from ralnode.api.limits import EVENT_LOG_MAX
from ralnode.compat.node.roots import resolve_source
from ralnode.compat.node.sources import Json
from ralnode.control.commands.declaration import command
from ralnode.control.commands.preview import preview
from ralnode.control.commands.registry import all_commands
from ralnode.control.protocol.answers import ChangePreview
from ralnode.control.protocol.jsonable import to_jsonable
from ralnode.control.protocol.parameters import Nothing, PreviewParams
from ralnode.core.clock import clock

if TYPE_CHECKING:
    from ralnode.compat.node.adapter import CompatAccess

_DANGEROUS: Final = frozenset({"rm", "capacity", "stop", "leftovers", "empty_trash", "forget", "replace", "rotate"})
"""The commands that can lose data or interrupt service when sent by mistake."""
_RELEASED_ORDER: Final = [
    "status",
    "nodes",
    "entries",
    "list",
    "find",
    "walk",
    "usage",
    "show",
    "copies",
    "cid",
    "log",
    "trash",
    "damaged",
    "left_out",
    "plugins",
    "config",
    "plan",
    "plan_why",
    "plan_view",
    "rm",
    "empty_trash",
    "uploads",
    "set",
    "preview_set",
    "undelete",
    "mv",
    "capacity",
    "drain",
    "stop",
    "forget",
    "share",
    "link_add",
    "link_list",
    "link_remove",
    "preview",
    "verify",
    "replace",
    "clock",
    "offsite",
    "hint_peer",
    "invite",
    "rotate",
    "keep_secret",
    "page",
    "token",
    "help",
    "sources",
    "sources_page",
    "source",
    "events",
    "metrics",
    "foresee",
    "leftovers",
]
"""The order in which `help` has always listed these commands. Any other command comes before them, and needs no entry."""
_RELEASED_SUMMARIES: Final = {
    "capacity": "Shows it, or changes it. What is too much then moves to other machines; until they have it, this one keeps it.",
    "cid": "Of a folder it is made now, the same that `ipfs add` gives.",
    "drain": "Begins, ends or shows it. The node serves on, and lets go of what others have.",
    "forget": "Raises RefusedError for a node that lives.",
    "keep_secret": "From the node that runs `rotate`.",
    "offsite": "Show or change what the pool knows of its off-site copy.",
    "page": "Who may sign in to this node's status page. Only over the socket, for the owners of the machine.",
    "rotate": "Raises UnavailableError, nothing changed, when one of the named nodes is off or does not take the secret.",
    "share": "Shows who may read files without a password, or changes it for the whole cluster.",
    "verify": "Starts, stops or shows the one verification of this node.",
}
"""The summaries that `help` has always given, where they differ from the first line of the handler's docstring."""
_READ_BLOCKS_MAX: Final = 16
"""The most blocks that are in memory at once while leftovers are measured."""


@dataclass(frozen=True, slots=True)
class EventsParams:
    limit: int = EVENT_LOG_MAX

    def __post_init__(self) -> None:
        if self.limit < 1:
            raise ValueError(f"limit = {self.limit}: must be at least 1")


@dataclass(frozen=True, slots=True)
class ForeseeParams:
    action: Literal["remove", "capacity", "drain", "undrain", "stop"]
    source: str = ""
    capacity_bytes: int | None = None
    away_minutes: float | None = None


@dataclass(frozen=True, slots=True)
class LeftoversParams:
    action: Literal["count", "delete", "look"] = "look"
    before_unix_ms: int = 0
    """An ignored parameter. It selected among unfinished adds, which no longer leave replicas."""
    everything: bool = False


class Leftovers(NamedTuple):
    """The result of the last count of replicas that belong to no file."""

    state: str = "idle"
    block_count: int = 0
    size_bytes: int = 0


@command("help", from_page=True)
async def describe_commands(node: CompatAccess, _params: Nothing) -> Json:
    positions = {name: position for position, name in enumerate(_RELEASED_ORDER)}
    return {
        "commands": [
            {
                "name": each.name,
                "summary": (_RELEASED_SUMMARIES.get(each.name) or inspect.getdoc(each.run) or each.name).partition(
                    "\n"
                )[0],
                "params": {field.name: str(field.type) for field in fields(each.params)},
                "from_peer": each.from_peer,
                "from_page": each.from_page,
                "is_dangerous": each.name in _DANGEROUS,
            }
            for each in sorted(all_commands(node.plugins).values(), key=lambda each: positions.get(each.name, -1))
        ]
    }


@command("events", from_page=True)
async def list_events(node: CompatAccess, params: EventsParams) -> Json:
    return {"events": node.status().events[-params.limit :]}


@command("foresee", from_page=True)
async def foresee(node: CompatAccess, params: ForeseeParams) -> Json:
    """Preview a change. `moved_bytes` is what must leave this node, a lower bound: no plans are made."""
    me, action = node.engine.me, params.action
    if action == "undrain":
        found = ChangePreview(me.name, (f"{me.name} will store new files again.",))
    else:
        path, away = await resolve_source(node, params.source), params.away_minutes or 0.0
        found = await preview(
            node, PreviewParams(action, path, capacity_bytes=params.capacity_bytes, away_minutes=away)
        )
    census = await node.compat.census.take(node, fresh=action == "stop")
    is_leaving = action == "drain" or (action == "stop" and not params.away_minutes)
    staying_bytes = 0 if is_leaving else params.capacity_bytes or me.copy_bytes
    return {
        **to_jsonable(found),
        "action": action,
        "moved_bytes": max(0, me.copy_bytes - staying_bytes) if len(node.engine.live()) > 1 else 0,
        "is_moved_least": action != "remove",
        "copies_min": {"remove": 0, "stop": census.copies_elsewhere_min}.get(action, census.copies_min),
        "unreachable_count": census.only_here_count if action == "stop" else 0,
    }


@command("leftovers")
async def report_leftovers(node: CompatAccess, params: LeftoversParams) -> Json:
    """Count the copies that belong to no file. Unfinished adds leave only cache, so `works` has nothing to delete."""
    if params.action != "look":
        node.compat.leftovers = await _count_leftovers(node)
    found = node.compat.leftovers
    if params.action == "delete" and params.everything and found.block_count:
        raise RefusedError(
            f"{found.block_count:,} blocks belong to no file, but an add may rely on them. Nothing was deleted. "
            "The node turns them into cache by itself; to free more space: ralnode rm --trash"
        )
    return {
        **found._asdict(),
        "node": node.engine.me.name,
        "works": [],
        "other_count": found.block_count,
        "other_bytes": found.size_bytes,
        "unix_ms": clock().unix_ms,
        "deleted_count": 0,
        "deleted_bytes": 0,
        "remark": "",
    }


async def _count_leftovers(node: CompatAccess) -> Leftovers:
    copies = await node.storage.copies()
    if not node.engine.is_listed() or node.engine.content_set.is_lost:
        raise UnavailableError("this node does not know the blocks of all files yet; try again in a moment")
    keys, sizes = node.engine.table.unused_among(copies), list[int]()
    for start in range(0, len(keys), _READ_BLOCKS_MAX):
        blocks = await node.storage.get_many(await node.storage.find(keys[start : start + _READ_BLOCKS_MAX]))
        sizes += [len(block) for block in blocks if block is not None]
    return Leftovers("done", len(sizes), sum(sizes))

"""Commands about the plan: what it gives this node of each file, what is here, and why one block is where it is."""

from __future__ import annotations

import asyncio

import numpy as np

from ralnode.api import Entry, ExplainingPlanner, Keys, Root, UnavailableError, UsageError
from ralnode.api.measures import host_rooms
from ralnode.core.blocktable import COPY
from ralnode.core.engine import Engine
from ralnode.core.keysets import distinct
from ralnode.core.planning import Made
from ralnode.dag import cid
from ralnode.node.commands import answers
from ralnode.node.commands.params import Nothing, WhyParams
from ralnode.node.node import Node


async def plan(node: Node, _params: Nothing) -> answers.PlanAnswer:
    engine, made = node.engine, _plan_in_force(node.engine)
    share, status = _share(made), node.status()
    return answers.PlanAnswer(
        node=engine.me.name,
        planner=status.planner,
        digest=made.digest.hex(),
        agreement=status.plan_agreement,
        share=share,
        node_count=len(made.holders),
        entries=tuple(
            _line(engine, entry, roots, share, len(host_rooms(made.view.nodes)))
            for entry, roots in _roots(engine).items()
        ),
    )


async def plan_why(node: Node, params: WhyParams) -> answers.WhyAnswer:
    engine, made = node.engine, _plan_in_force(node.engine)
    seen = await node.namespace.stat(params.path)
    source = engine.files.get(seen.row.content.root) if seen.row is not None else None
    if source is None:
        raise UsageError(f"{seen.path} is a folder; name one file in it")
    if not 0 <= params.index < source.leaf_count:
        raise UsageError(f"{seen.path} has the blocks 0 to {source.leaf_count - 1}; there is no block {params.index}")
    key = cid.short_keys([(await node.dag.leaf_keys(source))[params.index]])
    rows, _ = engine.table.rows(key)
    found = await node.finder.who_has(key)
    names = {info.id: info.name for info in engine.nodes()}
    is_copy = bool((engine.table.held[rows] == COPY).any())
    return answers.WhyAnswer(
        node=engine.me.name,
        root=cid.to_text(source.root),
        name=seen.path,
        index=params.index,
        leaf_count=source.leaf_count,
        planner=engine.me.planner,
        lines=await _explain(node, made, key),
        wanted_here=bool(engine.table.rank[rows].any()),
        stored_here=is_copy,
        holders=(
            *((engine.me.name,) if is_copy else ()),
            *(names.get(peer, "") for peer, answer in found.items() if answer.copies[0]),
        ),
        there=tuple(names.get(peer, "") for peer, answer in found.items() if answer.there[0] and not answer.copies[0]),
    )


async def plan_view(node: Node, _params: Nothing) -> answers.ViewAnswer:
    engine, made = node.engine, _plan_in_force(node.engine)
    names = {info.id: info.name for info in engine.nodes()}
    held_by = tuple(names.get(holder, "") for holder in made.holders)
    return answers.ViewAnswer(engine.me.planner, made.view.nodes, held_by, tuple(engine.files.all()))


def _plan_in_force(engine: Engine) -> Made:
    if engine.made is None:
        raise UnavailableError(
            "there is no plan yet: the node has just started, or its planner failed (ralnode status)"
        )
    return engine.made


def _roots(engine: Engine) -> dict[Entry, list[Root]]:
    """The contents of each file and folder at the top."""
    found: dict[str, list[Root]] = {name: [] for name in sorted(engine.files.entries)}
    for source in engine.files.all():
        for name in source.entries:
            if name in found:
                found[name].append(source.root)
    return {engine.files.entries[name]: roots for name, roots in found.items()}


def _line(engine: Engine, entry: Entry, roots: list[Root], share: float, node_count: int) -> answers.PlanLine:
    table = engine.table
    keys = [table.leaves_of(root) for root in roots if root in table]
    rows = table.rows(distinct(np.concatenate(keys)))[0] if keys else np.empty(0, np.int64)
    planned, is_copy, sizes = table.rank[rows] > 0, table.held[rows] == COPY, table.blocks.sizes[rows]
    planned_count = int(planned.sum())
    return answers.PlanLine(
        name=entry.name,
        leaf_count=len(rows),
        copies=entry.copies,
        planned_count=planned_count,
        planned_bytes=int(sizes.sum(where=planned, dtype=np.int64)),
        missing_count=int((planned & ~is_copy).sum()),
        extra_count=int((~planned & is_copy).sum()),
        why=_reason(entry, planned_count, len(rows), share, node_count),
    )


def _reason(entry: Entry, planned_count: int, block_count: int, share: float, node_count: int) -> str:
    """In a sentence what the count comes from; why single blocks went here is `plan_why`."""
    copies = min(entry.copies, node_count)
    whole = copies * block_count
    text = f"{planned_count:,} of {copies} × {block_count:,} copies"
    if whole:
        text += f" ({planned_count / whole:.0%}); this node offers {share:.0%} of the room of {_machines(node_count)}"
    if copies < entry.copies:
        text += f"; {entry.copies} copies were asked for, but only {_machines(node_count)} can take one each"
    return text


def _machines(count: int) -> str:
    return "1 machine" if count == 1 else f"{count:,} machines"


def _share(made: Made) -> float:
    """This node's part of the planned room."""
    total = sum(node.room_bytes for node in made.view.nodes)
    mine = sum(node.room_bytes for node in made.view.nodes if node.id == made.view.me)
    return mine / total if total else 0.0


async def _explain(node: Node, made: Made, key: Keys) -> tuple[str, ...]:
    """In a thread: explaining may cost as much as planning, up to seconds."""
    planner, row = node.planner, int(np.searchsorted(made.view.blocks.keys, key[0]))
    if not isinstance(planner, ExplainingPlanner) or made.view.blocks.keys[row : row + 1].tolist() != key.tolist():
        return ()
    lines = await asyncio.to_thread(planner.explain, made.view, row)
    names = {cid.peer_id(info.id): info.name for info in node.engine.nodes()}
    return tuple(_named(line, names) for line in lines)


def _named(line: str, names: dict[str, str]) -> str:
    """Planners know nodes by id alone; people know their names."""
    for peer_id, name in names.items():
        line = line.replace(peer_id, name)
    return line

"""Handles the control commands `preview` and `preview_replace`, which report what a change would put at risk and whether
it would be refused. They change nothing. Clients send them to the node that would be changed, since only that node knows
what its store uses.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial

from ralnode.api import ClusterStatus, NodeInfo, RefusedError, Usage, UsageError
from ralnode.api.laptop import LaptopReport
from ralnode.api.problems import NAMES_IN_DOUBT
from ralnode.blocks.capacity import refusal as capacity_refusal
from ralnode.control.access import ControlAccess
from ralnode.control.commands.copy_survey import Outlook, survey_copies, wait_for_files
from ralnode.control.commands.copy_warnings import describe_doubt, describe_outlook, describe_unconfirmed, name_files
from ralnode.control.commands.declaration import command
from ralnode.control.commands.departure import (
    estimate_room,
    find_draining,
    find_heirs,
    find_predecessor,
    find_shortfall,
    why_not_drainable,
)
from ralnode.control.commands.lookup import find_dead_node, find_node
from ralnode.control.commands.room_gain import gain_by_disk
from ralnode.dag import cid
from ralnode.engine.cluster.hosts import disks_in_use_beside
from ralnode.engine.pool_view import PoolView
from ralnode.files.tree.snapshot_notes import describe_reach
from ralnode.namespace.query import totals
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.snapshots.catalogue import all_snapshots
from ralnode.namespace.snapshots.erasure import snapshots_reached
from ralnode.protocol import parameters
from ralnode.protocol.answers import ChangePreview
from ralnode.status.repair_outlook import DRAINED, why_not_replaced
from ralnode.text.policy_text import undo_sentence
from ralnode.util.phrases import join_words
from ralnode.util.quantities import format_duration, format_size


@command("preview", from_page=True)
async def preview(node: ControlAccess, params: parameters.PreviewParams) -> ChangePreview:
    match params.action:
        case "remove":
            return await _remove(node, params.path.strip("/"), now=params.now)
        case "capacity":
            return await _capacity(node, await node.storage.measure(), params)
        case "disk":
            return _new_disk(node, params.capacity_bytes)
        case "drain":
            return await _drain(node, _subject(node.engine, params), one_copy=params.one_copy)
        case "restart":
            return _restart(node.engine.me.name, node.admin.restart_refusal())
        case "stop":
            return await _stop(node, _subject(node.engine, params), params.away_minutes)
        case _:
            return await _forget(node, params.node)


@command("preview_replace", needs_names=True)
async def preview_replace(node: ControlAccess, params: parameters.ReplaceParams) -> ChangePreview:
    """Say which files would suffer if this node replaced another. Only `replace` itself checks the room."""
    old = find_predecessor(node.engine, params.node)
    if old.id in node.engine.live():
        drain = await _drain(node, old, one_copy=params.one_copy)
        return ChangePreview(old.name, (), drain.warnings, unreadable_count=0)
    outlook = await _survey_without_dead(node, old)
    return ChangePreview(old.name, (), describe_outlook(outlook, old.name), unreadable_count=outlook.unreadable_count)


def _subject(engine: PoolView, params: parameters.PreviewParams) -> NodeInfo:
    """Return the node that would be stopped or drained. It is another one only if that one cannot judge for itself."""
    return find_node(engine.nodes(), params.node) if params.node else engine.me


async def _remove(node: ControlAccess, path: str, *, now: bool) -> ChangePreview:
    """Preview removing `path`: for good with all its versions if `now` is set, and otherwise to the trash."""
    path = await node.namespace.reader.resolve(path, with_trash=now)
    is_in_dag = await node.namespace.expander.is_within(path)
    if now:
        return await _erase(node, path, is_in_dag=is_in_dag)
    what = path
    if not is_in_dag:
        await node.namespace.stat(path)
        _, size_bytes = await node.namespace.read(lambda names: totals.shown_totals(names.table, path))
        what = f"{path} ({format_size(size_bytes)})"
    kept = await node.namespace.read(lambda names: totals.keep_times(names.table, path))
    if not min(kept):
        return ChangePreview(path, (f"Deletes {what}.",), (undo_sentence(kept),))
    return ChangePreview(path, (f"Moves {what} to the trash. {undo_sentence(kept)}",))


async def _erase(node: ControlAccess, path: str, *, is_in_dag: bool) -> ChangePreview:
    """Preview deleting `path` for good, with its versions in the trash and in snapshots."""
    snapshots = await node.namespace.read(lambda names: all_snapshots(names.table))
    if snapshots:  # Only the writer's connection can follow a file's moves.
        snapshots = await node.namespace.db.remove(partial(snapshots_reached, path=path))
    line, deleted_ms = f"Deletes {path} from all machines, at once.", 0
    if not is_in_dag:
        count, size_bytes = await node.namespace.read(lambda names: totals.version_totals(names.table, path))
        if count or not snapshots:
            line = f"Deletes {path} with all its versions ({format_size(size_bytes)}) from all machines, at once."
        if not (count or snapshots):
            await node.namespace.stat(path)  # raises, unless the path is an empty folder
        deleted_ms = await node.namespace.read(partial(_deletion_time, path=path))
    return ChangePreview(
        path,
        (line, *describe_reach(snapshots)),
        ("This cannot be undone.",),
        deleted_unix_ms=deleted_ms,
        snapshots=tuple(each.reference for each in snapshots),
    )


def _deletion_time(names: ReadTransaction, path: str) -> int:
    """Return when a path was deleted, or 0 if it is in use or was only renamed."""
    if names.stat(path) is not None:
        return 0
    return max((file.deleted_ms for files in names.files_by_deletion(path) for file in files), default=0)


async def _capacity(node: ControlAccess, usage: Usage, params: parameters.PreviewParams) -> ChangePreview:
    """Preview a new capacity for this node, whose store now has this `usage`."""
    engine = node.engine
    name, capacity_bytes = engine.me.name, params.capacity_bytes
    if capacity_bytes is None:
        raise UsageError("a preview of a new capacity needs the capacity. Nothing was changed")
    reason = capacity_refusal(usage, capacity_bytes)
    line = f"{name} shares {format_size(usage.capacity_bytes)} now."
    if not reason and capacity_bytes < usage.capacity_bytes:
        if capacity_bytes < usage.used_bytes - usage.cache_bytes:
            line += " Other machines take over what no longer fits. It stays here until they have it."
        await wait_for_files(node)
        room_bytes, draining = estimate_room(engine, usage, capacity_bytes), await find_draining(node)
        shortfall = await find_shortfall(engine, engine.me.id, room_bytes, draining, one_copy=params.one_copy)
        return _with_shortfall(ChangePreview(name, (line,)), *shortfall, one_copy=params.one_copy)
    return ChangePreview(name, (line,), refusal=f"It cannot: {reason}." if reason else "")


def _new_disk(node: ControlAccess, capacity_bytes: int | None) -> ChangePreview:
    """Preview a further disk with this capacity in this node's machine."""
    if capacity_bytes is None:
        raise UsageError("a preview of a new disk needs its capacity. Nothing was changed")
    return ChangePreview(node.engine.me.name, (gain_by_disk(node, capacity_bytes).sentence,))


async def _drain(node: ControlAccess, giver: NodeInfo, *, one_copy: bool) -> ChangePreview:
    """Preview draining a node. A drain leaves every file readable, since it releases only what others have confirmed."""
    engine, name = node.engine, giver.name
    draining = await find_draining(node)
    others = disks_in_use_beside([giver], (each for each in engine.nodes() if each.id != giver.id))
    takers = "disks" if others else "machines"
    lines = [f"The other {takers} copy everything that {name} has. It stays online, and you can undo this."]
    if others:
        lines.append(
            f"Its machine is still needed afterwards, for {', '.join(others)}. To retire the machine, drain those too."
        )
    if reason := why_not_drainable(engine, giver, draining):
        return ChangePreview(name, tuple(lines), refusal=f"{reason[0].upper()}{reason[1:]}.", unreadable_count=0)

    leaving = {giver.id, *draining}
    outlook = await survey_copies(node, leaving, will_hand_over=True)
    shortfall, is_one_left = await find_shortfall(engine, giver.id, 0, draining, one_copy=one_copy)
    has_one_heir = engine.machines().count(find_heirs(engine, leaving)) < 2
    warnings = []
    if outlook.single.count and has_one_heir:
        warnings.append(f"After the drain, {name_files(outlook.single, 'would be left with one copy')}.")
    elif outlook.single.count and shortfall:
        warnings.append(f"After the drain, up to {name_files(outlook.single, 'would be left with one copy')}.")
    if warnings and (names := [info.name for info in engine.nodes() if info.id in draining - {giver.id}]):
        warnings.append(f"The drain of {join_words(names)} has begun already, so copies there do not count.")
    if outlook.unconfirmed:
        warnings += describe_unconfirmed(outlook)
        warnings.append("The drain may not finish until all machines are back.")
    warnings += describe_doubt(outlook)

    if not (warnings or shortfall or others):
        lines.append(f"Then you can switch {name} off without losing anything.")
    if outlook.unreadable.count:
        lines.append(
            f"Leave {name} on until the drain has finished. Otherwise {name_files(outlook.unreadable, 'would be unreadable')}."
        )
    found = ChangePreview(name, tuple(lines), tuple(warnings), unreadable_count=None if outlook.doubt else 0)
    return _with_shortfall(found, shortfall, is_one_left, one_copy=one_copy)


def _with_shortfall(found: ChangePreview, reason: str, is_one_left: bool, *, one_copy: bool) -> ChangePreview:
    """Add the result of `find_shortfall` to a preview, as a refusal or as a warning."""
    if not reason:
        return found
    if one_copy and is_one_left:
        return replace(found, warnings=(f"{reason}.", *found.warnings))
    return replace(found, refusal=f"{reason}.", one_copy_helps=is_one_left)


async def _stop(node: ControlAccess, leaver: NodeInfo, away_minutes: float) -> ChangePreview:
    engine, name = node.engine, leaver.name
    outlook = await survey_copies(node, {leaver.id})
    lines = [f"{name} stops. You can start it again only on the machine itself."]
    warnings = describe_outlook(outlook, name)
    if leaver.laptop:
        warnings = warnings or _unstored(name, leaver.laptop)
    else:
        wait = format_duration(60 * away_minutes) if away_minutes else "a minute"
        promise = f"If it is not back after {wait}, the other machines replace its copies."
        lines += _describe_repair(outlook, why_not_replaced(node.status(), cid.peer_id(leaver.id)), promise)

    machines = engine.machines()
    disks = {peer for peer in engine.live() if machines.of(peer) == machines.of(leaver.id)}
    if len(disks) > 1 and not outlook.doubt:
        files = (await survey_copies(node, disks)).unreadable
        if files.count > outlook.unreadable.count:
            warnings += (f"If you switch its whole machine off, {name_files(files, 'would be unreadable')}.",)
    return ChangePreview(name, tuple(lines), warnings, unreadable_count=outlook.unreadable_count)


def _describe_repair(outlook: Outlook, obstacle: str, promise: str) -> list[str]:
    """Return the `promise` of new copies, or why it cannot be kept. Return nothing while that is not known."""
    if obstacle:
        return [obstacle]
    if outlook.unreadable_count:
        return ["The other machines cannot replace the copies of files that they cannot read."]
    return [] if outlook.doubt else [promise]


def _restart(name: str, refusal: str) -> ChangePreview:
    lines = (
        f"ralnode on {name} closes its disk and its connections, and opens them again. The machine does not reboot.",
        "Uploads to it are interrupted. Whoever uses a shared password or a link must sign in again.",
        "To load a new version or a changed configuration file, restart the service on the machine instead.",
    )
    return ChangePreview(name, () if refusal else lines, refusal=refusal)


async def _forget(node: ControlAccess, name_or_id: str) -> ChangePreview:
    """Preview forgetting the dead node with the name or peer id `name_or_id`."""
    try:
        found = find_dead_node(node.engine, name_or_id)
    except RefusedError as error:
        return ChangePreview(name_or_id, (), refusal=f"{error.without_outcome}.", unreadable_count=0)
    outlook, status = await _survey_without_dead(node, found), node.status()
    warnings = describe_outlook(outlook, found.name)
    if found.laptop:
        lines = [f"{found.name} keeps no copies. It still has the pool's secret: if it was lost, run `ralnode rotate`."]
        warnings = _unstored(found.name, found.laptop) + warnings
    else:
        copies = f"the copies that were on {found.name}"
        obstacle = why_not_replaced(status, cid.peer_id(found.id), copies)
        lines = _describe_repair(outlook, obstacle, f"The other machines replace {copies} at once.")
        warnings = _missed_changes_warnings(status, found.name) + warnings
    lines.append("If it comes back, it is a member again, with everything on its disk.")
    return ChangePreview(found.name, tuple(lines), warnings, unreadable_count=outlook.unreadable_count)


async def _survey_without_dead(node: ControlAccess, dead: NodeInfo) -> Outlook:
    """Survey the copies without a node that is offline, unless it had handed everything over before it went."""
    if dead.activity == DRAINED or (dead.laptop and dead.laptop.is_stored):
        return Outlook()
    outlook = await survey_copies(node, {dead.id})
    if dead.laptop:  # it had no copies, so it can only have had the files that nobody else has
        return Outlook(outlook.unreadable, unconfirmed=outlook.unconfirmed, doubt=outlook.doubt)
    return outlook


def _missed_changes_warnings(status: ClusterStatus, name: str) -> tuple[str, ...]:
    """Warn if any node may lack changes that were made on the machine `name`."""
    doubts = [problem for node in status.nodes for problem in node.problems if problem.kind == NAMES_IN_DOUBT]
    for doubt in doubts:
        if doubt.machines and name not in doubt.machines:
            continue
        missed = doubt.missed_changes or "may lack recent changes"
        return (
            f"The pool {missed}: {name} may have the only copies of files that were added or changed there.",
            f"The pool lacks them unless {name} comes back or you restore them. If it still works, switch it on before you wipe its disk.",
        )
    return ()


def _unstored(name: str, report: LaptopReport) -> tuple[str, ...]:
    return () if report.is_stored else (f"Some files of {name} may not be in the pool yet.",)

"""Handles the control commands that make and preview moves, which both `ralnode mv` and the page use.

namespace/renames/rights.py has the rule. A move applies it again in its own transaction, so an outdated preview lets nobody in.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from ralnode.access.move_notes import describe_moves
from ralnode.api import BadNameError
from ralnode.api.tree_answers import MovedAnswer
from ralnode.control.access import ControlAccess
from ralnode.control.commands.declaration import command
from ralnode.control.commands.links import links_of
from ralnode.files.tree.node_tree import check_rename
from ralnode.namespace.model.rows import check_path
from ralnode.namespace.model.shared_links import SharedLink
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.renames.heard_moves import mark_now
from ralnode.namespace.renames.links import ending_links, move_with_links
from ralnode.namespace.renames.rights import Followers, MoveEffect, effect_of, grantees_in
from ralnode.namespace.renames.running_adds import follow_folder, has_gone
from ralnode.namespace.write.batch import WriteBatch
from ralnode.protocol.moves import MovePreview, PreviewMoveParams, RenamedPath, RenamedPathParams
from ralnode.protocol.parameters import MoveParams


@command("mv", from_page=True, needs_names=True)
async def move(node: ControlAccess, params: MoveParams) -> MovedAnswer:
    old, new = await _resolve(node, params.old, params.new, into_folder=params.into_folder)
    links = await _open_links(node)
    ending: list[SharedLink] = []
    machines = _machine_names(node)
    effect = MoveEffect(old, new)

    def work(batch: WriteBatch) -> None:
        nonlocal effect, ending
        followers = Followers.EVERYBODY if params.with_rights else Followers.NOBODY
        effect = effect_of(batch.table, grantees_in(batch.table, machines), old, new, followers)
        ending = _ending_links(ReadTransaction(batch.table), [effect], links, is_erased=params.erase_history)
        if params.erase_history:
            batch.move_without_history(old, new, effect)
        else:
            move_with_links(batch, effect)

    moved = await node.tree.commit_rename(old, new, work, replaces=params.replaces)
    notes = describe_moves([effect], ending, is_erased=params.erase_history)
    return replace(moved, notes=notes)


@command("preview_mv", from_page=True, needs_names=True)
async def preview_move(node: ControlAccess, params: PreviewMoveParams) -> MovePreview:
    """Say who would gain or lose access by some moves, and which links would end."""
    user, machines = node.users.named(params.user) if params.user else None, _machine_names(node)
    typed = zip(params.old, params.new, strict=True)
    moves = [await _resolve(node, old, new, into_folder=params.into_folder) for old, new in typed]

    def read(txn: ReadTransaction) -> list[MoveEffect]:
        for old, new in moves:
            check_rename(txn.table, old, new, replaces=params.replaces)
        grantees = grantees_in(txn.table, machines)
        followers = Followers.USERS if user else Followers.EVERYBODY
        return [effect_of(txn.table, grantees, old, new, followers) for old, new in moves]

    effects = await node.namespace.read(read)
    find_ending = partial(_ending_links, effects=effects, links=await _open_links(node), is_erased=params.erase_history)
    notes = describe_moves(effects, await node.namespace.read(find_ending), user, is_erased=params.erase_history)
    exposed = tuple(path for path, effect in zip(params.old, effects, strict=True) if effect.history_readers)
    return MovePreview(notes, any(each.changes for each in effects), exposed)


@command("renamed_path", from_page=True, needs_names=True)
async def renamed_path(node: ControlAccess, params: RenamedPathParams) -> RenamedPath:
    """Return what a path is called after the moves of folders since a mark; see renames/running_adds.py."""
    try:
        path, base = (each and check_path(each) for each in (params.path, params.base))
    except ValueError as error:
        raise BadNameError(f"{params.path[:200]!r} cannot be a name: {error}") from None

    def read(txn: ReadTransaction) -> RenamedPath:
        table, now = txn.table, mark_now(txn.table)
        mark = params.mark if params.since_unix_ms is None else table.heard_moves.mark_at(params.since_unix_ms)
        if mark is None:
            return RenamedPath(path, base, now)
        present = follow_folder(table, path, mark)
        return RenamedPath(present, follow_folder(table, base, mark), now, has_gone(table, present, mark))

    return await node.namespace.read(read)


async def _resolve(node: ControlAccess, old: str, new: str, *, into_folder: bool) -> tuple[str, str]:
    return await node.tree.resolve_rename(old.strip("/"), new.lstrip("/"), into_folder=into_folder)


async def _open_links(node: ControlAccess) -> list[SharedLink]:
    return [link for link, is_there in await links_of(node).all() if is_there]


def _ending_links(
    txn: ReadTransaction, effects: Sequence[MoveEffect], links: Sequence[SharedLink], *, is_erased: bool
) -> list[SharedLink]:
    if is_erased:
        effects = [replace(each, takes_history=False) for each in effects]
    return ending_links(txn, effects, links)


def _machine_names(node: ControlAccess) -> dict[str, str]:
    return {each.id.hex(): each.name for each in node.engine.nodes()}

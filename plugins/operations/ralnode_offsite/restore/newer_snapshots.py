"""Finds the newer snapshots of the same pool that a restore passes over, and the commands that take them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from ralnode_offsite.restore.repository import SavedSnapshot
from ralnode_offsite.restore.request import Request


def describe_newer(snapshots: Sequence[SavedSnapshot], chosen: SavedSnapshot, request: Request) -> list[str]:
    """Return a line on the pool's newest snapshot and one on its newest complete one, if they are newer than `chosen`.

    Each line ends with a command that also works once the pool has the files of `chosen`.
    """
    newer = [each for each in snapshots if each.time > chosen.time and each.belongs_to(chosen.pool_ids)]
    complete = [each for each in newer if each.is_complete]
    named = dict.fromkeys(newer[:1] + complete[:1])
    return [_describe(each, request) for each in named]


def _describe(snapshot: SavedSnapshot, request: Request) -> str:
    caveat = "" if snapshot.is_complete else ", which is incomplete and may lack files or have older versions of them"
    purpose = "To take its files (the replaced versions stay in the history)"
    if request.merge:  # the owner wants to keep the pool's own files
        purpose = "To add its further files (--overwrite in place of --merge also takes the changed ones)"
    command = replace(request, snapshot=snapshot.short_id, overwrite=not request.merge).command_line
    return f"This restore passes over the newer {snapshot.describe()}{caveat}. {purpose}, run: {command}"

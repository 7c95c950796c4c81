"""Keeps `ralnode uninstall --purge-data` from erasing a machine whose drain is incomplete.

A drain empties one node, but a purge erases every disk of the machine. An owner who has begun a drain wants to keep the
files. If no running node is being drained, the owner's confirmation is enough for a purge.
"""

from __future__ import annotations

import shlex
from pathlib import Path

from ralnode.api import RalnodeError, RefusedError
from ralnode.cli.client import NodeClient
from ralnode.control.protocol.answers import DrainAnswer
from ralnode.internal.layout import Layout


def refuse_incomplete_drain(layout: Layout) -> None:
    """Raise RefusedError if a drain has begun on this machine, and any of its nodes may still hold needed copies."""
    drains = {layout.unit_of(config): _ask_for_drain(layout.control_socket(config)) for config in layout.configs}
    if not any(drain and drain.draining for drain in drains.values()):
        return
    remedies = [_remedy(unit, drain) for unit, drain in drains.items() if not (drain and drain.is_done)]
    if remedies:
        sentences = (
            "this machine is only partly drained, so it may have the last copy of a file. Nothing was changed",
            *remedies,
            "To erase it anyway, first stop its nodes: sudo systemctl stop ralnode 'ralnode@*'",
        )
        raise RefusedError(". ".join(sentences))


def _ask_for_drain(socket: Path) -> DrainAnswer | None:
    """Return the state of a node's drain, or None if the node cannot be asked."""
    try:
        return NodeClient([socket]).ask(DrainAnswer, "drain", {})
    except RalnodeError:
        return None


def _remedy(unit: str, drain: DrainAnswer | None) -> str:
    if drain is None:
        return f"{unit} does not answer. Start it: sudo systemctl start {unit}"
    command = f"sudo ralnode drain --node {shlex.quote(drain.node)}"
    if drain.draining:
        return f"{drain.node} is still being drained. See its progress: {command} --state"
    return f"{drain.node} is still in use. Drain it: {command}"

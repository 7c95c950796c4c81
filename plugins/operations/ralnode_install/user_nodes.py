"""Finds the nodes that users of this machine have started by hand, and chooses the node that becomes the service.
node_migration.py calls it for `ralnode install`.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from ralnode.api import NotFoundError, RalnodeError, RefusedError
from ralnode.identity.last_start import DEFAULT_SLOT, LastStart, all_starts, find_node, read_start, record_path
from ralnode.identity.move_marker import locate
from ralnode.internal.system import account
from ralnode.internal.system.config_file import read_settings
from ralnode.internal.system.layout import USER, Layout


@dataclass(frozen=True, slots=True)
class UserNode:
    """A node that a user has started by hand, with the settings of its last start."""

    user: account.User
    folder: Path
    start: LastStart
    is_default: bool = False
    """Whether the user's plain `ralnode run` starts this node."""
    fault: RalnodeError | None = None
    """The error that keeps the node from becoming the service now, if any."""


def find_all(layout: Layout) -> list[UserNode]:
    """List the nodes of all local users whose home folders can be read."""
    found: dict[tuple[int, Path], UserNode] = {}
    for user in account.users(layout):
        try:
            for node in _nodes_of(user, layout) if user.name != USER else ():
                found.setdefault((user.uid, node.folder), node)
        except OSError:  # a home on a server that does not trust root; --from names such a node
            continue
    return list(found.values())


def _nodes_of(user: account.User, layout: Layout) -> Iterator[UserNode]:
    """Yield a user's default node, and then the node of each recorded start. A node that cannot be located carries the
    error as its `fault`.
    """
    state, config = user.home / ".local/state/ralnode", user.home / ".config/ralnode/ralnode.toml"
    default = layout.state_dir("ralnode") if user.uid == 0 else user.home / ".local/share/ralnode"
    last = read_start(record_path(state, DEFAULT_SLOT))
    start = last or LastStart(str(default))
    try:
        folders = [Path(start.data_dir)]
        if config.is_file() and not start.config_file:
            start = replace(start, config_file=str(config))
        if configured := read_settings(config).get(("node", "data_dir")):
            folders.insert(0, user.expand(str(configured)))
        if (folder := find_node(folders, state)) and os.access(folder, os.X_OK):
            yield UserNode(user, folder, start, is_default=True)
    except RalnodeError as error:
        yield UserNode(user, Path(start.data_dir), start, is_default=True, fault=error)
    for other in all_starts(state):
        try:
            if folder := locate(Path(other.data_dir)):
                yield UserNode(user, folder, other)
        except RalnodeError as error:
            yield UserNode(user, Path(other.data_dir), other, fault=error)


def in_folder(folder: Path, nodes: Sequence[UserNode]) -> UserNode:
    """Describe the node in a folder, with its owner's settings if they are known. Raises NotFoundError."""
    found = locate(folder)
    if found is None:
        raise NotFoundError(f"there is no node in {folder}. Nothing was changed")
    owner = found.stat()
    unknown = UserNode(account.User("", owner.st_uid, owner.st_gid, found), found, LastStart(str(found)))
    return next((node for node in nodes if node.folder == found and node.user.uid == owner.st_uid), unknown)


def choose(nodes: Sequence[UserNode], invoker: str) -> UserNode | None:
    """Choose the default node of the user who called sudo. Raises RefusedError if there are only other nodes."""
    chosen = next((node for node in nodes if node.user.name == invoker and node.is_default), None)
    if chosen is None and nodes:
        choices = " or ".join(f"--from {shlex.quote(str(node.folder))} (of {node.user.name})" for node in nodes)
        raise RefusedError(
            f"this machine already has a node. Nothing was changed. To make it the service, add {choices}. "
            "To leave it alone and start an empty one, add --new-node"
        )
    return chosen

"""Keeps `ralnode uninstall --purge-data` from erasing a machine whose drain is incomplete.

A drain empties one node, but a purge erases every disk of the machine. An owner who has begun a drain wants to keep the
files. Only a running node can report a drain, so a machine whose nodes are all stopped is erased as confirmed.
"""

from __future__ import annotations

import shlex

from ralnode.api import RalnodeError, RefusedError
from ralnode.cli.client import NodeClient
from ralnode.control.protocol.answers import DrainAnswer, NodesAnswer
from ralnode.internal.layout import Layout


def refuse_incomplete_drain(layout: Layout) -> None:
    """Raise RefusedError if a drain has begun on this machine, and any of its nodes may still hold needed copies."""
    clients = {layout.unit_of(config): NodeClient([layout.control_socket(config)]) for config in layout.configs}
    if not any(map(_knows_of_local_drain, clients.values())):
        return
    remedies = [remedy for unit, client in clients.items() if (remedy := _find_remedy(unit, client))]
    if remedies:
        sentences = (
            "this machine is only partly drained, so it may have the last copy of a file. Nothing was changed",
            *remedies,
            "To erase it anyway, first stop its nodes: sudo systemctl stop ralnode 'ralnode@*'",
        )
        raise RefusedError(". ".join(sentences))


def _knows_of_local_drain(client: NodeClient) -> bool:
    """Tell whether a node answers that it, or another node of its machine, has begun or finished a drain."""
    try:
        nodes = client.ask(NodesAnswer, "nodes").nodes
    except RalnodeError:
        return False
    own_hosts = {node.host for node in nodes if node.is_me and node.host}
    return any(node.draining for node in nodes if node.is_me or node.host in own_hosts)


def _find_remedy(unit: str, client: NodeClient) -> str:
    """Say what the owner must do before this node can be erased, or return "" if it is drained."""
    try:
        drain = client.ask(DrainAnswer, "drain", {})
    except RalnodeError:
        restart = f"{unit} does not answer. Restart it: sudo systemctl restart {unit}"
        disk = unit.partition("@")[2]
        return f"{restart}. If its disk is dead: sudo ralnode disk remove {disk} --lost" if disk else restart
    if drain.is_done:
        return ""
    command = f"sudo ralnode drain --node {shlex.quote(drain.node)}"
    if drain.draining:
        return f"{drain.node} is still being drained. See its progress: {command} --state"
    return f"{drain.node} is still in use. Drain it: {command}"

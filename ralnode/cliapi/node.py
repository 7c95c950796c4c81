"""Lets command plugins reach the node that `--socket`, `--config` and `--node` select, and render its answers as the
core does.
"""

from __future__ import annotations

from dataclasses import replace

from rich.console import Group, RenderableType
from rich.text import Text

from ralnode.api import ClusterStatus
from ralnode.api.tree_answers import FileAnswer
from ralnode.cli.answer_output import ask_and_show
from ralnode.cli.client import NodeClient
from ralnode.cli.context import node_client
from ralnode.cli.render import files, health, nodes
from ralnode.cli.text import clean
from ralnode.status.repair_outlook import announced_nodes
from ralnode.status.text import causes

__all__ = ["NodeClient", "ask_and_show", "node_client", "render_path", "render_status"]


def render_status(status: ClusterStatus) -> RenderableType:
    """Render the table of machines and the sentence about the pool's health."""
    return Group(
        nodes.table(announced_nodes(status)),
        Text(),
        health.sentence(status),
        *(Text(clean(each)) for each in causes(status)),
    )


def render_path(client: NodeClient, path: str, root: str) -> RenderableType:
    """Render a file or folder as `ralnode show` does, with `root` as its CID. Raises RalnodeError."""
    return files.details(replace(client.ask(FileAnswer, "show", {"path": path}), root=root))

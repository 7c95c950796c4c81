"""Leads from a path that the trash cannot bring back to the snapshots that have it.

The node's answers to `rm` also reach users, who must not learn of snapshots. So the command line asks separately.
"""

from __future__ import annotations

from ralnode.api import RalnodeError
from ralnode.cli.client import NodeClient
from ralnode.cli.text import clean
from ralnode.protocol.answers import ChangePreview
from ralnode.util.phrases import listed


def name_snapshots(client: NodeClient, path: str) -> str:
    """Return a sentence without a full stop that names the snapshots which have a path, or "" if none is known."""
    try:
        references = client.ask(ChangePreview, "preview", {"action": "remove", "path": path, "now": True}).snapshots
    except RalnodeError:  # A hint must not hide the outcome of the command itself.
        return ""
    if not references:
        return ""
    noun = "snapshot" if len(references) == 1 else "snapshots"
    return f"An earlier state of it is in the {noun} {listed([clean(each) for each in references])}"

"""Leads from a path that the trash cannot bring back to the snapshots that have it, and from `rm FOLDER@NAME` to
`snapshot remove`.

The node's answers to `rm` also reach users, who must not learn of snapshots. So the command line asks separately.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from ralnode.api import NotFoundError, RalnodeError, UsageError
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


@contextmanager
def explaining_snapshots(client: NodeClient, paths: Sequence[str]) -> Iterator[None]:
    """Replace the error for a path that `rm` has not found, if one of `paths` names a snapshot.

    The node's own error would suggest the snapshot's folder, which is the last thing that should be removed.
    """
    try:
        yield
    except NotFoundError:
        for path in paths:
            if "@" in path and is_known(client, "snapshot_preview", path):
                raise UsageError(
                    f"{clean(path)} names a snapshot, which rm does not take. "
                    "To remove a snapshot: ralnode snapshot remove FOLDER NAME"
                ) from None
        raise


def is_known(client: NodeClient, command: str, path: str) -> bool:
    """Tell whether a control command that only reads finds a path."""
    try:
        client.command(command, {"path": path})
    except RalnodeError:
        return False
    return True

"""The mount's route and answers on the control socket.

Every node imports this module. The mount's own protocol is in messages.py, which only a node with a mount imports.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

SOCKET_ROUTE: Final = "/v1/mount"
"""The route of the control socket that makes the node listen for mounts. It answers with `messages.VERSION`."""
UNSTORED_MAX: Final = 200
"""The most unstored files that a node lists. Their document must fit into a full store."""


@dataclass(frozen=True, slots=True)
class UnstoredFile:
    """A file with changes that a mount has accepted and that the pool lacks."""

    path: str
    reason: str
    is_lost: bool = False
    """Whether the changes are gone. Otherwise the mount keeps them and tries again."""


@dataclass(frozen=True, slots=True)
class UnstoredAnswer:
    """The answer of the control command `unstored`. Its paths are those of the pool."""

    node: str
    files: tuple[UnstoredFile, ...]
    is_dismissed: bool

"""Names the roles that plugins can fill, and the default providers for each.

The same words appear in the hooks (`provide_storage`) and in the configuration (`[use] storage`). selection.py applies
the defaults.
"""

from collections.abc import Mapping
from typing import Final

EXCLUSIVE: Final = ("storage", "transport", "gossip", "planner")
"""The roles for which a node has exactly one provider."""

LISTED: Final = ("discovery", "gateway", "ui", "service")
"""The roles for which a node may run any number of providers."""

ROLES: Final = EXCLUSIVE + LISTED

DEFAULTS: Final[Mapping[str, tuple[str, ...]]] = {
    "storage": ("sqlite",),
    "transport": ("http",),
    "gossip": ("swim",),
    "planner": ("rendezvous",),
    "discovery": ("static", "mdns"),
    "gateway": ("ipfs", "libp2p", "s3", "webdav"),
    "ui": ("web",),
    "service": ("lists", "notify"),
}
"""The providers that are chosen when `[use]` names none. Each applies only if a loaded plugin offers it."""

MISSING_ROLE_EFFECT: Final[Mapping[str, str]] = {
    "storage": "it cannot store or serve blocks",
    "transport": "it cannot talk to peers",
    "gossip": "it cannot know which peers are online",
    "planner": "it cannot decide which blocks to keep",
    "discovery": "it cannot find peers by itself",
    "gateway": "it cannot serve IPFS tools, S3 clients and the like",
    "ui": "it has no status page",
}
"""The consequence of having no provider for a role, as words for error messages."""

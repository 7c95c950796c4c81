"""The words for the roles, as they stand in hooks and in the configuration, and the defaults."""

from collections.abc import Mapping
from typing import Final

EXCLUSIVE: Final = ("storage", "transport", "gossip", "planner")
"""A node has exactly one of each."""

LISTED: Final = ("discovery", "gateway", "ui", "service")
"""Any number run beside each other."""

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
"""Preferences, not names the node depends on: each applies only when a plugin provides it."""

MISSING_ROLE_EFFECT: Final[Mapping[str, str]] = {
    "storage": "it cannot store or serve blocks",
    "transport": "it cannot talk to peers",
    "gossip": "it cannot know which peers are online",
    "planner": "it cannot decide which blocks to keep",
    "discovery": "it cannot find peers by itself",
    "gateway": "it cannot serve IPFS tools, S3 clients and the like",
    "ui": "it has no status page",
}
"""What a node cannot do without the role."""

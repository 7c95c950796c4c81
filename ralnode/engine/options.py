"""`EngineOptions` holds the engine's settings. The node derives them from its configuration."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from ralnode.api import NodeId, Root
from ralnode.api.limits import GRACE_LAST_COPY_SECONDS, GRACE_SECONDS
from ralnode.engine.cluster.features import SUPPORTED
from ralnode.engine.cluster.sync_scheduler import RoundOptions
from ralnode.engine.placement.plan_scheduler import PlanOptions


@dataclass(frozen=True, slots=True)
class EngineOptions:
    """The settings of one engine. The demo and the tests shorten the times."""

    group: str = "default"
    version: str = ""
    planner: str = "rendezvous/1"
    """The name and version of the planner with which the node starts."""
    planner_options_digest: bytes = b""
    planner_code_digest: bytes = b""
    repair_grace_seconds: float = GRACE_SECONDS
    repair_grace_last_copy_seconds: float = GRACE_LAST_COPY_SECONDS
    record_interval_seconds: float = 5.0
    """The interval between two records of this node that only update its figures."""
    announce_interval_seconds: float = 1.0
    """The interval between two gossip announcements that this node's state has changed."""
    default_copies: int = 2
    plan: PlanOptions = field(default_factory=PlanOptions)
    rounds: RoundOptions = field(default_factory=RoundOptions)
    node_text: Callable[[NodeId], str] = bytes.hex
    """The function that formats a node id for users."""
    root_text: Callable[[Root], str] = bytes.hex
    features: frozenset[str] = SUPPORTED

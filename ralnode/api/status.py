"""What the page, `ralnode status`, `--json` and /api/v1/status all show: one model, made in engine/health/pool_status.py."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, Literal, TypeAlias

from ralnode.api.model import Liveness
from ralnode.api.offsite import OffsiteStatus
from ralnode.api.problems import OFFSITE_OVERDUE, Problem
from ralnode.compat.api import restore

Readers: TypeAlias = Literal["members", "lan"]
"""Who may read files without a password: only machines of the cluster, or every machine on the LAN that knows a CID."""

READERS_SHORT: Final[Mapping[str, str]] = {
    "members": "Only your pool can read files here without a password.",
    "lan": "Every device on your network can read files here.",
}
READERS_SENTENCES: Final[Mapping[str, str]] = {
    "members": "Only machines of your pool can read files here. All others need a password for the status page.",
    "lan": "Every device on your network can read any file here whose address (CID) it knows, without a password. "
    "Only machines of your pool can add or change files.",
}


class Health(StrEnum):
    """From best to worst."""

    HEALTHY = "healthy"
    FULL = "full"
    """Healthy, without room for more."""
    MOVING = "moving"
    """Healthy, and some copies are on their way to other machines. None goes before others have it."""
    TOO_FEW_MACHINES = "too few machines"
    """Every machine that is online has its copy, and files should have more."""
    NO_ROOM = "no room"
    """Some copies have no place; every file has at least one."""
    UNCOPIED = "copying"
    """New files have fewer copies than they should; nothing was lost."""
    REPAIRING = "repairing"
    """Copies went with a machine."""
    CHECKING = "checking"
    """Not known yet: a node that has just started counts what it has."""
    AT_RISK = "at risk"
    """A node has a problem that needs its owner: a wrong clock, or watched files that are not stored."""
    UNAVAILABLE = "data unavailable"


@dataclass(frozen=True, slots=True)
class Activity:
    """Something that takes a while, and how far it is."""

    text: str
    """`Checking this node's files`"""
    done_count: int
    total_count: int


@dataclass(frozen=True, slots=True)
class NodeStatus:
    id: str
    """Shown as a libp2p peer id, 12D3KooW…"""
    name: str
    is_me: bool
    liveness: Liveness
    activity: str
    capacity_bytes: int
    used_bytes: int
    zone: str
    version: str
    address: str
    page_url: str
    copy_bytes: int
    """What it keeps for the pool."""
    cache_bytes: int
    """What goes as soon as room is needed."""
    planned_count: int
    """Blocks that the plan gives it, …"""
    missing_count: int
    """… and those of them that it still lacks."""
    missing_bytes: int
    last_seen_seconds: float
    """Since it was last heard of; 0 for this node."""
    repair_in_seconds: float | None
    """For a dead node: when the others start replacing its copies; 0 once they do. None when nothing can be, or need be,
    copied."""
    receive_bytes_per_second: float = 0.0
    send_bytes_per_second: float = 0.0
    draining: bool = False
    disk_total_bytes: int = 0
    """Of the disk that its store lies on; 0 when it does not say."""
    disk_free_bytes: int = 0
    started_unix_ms: int = 0
    """By its own clock; 0 when it does not say."""
    away_until_ms: int = 0
    """Wall clock up to which an announced absence moves nothing."""
    planner: str = ""
    read_only_reason: str = ""
    """Of this node only: why its store refuses writes."""
    planned_bytes: int = 0
    """Of the blocks that the plan gives it."""
    warning: str = ""
    """What its owner should mend, as this node sees it: `its clock is 2 h behind`."""
    problems: tuple[Problem, ...] = ()
    """As it last reported them. Those of this node that need help also end its `warning`."""
    host: str = ""
    """Equal for the nodes of one machine; empty if it does not say."""

    @property
    def problem_warning(self) -> str:
        """Describe the problems that need somebody's help."""
        own = (each for each in self.problems if each.kind != OFFSITE_OVERDUE)
        return "; ".join(each.text or each.summary for each in own if not each.is_transient)

    @property
    def other_warning(self) -> str:
        """Return `warning` without what `problems` says too."""
        return self.warning.removesuffix(self.problem_warning).removesuffix("; ")

    @property
    def free_bytes(self) -> int:
        """What it can still store: what its capacity leaves, or its disk where that is less. Cache goes for it."""
        left = self.capacity_bytes - self.used_bytes
        return max(0, (min(left, self.disk_free_bytes) if self.disk_total_bytes else left) + self.cache_bytes)


@dataclass(frozen=True, slots=True)
class EntryStatus:
    """A name at the top of the pool: a file, or a folder with all that is in it."""

    name: str
    size_bytes: int
    file_count: int
    copies: int
    """Wanted."""
    health: Health
    """Of the file in it that is worst off."""
    is_folder: bool
    changed_unix_ms: int
    root: str = ""
    """CID of a single file, or of a folder that came by its CID."""
    other_copies: tuple[int, ...] = ()
    """Other numbers of copies that files or folders in it ask for."""

    @property
    def most_copies(self) -> int:
        return max((self.copies, *self.other_copies))

    @property
    def needs_attention(self) -> bool:
        """By itself; what concerns all files alike is said once, in the sentence."""
        return self.health in (Health.NO_ROOM, Health.REPAIRING, Health.AT_RISK, Health.UNAVAILABLE)


@dataclass(frozen=True, slots=True)
class GatewayStatus:
    """Where a gateway of this node listens for IPFS tools; a port is 0 where it does not."""

    host: str
    """The address that it has bound: 0.0.0.0 or :: is all of this machine's. In a `ClusterStatus` it is one that clients can use."""
    port: int = 0
    tls_port: int = 0
    fingerprint: str = ""
    """SHA-256 of its TLS certificate, if the gateway reports it."""


@dataclass(frozen=True, slots=True)
class CheckStatus:
    """How far this node is with reading every block of its disk and comparing it with its hash (`ralnode verify`)."""

    state: str = "idle"
    """idle, running, paused, done, stopped or failed."""
    checked_count: int = 0
    total_count: int = 0
    bad_count: int = 0
    """Damaged blocks found by this check or, when none runs, by the last one."""
    ended_unix_ms: int = 0
    """When all blocks had been checked last; 0 is never."""
    due_unix_ms: int = 0
    """When the next check begins by itself."""


@dataclass(frozen=True, slots=True)
class EventLine:
    unix_ms: int
    level: str
    """info, warning or error."""
    text: str


@dataclass(frozen=True, slots=True)
class PlanChange:
    """One plan that this node took over: what it moves here, and what in the cluster made it necessary."""

    unix_ms: int
    planner: str
    digest: str
    reasons: tuple[str, ...]
    """`node attic came`, `film was added`; at most a few, the rest counted in the last."""
    planned_count: int
    """Blocks that this node should have from now on, …"""
    missing_count: int
    """… and those of them that it has yet to get."""
    missing_bytes: int


@dataclass(frozen=True, slots=True)
class ClusterStatus:
    sentence: str
    """The one sentence of truth."""
    health: Health
    me: str
    group: str
    planner: str
    plan_digest: str
    plan_agreement: bool
    """Whether all live nodes with this planner report the same digest."""
    nodes: tuple[NodeStatus, ...]
    entries: tuple[EntryStatus, ...]
    deficit_bytes: int
    """Bytes to copy until every block has its copies, including those that no machine has room for."""
    storable_bytes: int
    """How much more fits with the default number of copies, over the live nodes, once those copies are made."""
    seconds_left: float | None
    events: tuple[EventLine, ...]
    unix_ms: int
    version: str
    gateways: tuple[GatewayStatus, ...] = ()
    """Of this node."""
    default_copies: int = 2
    """What `storable_bytes` reckons with, and new files get."""
    plan_changes: tuple[PlanChange, ...] = ()
    """The newest last."""
    activities: tuple[Activity, ...] = ()
    """Of this node."""
    check: CheckStatus = CheckStatus()
    trash_bytes: int = 0
    """Of deleted files and old versions, each once."""
    awaited: tuple[str, ...] = ()
    """Names of the machines without whose answer it is not known how many copies there are."""
    readers: str = "members"
    """In force on this node; see `Readers`."""
    health_without_problems: Health | None = None
    """What `health` would be if no node reported a problem; None when none does."""
    unreadable_count: int = 0
    """Files that cannot be read now; `ralnode ls --damaged` lists them."""
    is_unreadable_count_exact: bool = True
    """False while the machines are still being asked: there are at least so many."""
    offsite: OffsiteStatus | None = None
    """The copy outside the house; None in a pool that has none and expects none."""
    upload_bytes: int = 0
    """The size of the unfinished uploads on the machines that are online; `ralnode du` lists them."""

    @property
    def stored_health(self) -> Health:
        """Return the health of what is in the pool already."""
        return self.health_without_problems or self.health


restore(__name__)

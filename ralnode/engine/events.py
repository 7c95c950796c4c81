"""The events that the engine takes (named in the past tense) and the effects that it returns (named as commands).

The shell feeds events together with the time, and carries out the effects in order. The engine never waits: the outcome
of an effect comes back as an event. "Names" means the namespace, and all keys are short keys.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple, TypeAlias

from ralnode.api.access import User
from ralnode.api.model import Address, Entry, Keys, NodeId, Peer, Root, Source, Usage, View
from ralnode.api.problems import Problem
from ralnode.api.roles import SendDatagram
from ralnode.api.status import Readers
from ralnode.engine.blockmap.block_lists import BlockLists, Leaves
from ralnode.engine.blockmap.block_rows import States
from ralnode.engine.blockmap.key_sets import NO_KEYS
from ralnode.engine.placement.plan_computation import Outcome, Task
from ralnode.engine.replication.have import HaveRequest, encode_request
from ralnode.vectors.version_vector import EMPTY_VECTOR, VersionVector

# --- events ---------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Ticked:
    """The time `Engine.wake_at` has come."""


@dataclass(frozen=True, slots=True)
class DatagramReceived:
    data: bytes
    sender: Address


@dataclass(frozen=True, slots=True)
class PeerHinted:
    """Discovery or the user names an address where somebody may listen."""

    address: Address
    origin: str


@dataclass(frozen=True, slots=True)
class SyncRequested:
    """A peer POSTed a sync body; answer with `ReplySync(request, …)`."""

    request: int
    peer: NodeId
    seen_at: Address
    body: bytes
    decoded: HaveRequest | None = None
    """The have request in the body, if the shell has decoded it. The engine cannot decode a vector in the short form."""


@dataclass(frozen=True, slots=True)
class SyncAnswered:
    """A peer has answered a `SyncWith`."""

    asked: Peer
    peer: NodeId
    seen_at: Address
    body: bytes
    have_request: int = 0


@dataclass(frozen=True, slots=True)
class SyncFailed:
    """A `SyncWith` got no valid answer."""

    asked: Peer
    reason: str
    have_request: int = 0


@dataclass(frozen=True, slots=True, eq=False)
class Listed:
    """The blocks of one content, and how the store holds each leaf. `leaves` is None while interior nodes are missing
    here, since the leaves cannot be known then.
    """

    root: Root
    leaves: Leaves | None
    held: States
    interior: Keys = field(default_factory=lambda: NO_KEYS)


class GivenKey(NamedTuple):
    """The stored part of an access key for programs; see `ralnode.api.ProgramKey`."""

    scope: str
    folder: str
    salt: str
    """A value that is new for each key, so that a removed key never becomes valid again."""
    owner_id: str = ""
    """The id of the user who made the key, if any."""


@dataclass(frozen=True, slots=True, eq=False)
class NamesChanged:
    """The namespace has changed durably, through a local write or a peer's delta."""

    sources: tuple[Source, ...] = ()
    """The contents that are new, or whose options or names have changed."""
    gone: tuple[Root, ...] = ()
    """The contents that no file version refers to any more."""
    erased: frozenset[Root] = frozenset()
    """The part of `gone` that a user has deleted for good. Its blocks are deleted instead of becoming cache."""
    entries: Mapping[str, Entry | None] = field(default_factory=dict)
    """The top-level names that have changed. None means that the name is gone."""
    version_vector: VersionVector = EMPTY_VECTOR
    """The namespace's version vector."""
    vector_digest: bytes = b""
    """The namespace's vector digest, in the short form."""
    latest_ms: int = 0
    """The latest time of a change."""
    expired_ms: int = 0
    """The date up to which the trash has expired."""
    keys: Mapping[str, GivenKey] | None = None
    """All access keys for programs, by name, or None if they are unchanged."""
    users: Mapping[str, User] | None = None
    """All users, by name, or None if they are unchanged."""
    is_lost: bool = False
    """Whether the namespace was lost and has not come back from a peer. For up to 30 days, blocks that seem unused may
    then belong to a file.
    """
    blocks: tuple[Listed, ...] = ()
    """The block lists that are already known, which are those of the contents added on this node."""
    notes: tuple[str, ...] = ()
    """Lines for the event log."""
    is_incomplete: bool = False
    """Whether the namespace lacks rows that it once had. That lasts until a peer sends them or the owner accepts the
    loss.
    """
    differing_count: int = 0
    """The number of files in which the namespace differed from a peer's without a change, since the owner last accepted
    that.
    """
    streamed: Iterable[Root] = ()
    """The contents of a large change that are in neither `sources` nor `gone`. The engine gets them beforehand, in
    `ContentsChanged` events.
    """
    streamed_erased: Iterable[Root] = ()
    """The erased contents of a large change that are not in `erased`."""


@dataclass(frozen=True, slots=True, eq=False)
class ContentsChanged:
    """One part of a large change, or of the contents that are loaded before `Loaded`. The fields mean the same as in
    `NamesChanged`, which ends a large change.
    """

    sources: tuple[Source, ...] = ()
    gone: tuple[Root, ...] = ()
    erased: frozenset[Root] = frozenset()
    blocks: tuple[Listed, ...] = ()
    has_failed: bool = False
    """Whether some contents could not be read, so that the namespace counts as incomplete."""


@dataclass(frozen=True, slots=True, eq=False)
class ListsRecalled:
    """Block lists that an earlier run saved have been read. `HeldListed` events follow, and then `Loaded`."""

    lists: BlockLists


@dataclass(frozen=True, slots=True, eq=False)
class HeldListed:
    """The store has listed, before `Loaded`, its blocks with first <= key <= last in ascending order, and how it holds
    each.
    """

    first: int
    last: int
    keys: Keys
    held: States


@dataclass(frozen=True, slots=True)
class Loaded:
    """An engine that was started with `is_loading` has received all contents."""


@dataclass(frozen=True, slots=True)
class NamesPulled:
    """A `PullNames` has ended. Any `NamesChanged` that it caused came before this event."""

    peer: NodeId
    reason: str = ""
    """The reason why the pull failed; empty on success."""


@dataclass(frozen=True, slots=True, eq=False)
class CopiesListed:
    """The store has listed replicas for `ListCopies`, in ascending order. The answer may take several events."""

    keys: Keys
    is_last: bool = True


@dataclass(frozen=True, slots=True)
class InteriorStored:
    """All interior nodes of these contents are durable here, after a `FetchInterior`. The engine then lists their
    blocks.
    """

    roots: tuple[Root, ...]


@dataclass(frozen=True, slots=True)
class InteriorFailed:
    """A `FetchInterior` has failed for these contents."""

    roots: tuple[Root, ...]
    peer: NodeId | None
    """The peer that was asked, or None if this node's own disk is full or failing."""
    reason: str
    peer_fault: bool
    """Whether the bytes were wrong, and not merely unavailable."""


@dataclass(frozen=True, slots=True, eq=False)
class BlocksListed:
    """The store has answered a `ListBlocks`. The answer may take several events."""

    files: tuple[Listed, ...]


@dataclass(frozen=True, slots=True, eq=False)
class BlocksStored:
    """Part of a `FetchBlocks` or `CopyLinked` is verified and durable."""

    task: int
    keys: Keys
    size_bytes: int


@dataclass(frozen=True, slots=True, eq=False)
class BlocksKept:
    """A `KeepBlocks` has turned `keys` into replicas. The blocks in `gone` had already been evicted."""

    keys: Keys
    gone: Keys


@dataclass(frozen=True, slots=True, eq=False)
class BlocksPushed:
    """A peer's push has made replicas of these blocks, which belong to known files. `keys` are ascending."""

    keys: Keys


@dataclass(frozen=True, slots=True)
class RoomAwaited:
    """A write waits until this node has handed replicas to its peers. The event is repeated while it waits."""

    stalled_seconds: float = 0.0
    """The time for which a write of this node has waited while no blocks moved."""


@dataclass(frozen=True, slots=True)
class WritePushed:
    """A push has succeeded: one of this node's own, or one from a peer that is pacing (pace.py)."""

    writer: NodeId
    roots: tuple[Root, ...] = ()
    """The contents whose new blocks this node has pushed."""


@dataclass(frozen=True, slots=True, eq=False)
class BlocksGone:
    """The store has lost these blocks: they were damaged or deleted, or their linked file has changed."""

    keys: Keys


@dataclass(frozen=True, slots=True, eq=False)
class BlocksRecovered:
    """The store holds these blocks by its own doing: from its quarantine, or from a rebuilt index."""

    keys: Keys
    held: States


@dataclass(frozen=True, slots=True, eq=False)
class EvictedFound:
    """A `FindEvicted` has found that the store no longer has these blocks."""

    keys: Keys


@dataclass(frozen=True, slots=True, eq=False)
class BlocksDeleted:
    """A `DeleteBlocks` has deleted these blocks. A content that was added meanwhile may use them too."""

    number: int
    keys: Keys


@dataclass(frozen=True, slots=True, eq=False)
class BlocksReleased:
    """A `ReleaseBlocks` has turned these replicas into cache. `keys` is empty if the store refused."""

    number: int
    keys: Keys


@dataclass(frozen=True, slots=True)
class FetchEnded:
    """A `FetchBlocks` or `CopyLinked` is over; `reason` is empty when all that the peer had has come."""

    task: int
    reason: str = ""
    peer_fault: bool = False
    full: bool = False


@dataclass(frozen=True, slots=True)
class PlanComputed:
    """A `ComputePlan` has ended. If the planner failed, `outcome` is None and `reason` says why."""

    epoch: int
    outcome: Outcome | None
    seconds: float
    reason: str = ""


@dataclass(frozen=True, slots=True)
class UsageMeasured:
    usage: Usage


@dataclass(frozen=True, slots=True)
class NodeChanged:
    """The owner changed something about this node; None leaves a field as it is."""

    capacity_bytes: int | None = None
    addresses: tuple[Address, ...] | None = None
    page_url: str | None = None
    away_until_ms: int | None = None
    draining: bool | None = None
    gateway_port: int | None = None
    least_copies: int | None = None
    """The fewest replicas that must remain elsewhere when this node releases its own: 2, or 1 if the owner accepts
    that.
    """
    replaces: NodeId | None = None
    """The old or dead node whose share this one takes over."""
    upload_bytes: int | None = None
    is_laptop: bool | None = None
    """Whether this node keeps no copies for the pool. A change ends any draining."""


@dataclass(frozen=True, slots=True)
class LanChanged:
    """This machine's LAN interfaces are now in these subnets, such as 192.168.1.0/24. They are not published."""

    networks: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ProblemsChanged:
    """This node's record should list these problems from now on."""

    problems: tuple[Problem, ...]


@dataclass(frozen=True, slots=True)
class NodeForgotten:
    """A user says that this dead node does not come back."""

    node: NodeId


@dataclass(frozen=True, slots=True)
class FeatureActivated:
    """A user needs a feature that every member supports."""

    feature: str


@dataclass(frozen=True, slots=True)
class ReadersChosen:
    """A user says who may read the files, on every machine."""

    readers: Readers


@dataclass(frozen=True, slots=True)
class PlannerChosen:
    """A user names the planner of the whole pool."""

    name: str


@dataclass(frozen=True, slots=True)
class PlannerLoaded:
    """The latest `LoadPlanner` has ended, and this planner computes all further plans."""

    planner: str
    """The planner's name and version."""
    options_digest: bytes = b""
    needs_files: bool = False
    obstacle: str = ""
    """The reason why this is not the planner that was asked for; see cluster/planner_records.py."""
    code_digest: bytes = b""


@dataclass(frozen=True, slots=True)
class TimeConfirmed:
    """The owner says that this machine's clock is right."""


@dataclass(frozen=True, slots=True)
class Stopping:
    """The node is shutting down. With `for_good` it also leaves the cluster."""

    for_good: bool = False


Event: TypeAlias = (
    Ticked
    | DatagramReceived
    | PeerHinted
    | SyncRequested
    | SyncAnswered
    | SyncFailed
    | NamesChanged
    | ContentsChanged
    | ListsRecalled
    | HeldListed
    | Loaded
    | NamesPulled
    | CopiesListed
    | InteriorStored
    | InteriorFailed
    | BlocksListed
    | BlocksStored
    | BlocksKept
    | BlocksPushed
    | RoomAwaited
    | WritePushed
    | BlocksGone
    | BlocksRecovered
    | EvictedFound
    | BlocksDeleted
    | BlocksReleased
    | FetchEnded
    | PlanComputed
    | UsageMeasured
    | NodeChanged
    | LanChanged
    | ProblemsChanged
    | NodeForgotten
    | ReadersChosen
    | PlannerChosen
    | PlannerLoaded
    | FeatureActivated
    | TimeConfirmed
    | Stopping
)

# --- effects --------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class SyncWith:
    """POST this message to the peer; `SyncAnswered` or `SyncFailed` follows, with the same `have_request`."""

    peer: Peer
    message: bytes | HaveRequest
    """An encoded message of anti-entropy, or a have request, whose version vector the shell encodes for this peer."""
    have_request: int = 0
    """The number of the have request, or 0 for anti-entropy."""

    @property
    def body(self) -> bytes:
        """The encoded message, with any version vector in the full form."""
        return self.message if isinstance(self.message, bytes) else encode_request(self.message)


@dataclass(frozen=True, slots=True)
class ReplySync:
    """Answer a `SyncRequested`. If `refusal` is set, the request was malformed: close it, and count it against the
    peer.
    """

    request: int
    body: bytes
    refusal: str = ""


@dataclass(frozen=True, slots=True)
class SaveState:
    """Make these documents durable; None deletes."""

    items: Mapping[bytes, bytes | None]


@dataclass(frozen=True, slots=True)
class PullNames:
    """Ask this peer for the names that it knows and this node does not; `NamesChanged` and `NamesPulled` follow."""

    peer: Peer


@dataclass(frozen=True, slots=True)
class ComputePlan:
    """Call `plan_computation.place` in a thread; `PlanComputed` follows."""

    epoch: int
    view: View
    task: Task


@dataclass(frozen=True, slots=True)
class LoadPlanner:
    """Build the planner that the pool has chosen. `PlannerLoaded` follows, unless another `LoadPlanner` comes first."""

    name: str


@dataclass(frozen=True, slots=True)
class FetchInterior:
    """Fetch the interior nodes of one content, or of several whose only interior node is the root. Report each content
    in an `InteriorStored` or an `InteriorFailed`.
    """

    sources: tuple[Source, ...]
    peer: Peer


@dataclass(frozen=True, slots=True)
class ListBlocks:
    """Walk the interior nodes in the store, and ask it which of the blocks it has; `BlocksListed` follows."""

    sources: tuple[Source, ...]


@dataclass(frozen=True, slots=True, eq=False)
class FetchBlocks:
    """Fetch blocks from one peer in one request. `BlocksStored` events follow as groups become durable, then one
    `FetchEnded`.
    """

    task: int
    peer: Peer
    keys: Keys
    size_bytes: int


@dataclass(frozen=True, slots=True, eq=False)
class CopyLinked:
    """Turn linked blocks into replicas by copying them from the user's file. The same events follow as for
    `FetchBlocks`.
    """

    task: int
    keys: Keys
    size_bytes: int


@dataclass(frozen=True, slots=True, eq=False)
class KeepBlocks:
    """Turn cached blocks into replicas; `BlocksKept` follows."""

    keys: Keys


@dataclass(frozen=True, slots=True, eq=False)
class FindEvicted:
    """Look up which of these cached blocks the store has evicted; `EvictedFound` follows."""

    keys: Keys


class ReleaseReason(Enum):
    """Why replicas become cache. It decides whether they are deleted later (blocks/expiry/expired_blocks.py)."""

    SURPLUS = auto()
    """Enough other nodes have replicas."""
    EXPIRED = auto()
    """This node has seen the last content that used the blocks leave the pool."""
    UNKNOWN = auto()
    """No known content uses the blocks, but this node has not seen their content end."""


@dataclass(frozen=True, slots=True, eq=False)
class ReleaseBlocks:
    """Turn replicas into cache; `BlocksReleased` follows. Skip blocks on which an add has relied since this request,
    even if that add has ended: the peers that confirmed their replicas do not know its file.
    """

    number: int
    keys: Keys
    reason: ReleaseReason = ReleaseReason.SURPLUS


@dataclass(frozen=True, slots=True)
class CancelFetch:
    task: int


@dataclass(frozen=True, slots=True)
class CancelInterior:
    """Cancel every `FetchInterior` from this peer. `InteriorFailed` follows for each that had not just ended."""

    peer: NodeId


@dataclass(frozen=True, slots=True, eq=False)
class DeleteBlocks:
    """Delete blocks that only erased contents used; `BlocksDeleted` follows. Skip blocks on which an add has begun to
    rely.
    """

    number: int
    keys: Keys


@dataclass(frozen=True, slots=True)
class ListCopies:
    """List all replicas in the store, so that the engine finds those which interrupted work left unused. `CopiesListed`
    follows.
    """


@dataclass(frozen=True, slots=True)
class GiveUp:
    """Stop the node, and do not restart it until its owner has acted."""

    reason: str


@dataclass(frozen=True, slots=True)
class Report:
    """A line for the event log; `level` is debug, info, warning or error."""

    level: str
    text: str


Effect: TypeAlias = (
    SendDatagram
    | SyncWith
    | ReplySync
    | SaveState
    | PullNames
    | ComputePlan
    | LoadPlanner
    | FetchInterior
    | ListBlocks
    | FetchBlocks
    | CopyLinked
    | KeepBlocks
    | FindEvicted
    | ReleaseBlocks
    | CancelFetch
    | CancelInterior
    | DeleteBlocks
    | ListCopies
    | GiveUp
    | Report
)

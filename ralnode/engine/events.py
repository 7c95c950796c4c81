"""What can happen to the engine (past tense) and what it asks the shell to do (imperative).

The shell (`node`, or the simulator) feeds events with the time and carries out the effects in their order. An effect
never waits for a peer inside the engine; its outcome comes back as an event.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias

from ralnode.api.model import Address, Entry, Keys, NodeId, Peer, Root, Source, Usage, View
from ralnode.api.problems import Problem
from ralnode.api.roles import SendDatagram
from ralnode.api.status import Readers
from ralnode.engine.blockmap.block_lists import BlockLists, Leaves
from ralnode.engine.blockmap.block_rows import States
from ralnode.engine.blockmap.key_sets import NO_KEYS
from ralnode.engine.placement.plan_computation import Outcome, Task

# --- events ---------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Ticked:
    """`Engine.wake_at` has come."""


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


@dataclass(frozen=True, slots=True)
class SyncAnswered:
    """Outcome of `SyncWith`."""

    asked: Peer
    peer: NodeId
    seen_at: Address
    body: bytes
    question: int = 0


@dataclass(frozen=True, slots=True)
class SyncFailed:
    asked: Peer
    reason: str
    question: int = 0


@dataclass(frozen=True, slots=True, eq=False)
class Listed:
    """The blocks of a file, and what the store has of them. `leaves` is None while interior nodes are missing here: then nobody can
    tell of which blocks it is made."""

    root: Root
    leaves: Leaves | None
    held: States
    interior: Keys = field(default_factory=lambda: NO_KEYS)


class GivenKey(NamedTuple):
    """What is kept of a key for programs; see `ralnode.api.ProgramKey`."""

    scope: str
    folder: str
    salt: str
    """New for each key, so that one which was removed is never valid again."""


@dataclass(frozen=True, slots=True, eq=False)
class NamesChanged:
    """The table of names has changed, durably, by a user here or by what another node has said."""

    sources: tuple[Source, ...] = ()
    """Contents that have come, or that are kept in another way."""
    gone: tuple[Root, ...] = ()
    """No version of any file has them any more."""
    erased: frozenset[Root] = frozenset()
    """Of these, what a user has deleted for good: its blocks are deleted, and do not become cache."""
    entries: Mapping[str, Entry | None] = field(default_factory=dict)
    """Names at the top of the pool that have changed; None: nothing is there any more."""
    seen: Mapping[bytes, int] = field(default_factory=dict)
    """For every writer the number up to which everything is known here."""
    mark: bytes = b""
    """Equal where two tables are."""
    latest_ms: int = 0
    """The latest time of a change."""
    expired_ms: int = 0
    """The clock of the trash."""
    keys: Mapping[str, GivenKey] | None = None
    """All keys for programs, by name; None: they are the same as before."""
    is_lost: bool = False
    """The table was lost, and has not come back from another node within 30 days: blocks of no file may belong to one until then."""
    blocks: tuple[Listed, ...] = ()
    """Of which of these the blocks are known: of all that was added here."""
    notes: tuple[str, ...] = ()
    """Lines for the event log."""
    is_incomplete: bool = False
    """The table lacks something that it once had, until a peer sends that or the owner accepts the loss."""
    differing_count: int = 0
    """Files in which this table differed from a peer's without a change, since the owner last accepted that."""
    untold: Iterable[Root] = ()
    """Contents of a large change that are in neither `sources` nor `gone`. They are told before, by `ContentsChanged`."""
    untold_erased: Iterable[Root] = ()
    """Likewise for `erased`."""


@dataclass(frozen=True, slots=True, eq=False)
class ContentsChanged:
    """A part of a large change, with fields as in the `NamesChanged` that ends it; or of the contents before `Loaded`."""

    sources: tuple[Source, ...] = ()
    gone: tuple[Root, ...] = ()
    erased: frozenset[Root] = frozenset()
    blocks: tuple[Listed, ...] = ()
    has_failed: bool = False
    """Some cannot be read; as `NamesChanged.is_incomplete`."""


@dataclass(frozen=True, slots=True, eq=False)
class ListsRecalled:
    """Before `Loaded`: of which blocks some contents are made, as an earlier run has saved it. `HeldListed` follow."""

    lists: BlockLists


@dataclass(frozen=True, slots=True, eq=False)
class HeldListed:
    """Before `Loaded`: all blocks that the store has with first <= short key <= last, ascending, and how it has them."""

    first: int
    last: int
    keys: Keys
    held: States


@dataclass(frozen=True, slots=True)
class Loaded:
    """All contents have been told, to an engine that was started with `is_loading`."""


@dataclass(frozen=True, slots=True)
class NamesPulled:
    """Outcome of `PullNames`, after the `NamesChanged` that came of it."""

    peer: NodeId
    reason: str = ""
    """Why it failed."""


@dataclass(frozen=True, slots=True, eq=False)
class CopiesListed:
    """Outcome of `ListCopies`, in one event or several: the short keys of copies here, ascending."""

    keys: Keys


@dataclass(frozen=True, slots=True)
class InteriorStored:
    """Outcome of `FetchInterior`: all interior nodes of these are durable here; `ListBlocks` follows."""

    roots: tuple[Root, ...]


@dataclass(frozen=True, slots=True)
class InteriorFailed:
    roots: tuple[Root, ...]
    peer: NodeId | None
    """None: the fault is this machine's, whose disk is full or fails."""
    reason: str
    peer_fault: bool
    """The bytes were wrong (not merely unavailable)."""


@dataclass(frozen=True, slots=True, eq=False)
class BlocksListed:
    """Outcome of `ListBlocks`, in one event or several."""

    files: tuple[Listed, ...]


@dataclass(frozen=True, slots=True, eq=False)
class BlocksStored:
    """Part of a `FetchBlocks` or `CopyLinked` is verified and durable."""

    task: int
    keys: Keys
    size_bytes: int


@dataclass(frozen=True, slots=True, eq=False)
class BlocksKept:
    """Outcome of `KeepBlocks`: these are copies now. What is in `gone` was evicted before."""

    keys: Keys
    gone: Keys


@dataclass(frozen=True, slots=True, eq=False)
class BlocksGone:
    """They are not here any more: damaged, deleted, or their file has changed."""

    keys: Keys


@dataclass(frozen=True, slots=True, eq=False)
class BlocksRecovered:
    """The store holds these blocks by its own doing: from its quarantine, or from a rebuilt index."""

    keys: Keys
    held: States


@dataclass(frozen=True, slots=True, eq=False)
class EvictedFound:
    """Outcome of `FindEvicted`: the store does not have these any more."""

    keys: Keys


@dataclass(frozen=True, slots=True, eq=False)
class BlocksDeleted:
    """Outcome of `DeleteBlocks`. A file that has come since may have them too."""

    number: int
    keys: Keys


@dataclass(frozen=True, slots=True, eq=False)
class BlocksReleased:
    """Outcome of `ReleaseBlocks`: these are cache now; none when the store refused."""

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
    """Outcome of `ComputePlan`; `outcome` is None when the planner failed, `reason` says how."""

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
    """1: a file may be on one machine only after this one has let go of its copy."""
    replaces: NodeId | None = None
    """The old or dead node whose share this one takes over."""
    upload_bytes: int | None = None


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
class TimeConfirmed:
    """The owner says that this machine's clock is right."""


@dataclass(frozen=True, slots=True)
class Stopping:
    """The node goes down now. `for_good`: it leaves the cluster."""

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
    | BlocksGone
    | BlocksRecovered
    | EvictedFound
    | BlocksDeleted
    | BlocksReleased
    | FetchEnded
    | PlanComputed
    | UsageMeasured
    | NodeChanged
    | ProblemsChanged
    | NodeForgotten
    | ReadersChosen
    | FeatureActivated
    | TimeConfirmed
    | Stopping
)

# --- effects --------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class SyncWith:
    """POST this body to the peer; `SyncAnswered` or `SyncFailed` follows, with the same `question`."""

    peer: Peer
    body: bytes
    question: int = 0
    """Not 0: it asks about blocks (engine/replication/have.py), and its answer is for whoever has this number."""


@dataclass(frozen=True, slots=True)
class ReplySync:
    """`refusal` is not empty when the request was malformed: close it and count it against the peer."""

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
    """Call `placing.place` in a thread; `PlanComputed` follows."""

    epoch: int
    view: View
    task: Task


@dataclass(frozen=True, slots=True)
class FetchInterior:
    """Of one file, or of several that have no other interior node than their root. An `InteriorStored` or an `InteriorFailed`, or both,
    tell of each."""

    sources: tuple[Source, ...]
    peer: Peer


@dataclass(frozen=True, slots=True)
class ListBlocks:
    """Walk the interior nodes in the store, and ask it which of the blocks it has; `BlocksListed` follows."""

    sources: tuple[Source, ...]


@dataclass(frozen=True, slots=True, eq=False)
class FetchBlocks:
    """One request to one holder. `BlocksStored` follow as groups become durable, then one `FetchEnded`."""

    task: int
    peer: Peer
    keys: Keys
    size_bytes: int


@dataclass(frozen=True, slots=True, eq=False)
class CopyLinked:
    """Make own copies of blocks that lie in a user's file here. Events as for `FetchBlocks`."""

    task: int
    keys: Keys
    size_bytes: int


@dataclass(frozen=True, slots=True, eq=False)
class KeepBlocks:
    """Make copies of cached blocks; `BlocksKept` follows."""

    keys: Keys


@dataclass(frozen=True, slots=True, eq=False)
class FindEvicted:
    """Look up which of these cached blocks the store has evicted; `EvictedFound` follows."""

    keys: Keys


@dataclass(frozen=True, slots=True, eq=False)
class ReleaseBlocks:
    """Make cache of copies that others have vouched for; `BlocksReleased` follows. What an add has begun to rely on since this was asked
    for is left out, also when that add has ended: those who vouched do not know its file."""

    number: int
    keys: Keys


@dataclass(frozen=True, slots=True)
class CancelFetch:
    task: int


@dataclass(frozen=True, slots=True)
class CancelInterior:
    """All that is asked of this node. `InteriorFailed` follows, unless it had just ended."""

    peer: NodeId


@dataclass(frozen=True, slots=True, eq=False)
class DeleteBlocks:
    """A user has deleted their files for good, and no other has them; `BlocksDeleted` follows. What an add has begun to rely on is left."""

    number: int
    keys: Keys


@dataclass(frozen=True, slots=True)
class ListCopies:
    """`CopiesListed` follows: what no file has is found so, whatever was interrupted."""


@dataclass(frozen=True, slots=True)
class GiveUp:
    """End the node, and do not start it again before its owner has done something."""

    reason: str


@dataclass(frozen=True, slots=True)
class Report:
    """A line for the event log; `level` is info, warning or error."""

    level: str
    text: str


Effect: TypeAlias = (
    SendDatagram
    | SyncWith
    | ReplySync
    | SaveState
    | PullNames
    | ComputePlan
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

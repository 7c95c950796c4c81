"""`PoolView` is the read-only face of the engine, for all code that needs the pool's state but feeds no events.

`Engine` implements the protocol. Call it only on the thread that runs the engine; any event may change the answers.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Protocol

from ralnode.api import (
    ClusterStatus,
    Instant,
    Keys,
    Liveness,
    Member,
    NodeId,
    NodeInfo,
    Peer,
    Readers,
    Root,
    Usage,
)
from ralnode.api.problems import Problem
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.blockmap.content_set import ContentSet
from ralnode.engine.cluster.clock_guard import ClockGuard
from ralnode.engine.cluster.hosts import Machines
from ralnode.engine.health.replica_reports import ReplicaSummary
from ralnode.engine.health.unreadable_contents import Damaged
from ralnode.engine.placement.plan_changes import Moves
from ralnode.engine.placement.plan_scheduler import ActivePlan


class PoolView(Protocol):
    """A read-only view of one node's knowledge of the pool: its members, contents, plan and health."""

    @property
    def me(self) -> NodeInfo:
        """This node's record, as last published."""

    @property
    def usage(self) -> Usage:
        """The latest measurement of this node's store."""

    @property
    def cut_off(self) -> frozenset[NodeId]:
        """The live nodes that no other node can reach."""

    @property
    def clocks(self) -> ClockGuard:
        """The judge of which dates can be trusted."""

    @property
    def members(self) -> Sequence[Member]:
        """The members as gossip reports them."""

    @property
    def made(self) -> ActivePlan | None:
        """The plan in force with its inputs, or None before the first plan."""

    @property
    def table(self) -> BlockTable:
        """The block table. Readers must not change it."""

    @property
    def files(self) -> ContentSet:
        """The contents that the pool keeps. Readers must not change them."""

    @property
    def plan_moves(self) -> Sequence[Moves]:
        """The data that moved with each entry of the status's `plan_changes`."""

    def is_listed(self) -> bool:
        """Tell whether the blocks of every content are known."""

    @property
    def is_freeing(self) -> bool:
        """Whether blocks of removed files are still to be deleted or to become cache."""

    @property
    def is_freeing_paused(self) -> bool:
        """Whether freeing waits for an offline member that may hold missing interior nodes of the trash."""

    @property
    def is_loading(self) -> bool:
        """Whether the blocks of many contents are still unknown after a start."""

    def nodes(self) -> Sequence[NodeInfo]:
        """Return all nodes that have a record, this node included, sorted by name."""

    def node(self, node: NodeId) -> NodeInfo | None:
        """Return a node's record, or None if no record is known."""

    def liveness(self, node: NodeId) -> Liveness:
        """Return a node's liveness according to gossip."""

    def live(self) -> Sequence[NodeId]:
        """Return this node and the peers believed alive, sorted."""

    def machines(self) -> Machines:
        """Return the hosts of all members, online or not."""

    def damage(self, now: Instant) -> Damaged:
        """Return the contents that cannot be read now."""

    def problems(self) -> Iterator[Problem]:
        """Yield what is wrong with this node's disk and with its connections."""

    def peer(self, node: NodeId) -> Peer:
        """Return a node with the addresses at which to call it."""

    def holders_of(self, keys: Keys) -> list[list[Peer]]:
        """Return, for each block, the live peers to which the plan assigns it."""

    def names_of_absent(self, keys: Keys) -> list[str]:
        """Name the offline nodes that hold some of these blocks, by the plan or by what they held when they went."""

    def author_of(self, root: Root) -> Peer | None:
        """Return the node that added a content, if it is live. It has the blocks that others have not fetched yet."""

    def left_out(self, now: Instant) -> list[NodeId]:
        """Return the peers that the plan omits but may soon include: they are online, or were a minute ago."""

    def seen(self) -> Mapping[bytes, int]:
        """Return the version vector of this node's namespace."""

    def copies(self) -> ReplicaSummary:
        """Return the state of the pool's replicas, according to the nodes' reports."""

    @property
    def least_copies(self) -> int:
        """The fewest replicas that must remain elsewhere when this node releases its own."""

    @property
    def readers(self) -> Readers:
        """Return who may read the files, as a user last decided on any node."""

    def unaware_of_sharing(self) -> list[NodeId]:
        """Return the nodes that are not known to have heard the latest choice of `readers`."""

    def ever_met(self) -> Sequence[NodeId]:
        """Return all nodes that have a record here, including this node and forgotten nodes."""

    @property
    def active_features(self) -> frozenset[str]:
        """The features that the cluster has activated."""

    def lacking_feature(self, feature: str) -> list[str]:
        """Name the members, online or not, that are not known to support a feature."""

    @property
    def is_drained(self) -> bool:
        """Whether this node is draining and has released all its replicas."""

    def clock_fault(self, now: Instant) -> str:
        """Return why a doubtful clock forbids changes on this node, or an empty string."""

    def status(
        self,
        now: Instant,
        rates: Mapping[NodeId, tuple[float, float]] | None = None,
        problems: tuple[Problem, ...] | None = None,
    ) -> ClusterStatus:
        """Build the status. `problems` are this node's current problems, which its record follows with a delay."""

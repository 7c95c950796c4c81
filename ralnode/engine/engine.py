"""The node's decisions: `handle(event, now) -> effects`. No IO, no clock, no randomness of its own (a seeded Random is handed in).

It joins the parts that each know one thing: gossip (who lives), membership (where they are), catalogue (what they say of themselves),
files (what is to be kept), listing and blocktable (its blocks, and what is here), placement (who counts), planning (what I should keep), interiors and fetching (what to
get next), letting_go (what others keep), losses (what nobody has), reports (whether all is well), rounds and exchange (with whom to share state). The shell
carries the effects out in order and reports back.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import replace
from random import Random
from typing import Any, Final

import numpy as np

from ralnode.api import (
    Activity,
    Address,
    ClusterStatus,
    Entry,
    EventLine,
    Gossip,
    GossipOutput,
    Identity,
    Instant,
    Keys,
    Liveness,
    Member,
    MemberChanged,
    NodeId,
    NodeInfo,
    Peer,
    PeerError,
    Readers,
    Root,
    SendDatagram,
    Usage,
    VersionHeard,
    limits,
)
from ralnode.api.problems import COPIES_LOST, DISK_FILLED, NAMES_STUCK, READ_ONLY, UNREACHABLE, UNREADABLE, Problem
from ralnode.engine import events as ev
from ralnode.engine.blockmap.block_rows import ABSENT, CACHED, COPY
from ralnode.engine.blockmap.block_table import UNUSED_KEYS_MAX, BlockTable
from ralnode.engine.blockmap.content_set import Files
from ralnode.engine.blockmap.dag_indexer import ASKED_FILES_MAX, Listing
from ralnode.engine.blockmap.interior_nodes import Interiors
from ralnode.engine.blockmap.key_sets import distinct
from ralnode.engine.cluster.anti_entropy import Exchange, News
from ralnode.engine.cluster.clock_guard import DOCUMENT as CLOCK_DOCUMENT
from ralnode.engine.cluster.clock_guard import ClockGuard
from ralnode.engine.cluster.clone_detector import Runs
from ralnode.engine.cluster.exchange_failures import RETRY_SECONDS, Failures
from ralnode.engine.cluster.fault_boundary import Border
from ralnode.engine.cluster.features import PLACING_RULES, TURNED_AWAY
from ralnode.engine.cluster.hosts import Machines, same_kernel
from ralnode.engine.cluster.membership import LIVE, Membership
from ralnode.engine.cluster.node_records import TOO_FAR_AHEAD, Catalogue, Merged
from ralnode.engine.cluster.problem_records import bounded, merge
from ralnode.engine.cluster.reachability import cut_off_nodes
from ralnode.engine.cluster.record_schedule import Announcing, told_free_bytes
from ralnode.engine.cluster.signed_records import UNREACHABLE_MAX
from ralnode.engine.cluster.sync_messages import SyncBody, decode_sync
from ralnode.engine.cluster.sync_scheduler import Rounds
from ralnode.engine.encoding import dagcbor
from ralnode.engine.events import Effect, Event
from ralnode.engine.health.headline import listed
from ralnode.engine.health.loss_detector import Losses
from ralnode.engine.health.pool_status import CHECKING_FILES, DRAINED, Facts, NodeFacts, StatusMaker, has_left
from ralnode.engine.health.problem_status import with_problems
from ralnode.engine.health.replica_reports import DISK_FULL, FULL, Copies, Reports
from ralnode.engine.health.unreadable_contents import Damaged
from ralnode.engine.options import EngineOptions
from ralnode.engine.placement.eligibility import Placement
from ralnode.engine.placement.plan_changes import Moves, PlanChanges
from ralnode.engine.placement.plan_scheduler import Made, Planning
from ralnode.engine.placement.space_offer import Intake, Room, has_failed, lacking_bytes
from ralnode.engine.placement.stalled_nodes import Idlers
from ralnode.engine.replication import have
from ralnode.engine.replication.eviction_poll import Evictions
from ralnode.engine.replication.fetch_scheduler import Fetcher
from ralnode.engine.replication.release import LettingGo

LOOKING_FOR_PEERS: Final = "looking for others"
_ABSENCES: Final = b"catalogue/absences"
"""The document of how long this node has waited for others."""
_MAINTAIN_SECONDS: Final = 3600.0
_CLOCK_REPORT_SECONDS: Final = 10.0
_SAID_MAX: Final = 5
"""Names that one change writes into the event log."""
_CHANGE_TOLD_MS: Final = 600_000
"""A program that writes file after file into a folder must not push everything else out of the event log."""
_SWEEP_SECONDS: Final = 0.001
_TIDY_SECONDS: Final = 2.0
"""The block table is tidied when it has not changed for so long."""
_RETRY_SECONDS: Final = 60.0
_FREEING_PAUSED: Final = (
    "the room of deleted files is not freed yet: their blocks may belong to a version in the trash whose list of blocks is on "
    "no machine that is online. Start the machines that are off, forget those that are gone (ralnode forget), or empty the "
    "trash (ralnode rm --trash)"
)
_LOOK_SECONDS: Final = 86_400.0
"""Between two looks for copies that no file has."""
_FIRST_LOOK_SECONDS_PER_BLOCK: Final = 60e-6
"""After a start that has just read all that the store has: a minute for every million blocks."""
_COMPLAINTS_MAX: Final = 3
_COMPLAINTS_SECONDS: Final = 600.0
_SETTLING_SECONDS: Final = 30.0
"""After a start the others are met within seconds: until then their blocks are not reported as out of reach."""
_BACK_SECONDS: Final = 60.0
"""A machine that was silent for no longer may just be restarting."""
_TOGETHER_SECONDS: Final = 60
"""Machines that start within this time were switched on together, after a power cut for instance."""
_COPY_SILENT_SECONDS: Final = 3600.0
"""Between two log lines about the same copied disk."""
_REPORT_SECONDS: Final = 0.3
"""From a new plan until this node reports how much of it is missing here: small files have been copied by then."""
_LATELY_MS: Final = 600_000
"""Nodes that added a file within this time are asked for blocks first: others may not have them yet."""
_COPY_TOLD_MS: Final = 86_400_000
"""How long the status of every node warns of a copied disk."""

_SAME_KERNEL: Final = "it shares a computer with another node, but counts as a machine of its own: set [node] host"

_CUT_OFF: Final = "no other machine can reach it, so the others store its copies too"

_LOST: Final = "The list of files was lost on this machine. It comes back from any machine that knows it, or from a backup (`ralnode restore`)."


class Engine:
    """See the module. `now` never goes back. After each call read `wake_at` and send `Ticked` when it has come."""

    def __init__(
        self,
        me: NodeInfo,
        identity: Identity,
        gossip: Gossip,
        options: EngineOptions,
        rng: Random,
        gossip_address: Address,
        border: Border | None = None,
    ) -> None:
        self.me = replace(me, planner=options.planner, version=options.version)
        self.options = options
        self.events: deque[EventLine] = deque(maxlen=limits.EVENT_LOG_MAX)
        self.usage = Usage(me.capacity_bytes, 0)
        self.border = border or Border()
        self._gossip = gossip
        self._gossip_address = gossip_address
        self._rng = rng
        self._catalogue = Catalogue(me.id, identity, options.features)
        self._files = Files()
        self._table = BlockTable(self._files.roots)
        self._membership = Membership(me.id, self._catalogue)
        self._placement = Placement(me.id, options.repair_grace_seconds, options.repair_grace_last_copy_seconds)
        self._plan_changes = PlanChanges(options.planner, self._name, self.liveness)
        self._planning = Planning(
            options.plan,
            options.planner,
            self._table,
            self._placement,
            self._membership,
            Idlers(self._membership, options.repair_grace_last_copy_seconds),
            self._files,
        )
        self._fetcher = Fetcher(self._table, rng)
        self._letting_go = LettingGo(me.id, self._table, rng)
        self._reports = Reports(self._table, self._files.are_trash)
        self._room = Room()
        self._evictions = Evictions(self._table)
        self._interiors = Interiors(self._files.roots, rng)
        self._listing = Listing(self._files, self._table, self._interiors)
        self._losses = Losses(
            self._table, self._files, self._planning, self._membership, self._catalogue, self._interiors
        )
        self._failed_syncs, self._failed_pulls = Failures(), Failures()
        self.cut_off: frozenset[NodeId] = frozenset()
        """Live nodes that no other node can reach; see engine/cluster/reachability.py."""
        self._machines: Machines | None = None
        self._disagreeing_since: float | None = None
        self._rounds = Rounds(me.id, self._membership, options.rounds, rng)
        self._exchange = Exchange(gossip, self._catalogue, self._files, self._rounds)
        self._announcing = Announcing(
            options.record_interval_seconds, options.announce_interval_seconds, lambda: len(self._membership.live())
        )
        self.clocks = ClockGuard(self.me, self._membership, self._catalogue, self._files, self._name)
        self._runs = Runs()
        self._status = StatusMaker(self._table, self._files)
        self._turned_away: dict[NodeId, Member] = {}
        """Outdated nodes that count as dead, as gossip really sees them."""
        self._former: NodeInfo | None = None
        """This node's record from before the start, while the contents are loaded: its figures still stand."""
        self._checked_version = 0
        """Of a large table when all of it was known after the start. Plans for earlier ones say nothing."""
        self._unchanged_since = (0, 0.0)
        """A version of the table, and when it was first seen."""
        self._sweep_at = float("inf")
        self._asked: dict[int, tuple[Peer, have.Question]] = {}
        """Questions about blocks that are under way."""
        self._next_question = 1
        self._has_dropped = False
        """Files have gone, and what only they had is still to be looked for."""
        self._has_reported_pause = False
        """The log already says that freeing is paused; see `is_freeing_paused`."""
        self._look_at = float("inf")
        """When to look for copies that no file has."""
        self._pulling: dict[NodeId, bytes] = {}
        """Whose names are being asked for, and the mark of their table."""
        self._hurried: set[NodeId] = set()
        """Peers whose names are being pulled without an exchange before."""
        self._marks: dict[NodeId, bytes] = {}
        """Of the tables of others, as they told last."""
        self._absences: Mapping[NodeId, int] = {}
        """As they were saved last."""
        self._added_lately: dict[NodeId, int] = {}
        """Nodes that have added files in the last minutes, and when (wall clock)."""
        self._nowhere_count = 0
        self._settled_at = float("-inf")
        self._starts: dict[NodeId, tuple[int, float]] = {}
        """When others started, by their own clocks, and when this was first heard here."""
        self._documents: dict[bytes, bytes | None] = {}
        """To be saved at the end of this turn; None deletes."""
        self._said: list[Effect] = []
        self._fetch_again = False
        self._is_clock_wrong = False
        self._clock_reported_at = float("-inf")
        self._complaints: list[float] = []
        """When the last ones of what peers send were written to the log."""
        self._retry_at = float("inf")
        self._maintain_at = float("inf")
        self._copy_told_at = self._jump_told_at = float("-inf")

    # --- what others may read ---------------------------------------------------------------------------------------

    @property
    def members(self) -> Sequence[Member]:
        return self._membership.all()

    @property
    def made(self) -> Made | None:
        """The plan in force, and what it was made from."""
        return self._planning.made

    @property
    def table(self) -> BlockTable:
        """To be read, and not changed."""
        return self._table

    @property
    def files(self) -> Files:
        """To be read, and not changed."""
        return self._files

    @property
    def plan_moves(self) -> Sequence[Moves]:
        """One for each of the status's `plan_changes`."""
        return tuple(self._plan_changes.moves)

    def is_listed(self) -> bool:
        """Whether it is known of each file of which blocks it is made."""
        return not (self._interiors.count or self._listing.is_busy)

    @property
    def is_freeing(self) -> bool:
        """Whether blocks of files that have gone are still to be deleted, or to become cache."""
        is_due = self._has_dropped and not self._files.is_lost and not self.is_freeing_paused
        return is_due or bool(self._letting_go.leaving_count)

    @property
    def is_freeing_paused(self) -> bool:
        """Whether the missing interior nodes of some trash may be on a member that is offline, so that any block may be in use."""
        return self._lacks_only_unreachable_trash() and any(
            info.id not in self.live() and not has_left(info, self.liveness(info.id)) for info in self.nodes()
        )

    @property
    def is_loading(self) -> bool:
        """Whether, after a start, the blocks of many files are not known yet."""
        return self._files.is_loading or len(self._listing.unchecked) > ASKED_FILES_MAX

    def nodes(self) -> Sequence[NodeInfo]:
        """All nodes with a record, this one included, sorted by name."""
        infos = {info.id: info for info in self._catalogue.node_infos()} | {self.me.id: self.me}
        return sorted(infos.values(), key=lambda info: (info.name, info.id))

    def node(self, node: NodeId) -> NodeInfo | None:
        return self.me if node == self.me.id else self._catalogue.node_info(node)

    def liveness(self, node: NodeId) -> Liveness:
        return self._membership.liveness(node)

    def live(self) -> Sequence[NodeId]:
        """This node and the peers believed alive, sorted."""
        return self._membership.live()

    def machines(self) -> Machines:
        """Return the machines of all members, online or not."""
        if self._machines is None:
            self._machines = Machines([info for info in self.nodes() if not has_left(info, self.liveness(info.id))])
        return self._machines

    def damage(self, now: Instant) -> Damaged:
        """Return the contents that cannot be read now."""
        return self._losses.damaged(lambda info: not has_left(info, self.liveness(info.id)))

    def problems(self) -> Iterator[Problem]:
        """Yield what is wrong with this node's disk and with its connections."""
        if self.usage.unreadable_reason:
            yield Problem(UNREADABLE, text=self.usage.unreadable_reason)
        elif self.usage.read_only_reason:
            yield Problem(READ_ONLY, text=self.usage.read_only_reason)
        elif self.usage.full_reason:
            yield Problem(DISK_FILLED, text=self.usage.full_reason)
        elif self._room.is_closed and (self._fetcher.is_disk_short or self._fetcher.room_bytes > 0):
            yield Problem(DISK_FILLED)
        if lost_count := self._losses.lost_copy_count():
            yield Problem(COPIES_LOST, lost_count, is_transient=True)
        if unreachable := self._failed_syncs.lasting():
            yield Problem(UNREACHABLE, len(unreachable), listed(sorted(map(self._name, unreachable)), "and"))
        if stuck := [each for each in self._failed_pulls.lasting().items() if each[0] not in unreachable]:
            yield Problem(NAMES_STUCK, len(stuck), f"{self._name(stuck[0][0])}: {stuck[0][1]}")

    def peer(self, node: NodeId) -> Peer:
        return self._membership.peer(node)

    def holders_of(self, keys: Keys) -> list[list[Peer]]:
        """For each block, live nodes that should have it: those that the plan names, but for this one."""
        rows, found = self._table.lookup(keys)
        owners = iter(rows.owner_table().T.tolist())
        holders, live = self._planning.holders, set(self._membership.live_others())
        answer: list[list[Peer]] = []
        for is_known in found.tolist():
            named: list[int] = next(owners, []) if is_known else []
            answer.append([self.peer(holders[place]) for place in named if place >= 0 and holders[place] in live])
        return answer

    def names_of_absent(self, keys: Keys) -> list[str]:
        """Name the nodes that are off and have some of these blocks, by the plan or by what they had when they went."""
        holders, places = self._planning.holders, np.unique(self._table.lookup(keys)[0].owner_table())
        named = [holders[place] for place in places.tolist() if place >= 0]
        named += [node for node in self._losses.last_holders(keys) if node not in named and self.node(node)]
        return [self._name(node) for node in named if node != self.me.id and not self._membership.is_live(node)]

    def author_of(self, root: Root) -> Peer | None:
        """Who has added a file, if it is live: it has the blocks that others have not fetched yet."""
        source = self._files.get(root)
        return self.peer(source.author) if source is not None and self._membership.is_live(source.author) else None

    def left_out(self, now: Instant) -> list[NodeId]:
        """Machines that the plan in force does not reckon with, though they are online or were so a minute ago: it may soon."""
        others = [info.id for info in self._catalogue.node_infos() if not info.draining and info.id != self.me.id]
        return [
            node
            for node in others
            if node not in self._planning.holders
            and node not in self.cut_off
            and (
                self._membership.is_live(node)
                or (self._membership.has_died(node) and self._membership.silent_seconds(node, now) < _BACK_SECONDS)
            )
        ]

    def seen(self) -> Mapping[bytes, int]:
        """How far everybody's changes of names are known here."""
        return self._files.seen

    def copies(self) -> Copies:
        """Whether every block has its copies, as far as the nodes have told."""
        infos = {info.id: info for info in (*self.nodes(), self._described())}
        return self._reports.read(self._planning.holders, infos, self._planning.digest)

    @property
    def least_copies(self) -> int:
        """See `LettingGo.least_copies`."""
        return self._letting_go.least_copies

    @property
    def readers(self) -> Readers:
        """What a user has decided last, on whichever machine."""
        return "members" if self._catalogue.members_only else "lan"

    def unaware_of_sharing(self) -> list[NodeId]:
        """Machines that, as far as is known here, have not heard yet what a user has decided last about `readers`."""
        return self._catalogue.unaware_of_sharing()

    def ever_met(self) -> Sequence[NodeId]:
        """Return all nodes that have a record here: this one and forgotten ones too."""
        return self._catalogue.known()

    @property
    def active_features(self) -> frozenset[str]:
        return self._catalogue.features.active

    def lacking_feature(self, feature: str) -> list[str]:
        """Name the members, online or not, that are not known to support a feature."""
        members = (each for each in self._all_nodes() if each.activity != DRAINED or self.liveness(each.id) in LIVE)
        return [info.name for info in members if feature not in self._catalogue.features_of(info.id).supported]

    @property
    def is_drained(self) -> bool:
        """Whether this node was to leave, and others have all that it had."""
        return self.me.draining and self._activity() == DRAINED

    def clock_fault(self, now: Instant) -> str:
        """Say why nothing can be added or removed here: this machine's clock is wrong, or may be. Empty otherwise."""
        return self.clocks.fault(now)

    def status(
        self,
        now: Instant,
        rates: Mapping[NodeId, tuple[float, float]] | None = None,
        problems: tuple[Problem, ...] | None = None,
    ) -> ClusterStatus:
        """Make the status. `problems` are this node's at this moment; its record follows them with a delay."""
        own = self.me.problems if problems is None else problems
        infos = [replace(info, problems=own) if info.id == self.me.id else info for info in self._all_nodes()]
        infos = [self.clocks.with_problem(info, now) for info in infos]
        is_urgent, twins = self._planning.is_urgent(), self._on_one_kernel()
        facts = Facts(
            me=self.me.id,
            group=self.options.group,
            version=self.options.version,
            now=now,
            nodes=[self._node_facts(info, now, twins, is_urgent=is_urgent) for info in infos],
            unlisted=self._unlisted_entries(),
            holders=self._planning.holders,
            digest=self._planning.digest,
            copies=self.copies(),
            usage=self.usage,
            events=list(self.events),
            node_text=self.options.node_text,
            root_text=self.options.root_text,
            machines=self.machines(),
            damaged=self.damage(now),
            is_damage_exact=self._losses.survey.is_exact,
            disagreeing_seconds=0.0 if self._disagreeing_since is None else now.seconds - self._disagreeing_since,
            rates=rates or {},
            default_copies=self.options.default_copies,
            plan_changes=self._plan_changes.all(),
            checking=self._checking(),
            names_from=self._names_awaited(),
            is_settling=now.seconds < self._settled_at,
            alarm=self._alarm(now),
        )
        status = with_problems(self._status.make(facts))
        if jump := self.clocks.describe_jump(now):
            status = replace(status, sentence=f"{status.sentence} {jump}")
        if twins:
            advice = (
                f"{listed([info.name for info in twins], 'and')} run on one computer: give them the same `[node] host`."
            )
            status = replace(status, sentence=f"{status.sentence} {advice}")
        if names := sorted(map(self._name, self._turned_away)):
            advice = f"Upgrade ralnode on {listed(names, 'and')}: an outdated machine counts as offline."
            return replace(status, sentence=f"{status.sentence} {advice}")
        return status

    def _unlisted_entries(self) -> Set[str]:
        """Return the top-level names with files whose blocks are not known yet."""
        if self._files.is_partial:
            return self._files.entries.keys()
        return self._files.entries_at(np.append(self._listing.waiting.numbers(), self._interiors.wanted.numbers()))

    def _on_one_kernel(self) -> Sequence[NodeInfo]:
        return same_kernel(info for info in self.nodes() if self.liveness(info.id) in LIVE)

    def _alarm(self, now: Instant) -> str:
        """Give every reason why this node cannot take changes or judge the pool, as sentences."""
        outdated = f"{TURNED_AWAY[0].upper()}{TURNED_AWAY[1:]}." if self._catalogue.is_outdated(self.me.id) else ""
        return " ".join(filter(None, (outdated, self.clock_fault(now), _LOST if self._files.is_all_lost else "")))

    def _upgrade_advice(self, info: NodeInfo) -> str:
        if self._catalogue.is_outdated(info.id):
            return f"its ralnode {info.version} is too old for this pool: it counts for no copies until you upgrade it"
        if info.version and self.options.features - self._catalogue.features_of(info.id).supported:
            return f"it runs ralnode {info.version}: upgrade it to use everything in {self.options.version}"
        return ""

    def _all_nodes(self) -> Sequence[NodeInfo]:
        """As `nodes`, with this node as it is at this moment, and with those that are online though their records do not
        count here: they were forgotten, or their clock is wrong."""
        infos = {info.id: info for info in (*self.nodes(), self._described())}
        for node in self._membership.live_others():
            if node not in infos:
                name, addresses = self._membership.name(node), self.peer(node).addresses
                infos[node] = NodeInfo(node, name, 0, addresses=addresses, activity="online")
        return sorted(infos.values(), key=lambda info: (info.name, info.id))

    def _node_facts(self, info: NodeInfo, now: Instant, twins: Sequence[NodeInfo], *, is_urgent: bool) -> NodeFacts:
        twin = _SAME_KERNEL if any(each.id == info.id for each in twins) else ""
        is_cut_off = info.id in self.cut_off
        warnings = (
            self._copied_disk_warning(info, now),
            self.clocks.warning_of(info.id, now),
            _CUT_OFF if is_cut_off else "",
            twin,
            self._upgrade_advice(info),
        )
        repair_at = self._placement.repair_at(info, now, is_urgent=is_urgent)
        return NodeFacts(
            info,
            self.liveness(info.id),
            self._membership.silent_seconds(info.id, now),
            None if repair_at is None else max(0.0, repair_at - now.seconds),
            warning="; ".join(filter(None, warnings)),
            is_cut_off=is_cut_off,
        )

    def _names_awaited(self) -> list[str]:
        if self._files.seen:
            return []
        others = self._membership.live_others()
        return sorted(self._name(each) for each in others if self._marks.get(each) not in (None, b"", self._files.mark))

    def _checking(self) -> Activity | None:
        """Until this node knows what it has, and has a plan to compare that with."""
        made = self._planning.made
        if not self._listing.is_checking and made is not None and made.version >= self._checked_version:
            return None
        done, left = self._listing.checked_count, len(self._listing.unchecked) + self._files.is_loading
        return Activity("Checking this node's files", max(done, int(not left)), max(done + left, 1))

    def _copied_disk_warning(self, info: NodeInfo, now: Instant) -> str:
        """Warn if a second machine runs, or has lately run, on a copy of this node's disk."""
        if info.copied_unix_ms and now.unix_ms - info.copied_unix_ms < _COPY_TOLD_MS:
            return "another machine was started with a copy of its disk. Start that one with a new data folder (--data)"
        if self._runs.are_two(info.id, now.seconds):
            return "two machines run as this node, one of them on a copy of its disk. Switch that one off"
        return ""

    def _described(self) -> NodeInfo:
        """This node's record as it should read now."""
        return replace(
            self.me,
            used_bytes=self.usage.used_bytes,
            room_bytes=self._former.room_bytes if self._former else self._room.offered_bytes,
            copy_bytes=max(self._table.figures().copy_bytes, self._former.copy_bytes if self._former else 0),
            cache_bytes=self.usage.cache_bytes,
            report=self._reports.mine(self._planning.digest, self._fetcher.nowhere, self._interiors.nowhere()),
            activity=self._activity(),
            unreachable=self._unreachable(),
            disk_total_bytes=self.usage.disk_total_bytes,
            disk_free_bytes=told_free_bytes(self.me, self.usage),
        )

    def _unreachable(self) -> tuple[NodeId, ...]:
        return tuple(sorted(self._failed_syncs.lasting())[:UNREACHABLE_MAX])

    def _activity(self) -> str:
        if self.me.draining:
            return DRAINED if not self._checking() and not self._table.count(COPY) else "draining"
        if self._listing.is_checking:
            return CHECKING_FILES
        if not self._membership.live_others():
            return LOOKING_FOR_PEERS
        if self._fetcher.full_reason or self._interiors.is_refused or self._room.is_closed:
            return DISK_FULL if self._fetcher.is_disk_short else FULL
        if self._interiors.count:
            return "fetching metadata"
        if self._fetcher.is_busy:
            return "downloading"
        if self._planning.is_busy or self._planning.made is None:
            return "picking blocks"
        return "online"

    def _name(self, node: NodeId) -> str:
        info = self.node(node)
        return info.name if info else self._membership.name(node) or self.options.node_text(node)

    # --- life -------------------------------------------------------------------------------------------------------

    def start(
        self,
        saved: Mapping[bytes, bytes],
        names: ev.NamesChanged,
        usage: Usage,
        now: Instant,
        *,
        is_loading: bool = False,
    ) -> list[Effect]:
        """Once, before any event. `saved`: the state documents of an earlier run; `names`: all that is in the table, but
        for the contents if it `is_loading`: they come in events, up to `Loaded`."""
        self.me = replace(self.me, started_unix_ms=max(0, now.unix_ms))
        self._exchange.start(self._rng.getrandbits(32), now)
        records = {name: document for name, document in saved.items() if name != _ABSENCES}
        for unread in self._catalogue.load(records)[:3]:
            self._say(now, "warning", f"ignored a stored record: {unread}")
        self._machines = None
        self._files.is_loading = is_loading
        self._listing.ask(self._files.take(names).new, is_old=True)
        self.clocks.start(saved.get(CLOCK_DOCUMENT, b""), now)
        self._usage_measured(ev.UsageMeasured(usage), now)  # what their interior nodes take is not offered
        transport_port = self.me.addresses[0].port if self.me.addresses else 0
        member = Member(self.me.id, self.me.name, self._gossip_address, transport_port)
        effects = self._carry(self._gossip.start(member, now), now)
        for info in self._catalogue.node_infos():
            self._placement.observe(info.id, Liveness.DEAD, now)
            self._starts[info.id] = (info.started_unix_ms, now.seconds)
        self._look_at = now.seconds
        self._placement.resume(_decode_absences(saved.get(_ABSENCES, b"")), now)
        self._settled_at = now.seconds + _SETTLING_SECONDS
        self._rounds.start(now.seconds)
        former = self._catalogue.node_info(self.me.id)
        self._former = former if is_loading else None
        self.me = replace(self.me, problems=former.problems if former else ())  # a restart mends nothing
        self._look_for_copies(former.addresses if former else (), now)
        self._publish_node(now)
        self._planning.again(now)
        self._maintain_at = now.seconds
        return effects + self._advance(now)

    def handle(self, event: Event, now: Instant) -> list[Effect]:
        """One event and all that follows from it at this instant."""
        return self.handle_all([event], now)

    def handle_all(self, batch: Sequence[Event], now: Instant) -> list[Effect]:
        """Several events of one instant; what follows is worked out once."""
        effects: list[Effect] = []
        for event in batch:
            effects += _HANDLERS[type(event)](self, event, now)
        return effects + self._advance(now)

    @property
    def wake_at(self) -> float:
        """Monotonic seconds at which a `Ticked` is due."""
        parts = (self._gossip, self._rounds, self._planning, self._announcing)
        return min(self._retry_at, self._sweep_at, *(part.wake_at for part in parts))

    # --- membership -------------------------------------------------------------------------------------------------

    def _datagram_received(self, event: ev.DatagramReceived, now: Instant) -> list[Effect]:
        try:
            with self.border.around():
                return self._carry(self._gossip.datagram_received(event.data, event.sender, now), now)
        except PeerError as error:
            self._say(now, "error", f"{event.sender}: {error}")
            return []

    def _carry(self, outputs: Sequence[GossipOutput], now: Instant) -> list[Effect]:
        effects: list[Effect] = []
        for output in outputs:
            if isinstance(output, SendDatagram):
                effects.append(output)
            elif isinstance(output, MemberChanged):
                effects += self._admit(output.member, now)
            elif isinstance(output, VersionHeard):
                self._version_heard(output.author, output.version, now)
        return effects

    def _admit(self, member: Member, now: Instant) -> list[Effect]:
        """Take in what gossip says of a member. An outdated one counts as dead, so nothing relies on its copies."""
        self._turned_away.pop(member.id, None)
        if member.liveness in LIVE and self._catalogue.is_outdated(member.id):
            self._turned_away[member.id] = member
            member = replace(member, liveness=Liveness.DEAD)
        self._member_changed(member, now)
        return [] if member.liveness in LIVE else self._requests_ended(member.id, now)

    def _review_admissions(self, now: Instant) -> list[Effect]:
        """Turn away the nodes that have become outdated, and admit those that were upgraded."""
        if not self.active_features:
            return []
        is_outdated = self._catalogue.is_outdated
        changed = [member for member in self._turned_away.values() if not is_outdated(member.id)]
        changed += [member for member in self.members if member.liveness in LIVE and is_outdated(member.id)]
        return [effect for member in changed for effect in self._admit(member, now)]

    def _member_changed(self, member: Member, now: Instant) -> None:
        before = self._membership.changed(member, now)
        if before is member.liveness:
            return
        self._observe_presence(member.id, now)
        self._machines = None
        if member.liveness not in LIVE:
            self._failed_syncs.clear(member.id)
            self._failed_pulls.clear(member.id)
            self._losses.went_offline(member.id, now)
        elif before not in LIVE:
            self._losses.came_online(member.id, now)
        if member.liveness is Liveness.ALIVE:
            self._rounds.news_at(member.id, now.seconds)
            if self.me.activity == LOOKING_FOR_PEERS:
                self._announcing.record_soon(now, 1.0)
            if before is not Liveness.SUSPECT:
                self._fetcher.look_again()
                self._interiors.look_again()
                self._letting_go.soon(now.seconds)
                self._say(now, "info", f"{member.name} is online")
        elif member.liveness is not Liveness.SUSPECT:
            word = "left the pool" if member.liveness is Liveness.LEFT else "is offline"
            word = "is turned away until its ralnode is upgraded" if member.id in self._turned_away else word
            self._say(now, "warning", f"{member.name} {word}")
        self._review_reachability(now)
        self._planning.again(now)
        self._fetch_again = True

    def _observe_presence(self, node: NodeId, now: Instant) -> None:
        """Tell placement whether a node is there. A node that is cut off counts as dead."""
        self._placement.observe(node, Liveness.DEAD if node in self.cut_off else self.liveness(node), now)

    def _review_reachability(self, now: Instant) -> None:
        """Publish which peers this node cannot reach, and plan again if that changes which nodes are cut off."""
        if self._unreachable() != self.me.unreachable:
            self._publish_node(now)
        before, self.cut_off = self.cut_off, cut_off_nodes(self.me, self.live(), self._catalogue)
        for node in sorted(before ^ self.cut_off):
            self._observe_presence(node, now)
            if node in self.cut_off:
                self._say(now, "warning", f"node {self._name(node)}: {_CUT_OFF}")
            self._planning.again(now)
            self._letting_go.soon(now.seconds)
            self._fetch_again = True

    def _requests_ended(self, peer: NodeId, now: Instant) -> list[Effect]:
        """Nothing more comes from a dead node: its place is free for another holder at once."""
        for number in [number for number, (asked, _) in self._asked.items() if asked.id == peer]:
            self._question_ended(number, now)
        return [
            *(ev.CancelFetch(task) for task in self._fetcher.tasks_from(peer)),
            *([ev.CancelInterior(peer)] if self._interiors.is_asked(peer) else ()),
        ]

    def _version_heard(self, author: NodeId, version: int, now: Instant) -> None:
        if author == self.me.id or version <= self._exchange.version(author):
            return
        self._exchange.heard(author, version, now)
        others = self._membership.live_others()
        if others and not self._membership.is_live(author):
            self._exchange.has_more(self._rng.choice(others), now)

    # --- exchange of state ------------------------------------------------------------------------------------------

    def _peer_hinted(self, event: ev.PeerHinted, now: Instant) -> list[Effect]:
        try:
            event.address.check_host()
        except ValueError as error:
            self._say(now, "warning", f"ignored the address of a peer ({event.origin}): {error}")
            return []
        if event.address not in self.me.addresses:
            self._rounds.hinted(event.address, now.seconds)
        return []

    def _sync_requested(self, event: ev.SyncRequested, now: Instant) -> list[Effect]:
        if event.peer == self.me.id:
            reply = ev.ReplySync(event.request, self._exchange.introduction(now))
            return [reply, *self._own_key_met(event.body, event.seen_at, now)]
        effects: list[Effect] = []
        try:
            with self.border.around():
                if have.is_question(event.body):
                    return self._answer_about_blocks(event, now)
                news = self._exchange.take(event.body, event.peer, event.seen_at, now)
                effects += self._carry(news.gossip, now) + self._news_came(news, event.peer, now)
                answer = self._exchange.answer(news.body, now)
        except PeerError as error:
            return [*effects, ev.ReplySync(event.request, b"", refusal=str(error))]
        return [*effects, ev.ReplySync(event.request, answer)]

    def _sync_answered(self, event: ev.SyncAnswered, now: Instant) -> list[Effect]:
        if event.question:
            return self._question_answered(event, now)
        self._rounds.answered(event.asked, event.peer, now.seconds)
        self._failed_syncs.clear(event.peer)
        self._review_reachability(now)
        if event.peer == self.me.id:
            return self._own_key_met(event.body, event.seen_at, now)
        effects: list[Effect] = []
        try:
            with self.border.around():
                news = self._exchange.take(event.body, event.peer, event.seen_at, now)
                effects += self._carry(news.gossip, now) + self._news_came(news, event.peer, now)
                effects += self._exchange.push(news.body, event.asked, event.peer, now)
        except PeerError as error:
            self._say(now, "warning", f"{event.seen_at}: {error}")
        return effects

    def _sync_failed(self, event: ev.SyncFailed, now: Instant) -> list[Effect]:
        if event.question:
            self._question_ended(event.question, now)
            return []
        self._exchange.failed(event.asked, now)
        if (peer := event.asked.id) is not None and self._membership.is_live(peer):
            self._failed_syncs.failed(peer, event.reason, now.seconds)
            self._review_reachability(now)
            self._exchange.has_more(peer, now._replace(seconds=now.seconds + RETRY_SECONDS))
        return []

    # --- questions about blocks -------------------------------------------------------------------------------------

    def _ask(self, asked: Iterable[tuple[Peer, have.Question]]) -> list[Effect]:
        effects: list[Effect] = []
        for peer, question in asked:
            number, self._next_question = self._next_question, self._next_question + 1
            self._asked[number] = (peer, question)
            effects.append(ev.SyncWith(peer, have.encode_question(question), number))
        return effects

    def _answer_about_blocks(self, event: ev.SyncRequested, now: Instant) -> list[Effect]:
        """Raises PeerError for a malformed question, or one of an outdated node."""
        if self._catalogue.is_outdated(event.peer):
            raise PeerError(TURNED_AWAY)
        try:
            question = have.decode_question(event.body)
        except ValueError as error:
            raise PeerError(f"the question about blocks is malformed: {error}") from error
        seen = question.seen or {}
        is_behind = any(number > self._files.seen.get(writer, 0) for writer, number in seen.items())
        if is_behind:
            self._exchange.has_more(event.peer, now)
        answer = self._letting_go.answer(question, event.peer, is_behind=is_behind)
        if has_failed(self.usage):
            nothing = np.zeros_like(answer.copies)
            answer = replace(answer, copies=nothing, there=nothing if self.usage.unreadable_reason else answer.there)
        if self._listing.is_checking and question.seen is None:  # it may have more than it knows yet
            answer = replace(answer, is_behind=True)
        reply = ev.ReplySync(event.request, have.encode_answer(answer))
        return [reply, *self._hurry(event.peer, now, is_behind=is_behind)] if question.is_urgent else [reply]

    def _hurry(self, peer: NodeId, now: Instant, *, is_behind: bool) -> list[Effect]:
        """Skip the pauses that gather changes, since a write on that peer waits for this node."""
        self._planning.hurry(now)
        if not is_behind or peer in self._pulling or not self._membership.is_live(peer):
            return []
        self._pulling[peer] = self._marks.get(peer, b"")
        self._hurried.add(peer)
        return [ev.PullNames(self.peer(peer))]

    def _question_answered(self, event: ev.SyncAnswered, now: Instant) -> list[Effect]:
        peer, question = self._asked.get(event.question, (event.asked, None))
        if question is None or peer.id is None:
            return []
        try:
            with self.border.around():
                answer = have.decode_answer(event.body, len(question.keys))
        except (PeerError, ValueError) as error:
            self._complain(now, f"{event.seen_at}: {error}")
        else:
            (self._fetcher if question.seen is None else self._letting_go).answered(peer.id, question, answer)
            self._losses.survey.answered(question, answer, now.seconds)
        self._question_ended(event.question, now)
        return []

    def _question_ended(self, number: int, now: Instant) -> None:
        peer, question = self._asked.pop(number, (None, None))
        if peer is not None and peer.id is not None and question is not None:
            (self._fetcher if question.seen is None else self._letting_go).unanswered(peer.id, question)
            self._losses.survey.answered(question, None, now.seconds)
        self._fetch_again = True

    def _own_key_met(self, message: bytes, seen_at: Address, now: Instant) -> list[Effect]:
        """Who speaks with this node's own key is this process, or runs on a copy of its disk: a run that is over speaks no
        more, so neither a restart nor another address is taken for a copy. The one that has run for a shorter time ends.
        A message that was on its way for long tells too short a time, so it never ends the wrong one."""
        try:
            body = decode_sync(message)
        except ValueError:  # of another version of ralnode
            return []
        if body.run == self._exchange.run:
            return []
        what = f"({self.me.name}): one of the two disks is a copy of the other"
        cure = (
            f"Start the machine that is not to be {self.me.name} with a new folder of its own (ralnode run --data FOLDER "
            "--join CODE), and keep its old folder: it may have the only copy of a file"
        )
        if body.run_seconds > self._exchange.run_seconds(now) + _TOGETHER_SECONDS:
            return [
                ev.GiveUp(
                    f"the machine at {seen_at.host} already runs as this same node {what}. This one was started later and "
                    f"stops; nothing was deleted. {cure}"
                )
            ]
        if now.seconds >= self._copy_told_at + _COPY_SILENT_SECONDS:
            self._copy_told_at = now.seconds
            self._say(now, "error", f"the machine at {seen_at.host} also runs as this same node {what}. {cure}")
            self.me = replace(self.me, copied_unix_ms=max(0, now.unix_ms))
            self._publish_node(now)
        return []

    def _look_for_copies(self, addresses: Iterable[Address], now: Instant) -> None:
        """Records of this node name addresses that are not its own: formerly they were, or a copy of it runs there."""
        for address in sorted(set(addresses) - set(self.me.addresses)):
            self._rounds.hinted(address, now.seconds)

    def _news_came(self, news: News, peer: NodeId, now: Instant) -> list[Effect]:
        self._runs.heard(peer, news.body.run, now.seconds)
        effects = self._catalogue_changed(news.merged, now)
        self._marks[peer] = news.body.names
        if news.body.names == self._files.mark:
            self._failed_pulls.clear(peer)
        return effects + self._pull(peer) + self._clock_compared(peer, news.body, now)

    def _pull(self, peer: NodeId) -> list[Effect]:
        """Both ask when their tables differ: nobody knows who lacks something."""
        mark = self._marks.get(peer, b"")
        if peer in self._pulling or not mark or mark == self._files.mark or self._catalogue.is_outdated(peer):
            return []
        self._pulling[peer] = mark
        return [ev.PullNames(self.peer(peer))]

    def _names_pulled(self, event: ev.NamesPulled, now: Instant) -> list[Effect]:
        """Once more if that node has said something new meanwhile."""
        mark, was_hurried = self._pulling.pop(event.peer, b""), event.peer in self._hurried
        self._hurried.discard(event.peer)
        if event.reason and was_hurried:  # it may have overtaken a record; an ordinary pull reports what lasts
            return self._pull(event.peer) if self._marks.get(event.peer, b"") != mark else []
        if event.reason:
            self._complain(now, f"{self._name(event.peer)}: {event.reason}")
            if self._membership.is_live(event.peer):
                self._failed_pulls.failed(event.peer, event.reason, now.seconds)
            return []
        self._failed_pulls.clear(event.peer)
        return self._pull(event.peer) if self._marks.get(event.peer) != mark else []

    def _clock_compared(self, peer: NodeId, body: SyncBody, now: Instant) -> list[Effect]:
        """Says whose clock is wrong, once; the catalogue is tended only while this machine's own is known to be right."""
        was_warned = self.clocks.warning_of(peer, now)
        self.clocks.heard(peer, body, now)
        self._report_clock(now)
        if not was_warned and (warning := self.clocks.warning_of(peer, now)):
            self._say(now, "warning", f"node {self._name(peer)}: {warning}, so nothing can be added or removed there")
        is_due = now.seconds >= self._maintain_at or self._catalogue.is_ahead(now)
        return self._maintain_catalogue(now) if is_due and self.clocks.is_agreed(now) else []

    def _report_clock(self, now: Instant) -> None:
        """Log when this machine's clock begins or ceases to be in doubt."""
        doubt, self._clock_reported_at = self.clock_fault(now) or self.clocks.describe_jump(now), now.seconds
        if bool(doubt) != self._is_clock_wrong:
            self._is_clock_wrong = bool(doubt)
            self._say(now, "warning" if doubt else "info", doubt or "this machine's clock is no longer in doubt")

    def _time_confirmed(self, _event: ev.TimeConfirmed, now: Instant) -> list[Effect]:
        self.clocks.confirm(now)
        return self._maintain_catalogue(now)

    def _maintain_catalogue(self, now: Instant) -> list[Effect]:
        self._maintain_at = now.seconds + _MAINTAIN_SECONDS
        return self._catalogue_changed(self._catalogue.maintain(now), now)

    def _catalogue_changed(self, merged: Merged, now: Instant) -> list[Effect]:
        self._documents.update(merged.documents)
        self._fetch_again |= bool(merged.nodes)
        if merged.own_came_back and now.seconds >= self._jump_told_at + _COPY_SILENT_SECONDS:
            self._jump_told_at = now.seconds
            self._say(
                now,
                "warning",
                "other machines know newer records of this node: its disk was lost, or its key is used twice",
            )
        self._look_for_copies(merged.own_addresses, now)
        for refusal in merged.refused:
            if refusal.reason != TOO_FAR_AHEAD:  # said of the node whose clock is wrong, once
                self._complain(now, f"refused a record: {refusal}")
        for node in merged.nodes:  # one that gossip has never met would otherwise be planned with for ever
            self._observe_presence(node, now)
            info = self._catalogue.node_info(node)
            if info is not None and self._starts.get(node, (-1, 0.0))[0] != info.started_unix_ms:
                self._starts[node] = (info.started_unix_ms, now.seconds)
            if info is not None and self._membership.is_live(node):
                self._losses.reported(node, info.report.nowhere_count, now)
        if merged.nodes:
            self._machines = None
            self._compare_plans(now)
            self._letting_go.soon(now.seconds)
            self._membership.records_changed()
            self._review_reachability(now)
            self._planning.again(now)
        if merged.own_changed:
            self._announcing.announce_soon(now, 0.0)
        return self._review_admissions(now) if merged.nodes or merged.own_changed else []

    def _compare_plans(self, now: Instant) -> None:
        """Note since when some live node of the plan has had another one."""
        infos = (self._catalogue.node_info(node) for node in self._planning.holders if self._membership.is_live(node))
        if all(info is None or info.report.digest == self._planning.digest for info in infos):
            self._disagreeing_since = None
        elif self._disagreeing_since is None:
            self._disagreeing_since = now.seconds

    # --- files ------------------------------------------------------------------------------------------------------

    def _names_changed(self, event: ev.NamesChanged, now: Instant) -> list[Effect]:
        number, entries = self._files.number_of(self.me.id), self._files.entries
        before = {name: entries[name] for name in event.entries if name in entries}
        self._contents_changed(event, now)
        self._say_what_changed(before, event, now)
        for note in event.notes[:_SAID_MAX]:
            self._say(now, "warning", note)
        if self._files.number_of(self.me.id) != number:
            self._announcing.announce_soon(now, 0.0)
        return []

    def _contents_changed(self, event: ev.NamesChanged | ev.ContentsChanged, now: Instant) -> list[Effect]:
        was_checking, was_partial = self._listing.is_checking, self._files.is_partial
        taken = self._files.take(event)
        self._listing.follow(taken, event.blocks)
        self._note_checked(now, was_checking=was_checking)
        if event.blocks:
            self._letting_go.keeps(distinct(np.concatenate([each.leaves.keys for each in event.blocks if each.leaves])))
            self._letting_go.stored(now.seconds)
            self._fetch_again = True
        self._has_dropped |= bool(len(taken.expired) or len(taken.erased))
        if len(taken.new) and (isinstance(event, ev.NamesChanged) or not self._files.is_loading):
            self._added_lately.update(dict.fromkeys(self._files.authors_at(taken.new), now.unix_ms))
        if any(map(len, taken)) or event.blocks or was_partial:
            self._fetch_again = True
            self._letting_go.soon(now.seconds)
            self._planning.soon(now)
        elif self.options.plan.needs_files:
            self._planning.again(now)
        return []

    def _lists_recalled(self, event: ev.ListsRecalled, _now: Instant) -> list[Effect]:
        self._listing.recall(event.lists)
        return []

    def _held_listed(self, event: ev.HeldListed, now: Instant) -> list[Effect]:
        self._listing.take_held(event)
        self._look_at = now.seconds + _FIRST_LOOK_SECONDS_PER_BLOCK * len(self._table)
        return []

    def _loaded(self, _event: ev.Loaded, now: Instant) -> list[Effect]:
        self._files.end_loading()
        if self._former is not None:  # a step up or down in the room would move blocks
            self._room.offered_bytes, self._former = self._former.room_bytes, None
        self._note_checked(now, was_checking=True)
        self._checked_version = self._table.version
        self._planning.soon(now)
        return self._usage_measured(ev.UsageMeasured(self.usage), now)

    def _note_checked(self, now: Instant, *, was_checking: bool) -> None:
        if was_checking and not self._listing.is_checking:
            self._checked_version = self._table.version if self._planning.is_large else 0
            self._announcing.record_soon(now, 0.0)
            self._fetch_again = True

    def _say_what_changed(self, before: Mapping[str, Entry], event: ev.NamesChanged, now: Instant) -> None:
        if len(event.entries) == 2:
            (old, gone), (new, come) = sorted(event.entries.items(), key=lambda each: each[1] is not None)
            was = before.get(old)
            if (
                gone is None
                and was
                and come
                and new not in before
                and (was.size_bytes, was.file_count) == (come.size_bytes, come.file_count)
            ):
                self._say(now, "info", f"{old} is now called {new}")
                return
        for name, entry in list(event.entries.items())[:_SAID_MAX]:
            if entry is None:
                if name in before:
                    self._say(now, "info", f"{name} was removed")
            elif name not in before:
                self._say(now, "info", f"{name} was added")
            elif not self._was_said(text := f"{name} has changed", now.unix_ms - _CHANGE_TOLD_MS):
                self._say(now, "info", text)
        if len(event.entries) > _SAID_MAX:
            self._say(now, "info", f"{len(event.entries) - _SAID_MAX:,} other files and folders have changed")

    def _was_said(self, text: str, since_ms: int) -> bool:
        return any(line.text == text and line.unix_ms > since_ms for line in reversed(self.events))

    def _let_unused_go(self, now: Instant) -> list[Effect]:
        """What only files had that are gone: it becomes cache, since another node may know of a file that has it, or is deleted when a
        user has said so. While the interior nodes of a file are missing here, that very file may have these blocks."""
        if not self._has_dropped or not self._knows_blocks_in_use() or self._files.is_lost:
            return []
        was_reported, self._has_reported_pause = self._has_reported_pause, self.is_freeing_paused
        if self._has_reported_pause:
            if not was_reported:
                self._say(now, "warning", _FREEING_PAUSED)
            return []
        effects: list[Effect] = []
        for is_erased, let_go in ((True, self._letting_go.erase), (False, self._letting_go.of_no_file)):
            if self._table.has_unused(is_erased=is_erased) and self._letting_go.leaving_count < UNUSED_KEYS_MAX:
                effects += [let_go(keys)] if len(keys := self._table.take_unused(is_erased=is_erased)) else []
            if self._table.has_unused(is_erased=is_erased):  # the rest follows in later turns
                return effects
        self._has_dropped = False
        return effects

    def _knows_blocks_in_use(self) -> bool:
        """Tell whether every file is listed, apart from trash whose interior nodes no machine that is online has."""
        return not self._listing.is_busy and (not self._interiors.count or self._lacks_only_unreachable_trash())

    def _lacks_only_unreachable_trash(self) -> bool:
        """Tell whether interior nodes are missing, all of them of trash, and no machine that is online has them."""
        if not self._interiors.count:
            return False
        unreachable = self._interiors.nowhere() if self._membership.live_others() else self._interiors.wanted.numbers()
        return len(unreachable) == self._interiors.count and bool(self._files.are_trash(unreachable).all())

    def _copies_listed(self, event: ev.CopiesListed, now: Instant) -> list[Effect]:
        """Whatever was interrupted has left copies of no file. Should the table of names have been lost, the others still have it: until
        it is back every copy stays one. The same holds while interior nodes are missing, even those of trash: a copy that seems to
        be of no file may be the last one of such a version."""
        others = self._membership.live_others()
        is_whole = (
            len(self._files)
            and not self._files.is_lost
            and (not others or any(self._marks.get(node) == self._files.mark for node in others))
        )
        if self._listing.is_busy or self._interiors.count or not is_whole:
            self._look_at = now.seconds + _RETRY_SECONDS
            return []
        unused = self._table.of_no_file(event.keys)
        return [self._letting_go.of_no_file(unused)] if len(unused) else []

    def _blocks_listed(self, event: ev.BlocksListed, now: Instant) -> list[Effect]:
        was_checking, version = self._listing.is_checking, self._table.version
        self._listing.take(event.files)
        self._note_checked(now, was_checking=was_checking)
        if self._table.version != version or any(each.leaves is not None for each in event.files):
            self._planning.soon(now)
        self._fetch_again |= not self._listing.is_checking
        return []

    def _interior_stored(self, event: ev.InteriorStored, now: Instant) -> list[Effect]:
        numbers = self._files.roots.numbers_of(event.roots)
        self._interiors.stored(numbers)
        self._listing.ask(numbers[self._files.known.flags[numbers]])
        return []

    def _interior_failed(self, event: ev.InteriorFailed, now: Instant) -> list[Effect]:
        if event.peer is None:
            self._interiors.refused(event.roots, now.seconds)
        else:
            self._interiors.failed(event.roots)
        if event.peer is not None and event.peer_fault:
            self._fetcher.peer_failed(event.peer, now.seconds, peer_fault=True)
            self._say(now, "warning", f"node {self._name(event.peer)} sent wrong metadata: {event.reason}")
        self._fetch_again = True
        return []

    # --- blocks -----------------------------------------------------------------------------------------------------

    def _blocks_stored(self, event: ev.BlocksStored, now: Instant) -> list[Effect]:
        self._table.set_held(event.keys, COPY)
        self._fetcher.blocks_stored(event.task, event.keys, event.size_bytes)
        holder = self._fetcher.holder_of(event.task)
        self._fetch_again |= holder is not None and not self._fetcher.is_occupied(holder)
        unused = self._table.of_no_file(event.keys)
        return [self._letting_go.of_no_file(unused)] if len(unused) else []

    def _blocks_kept(self, event: ev.BlocksKept, now: Instant) -> list[Effect]:
        self._table.set_held(event.keys, COPY)
        self._table.set_held(event.gone, ABSENT)
        self._fetcher.kept()
        self._letting_go.stored(now.seconds)
        self._fetch_again = True
        self._announcing.record_soon(now, self._record_delay_seconds)
        return []

    def _blocks_gone(self, event: ev.BlocksGone, now: Instant) -> list[Effect]:
        """Files that have lost an interior node are looked at again."""
        self._losses.blocks_gone(event.keys, now)
        self._table.set_held(event.keys, ABSENT)
        self._fetcher.look_again()
        self._fetch_again = True
        self._listing.ask(self._table.files_with_interior(event.keys))
        return []

    def _blocks_recovered(self, event: ev.BlocksRecovered, now: Instant) -> list[Effect]:
        """Mark these blocks as held, and list again the files that lack an interior node, which may be among them."""
        self._table.fill_held(event.keys, event.held)
        self._table.set_held(event.keys[event.held == COPY], COPY)
        self._listing.ask(self._interiors.wanted.numbers())
        self._losses.survey.again(now.seconds)
        self._letting_go.stored(now.seconds)
        self._fetcher.look_again()
        self._fetch_again = True
        self._announcing.record_soon(now, self._record_delay_seconds)
        return []

    def _evicted_found(self, event: ev.EvictedFound, now: Instant) -> list[Effect]:
        if len(event.keys):
            self._fetcher.look_again(for_nowhere=False)
            self._fetch_again = True
        return [*self._evictions.found(event.keys, now.seconds)]

    def _blocks_deleted(self, event: ev.BlocksDeleted, now: Instant) -> list[Effect]:
        self._table.set_held(event.keys, ABSENT)
        self._letting_go.erased(event.number)
        self._fetcher.look_again()
        self._fetch_again = True
        return []

    def _let_go_ended(self, event: ev.LetGoEnded, now: Instant) -> list[Effect]:
        self._table.set_held(event.keys, CACHED)
        self._letting_go.ended(event.number, len(event.keys), now.seconds)
        self._fetcher.look_again(for_nowhere=False)
        self._fetch_again = True
        self._announcing.record_soon(now, self._record_delay_seconds)
        return []

    def _fetch_ended(self, event: ev.FetchEnded, now: Instant) -> list[Effect]:
        holder = self._fetcher.holder_of(event.task)
        self._fetcher.ended(event, now.seconds)
        self._letting_go.stored(now.seconds)
        if event.peer_fault and holder is not None:
            self._say(now, "warning", f"node {self._name(holder)} sent wrong blocks: {event.reason}")
        self._fetch_again = True
        self._announcing.record_soon(now, self._record_delay_seconds)
        return []

    @property
    def _record_delay_seconds(self) -> float | None:
        """While blocks come, figures of this node move all the time; when they rest, the others should see them soon."""
        return None if self._fetcher.is_busy else 1.0

    def _usage_measured(self, event: ev.UsageMeasured, now: Instant) -> list[Effect]:
        self.usage = event.usage
        self._fetcher.usage_measured(event.usage)
        fetcher = self._fetcher
        is_refusing = bool(fetcher.full_reason) or self._interiors.is_refused
        intake = Intake(self._table.figures().copy_bytes, fetcher.room_bytes, is_refusing, self._can_be_spared)
        if self._room.measured(event.usage, self._files.interior_bytes, now, intake) != self.me.room_bytes:
            self._announcing.record_soon(now, 0.0)
            self._planning.again(now)
        if self._announcing.is_worth_telling(self.me, event.usage):
            self._announcing.record_soon(now, self._record_delay_seconds)
        self._fetch_again = True
        return [*self._evictions.measured(event.usage, now.seconds)]

    def _can_be_spared(self) -> bool:
        """Tell whether the other nodes that are online have room for as many copies as the plan has."""
        made, machines, demand = self._planning.made, self.machines(), self._table.demand
        if made is None:
            return False
        offers = zip(made.holders, made.view.nodes, strict=True)
        rooms = machines.rooms({node: each.room_bytes for node, each in offers if self._membership.is_live(node)})
        return not lacking_bytes(rooms, demand.wanted_bytes(1), demand.wanted_bytes(machines.count(made.holders)))

    def _plan_computed(self, event: ev.PlanComputed, now: Instant) -> list[Effect]:
        """A failing planner leaves the old plan in force. What the new plan no longer gives this node is let go of once others have it."""
        if not self._planning.computed(event, now):
            self._say(
                now, "error", f"planner {self.options.planner} failed: {event.reason}; the last plan stays in force"
            )
        elif self._planning.made is not None and event.outcome is not None:
            counts, sizes = zip((0, 0), *(each.gained for each in event.outcome.placed), strict=True)
            entries, gained = dict(self._files.entries), (sum(counts), sum(sizes))
            self._plan_changes.taken_over(self._planning.made, entries, self._table.figures(), now, gained)
            self._letting_go.soon(now.seconds)
            self._losses.planned(now)
            self._compare_plans(now)
        self._fetcher.look_again()
        self._fetch_again = True
        self._announcing.record_soon(now, _REPORT_SECONDS)
        return []

    # --- this node's record -----------------------------------------------------------------------------------------

    def _node_changed(self, event: ev.NodeChanged, now: Instant) -> list[Effect]:
        names = (
            "capacity_bytes", "addresses", "page_url", "away_until_ms", "draining", "gateway_port",
            "replaces", "upload_bytes",
        )  # fmt: skip
        if event.least_copies is not None:
            self._letting_go.least_copies = event.least_copies
            self._letting_go.soon(now.seconds)
            self._fetch_again = True
        changes: dict[str, Any] = {name: getattr(event, name) for name in names}
        self.me = replace(self.me, **{name: value for name, value in changes.items() if value is not None})
        self._publish_node(now)
        self._planning.again(now)
        return []

    def _node_forgotten(self, event: ev.NodeForgotten, now: Instant) -> list[Effect]:
        if self._membership.is_live(event.node) or event.node == self.me.id:
            return []
        self._say(now, "info", f"{self._name(event.node)} was forgotten")
        self._documents.update(self._catalogue.forget_node(event.node, now))
        self._machines = None
        self._announcing.announce_soon(now, 0.0)
        self._planning.again(now)
        return []

    def _readers_chosen(self, event: ev.ReadersChosen, now: Instant) -> list[Effect]:
        self._documents.update(self._catalogue.share(now, members_only=event.readers == "members"))
        self._announcing.announce_soon(now, 0.0)
        return []

    def _feature_activated(self, event: ev.FeatureActivated, now: Instant) -> list[Effect]:
        self._say(now, "info", f"the pool now uses the feature {event.feature!r}: older releases can no longer join")
        return self._catalogue_changed(Merged(self._catalogue.activate(event.feature, now), own_changed=True), now)

    def _problems_changed(self, event: ev.ProblemsChanged, now: Instant) -> list[Effect]:
        self.me = replace(self.me, problems=bounded(merge(event.problems)))
        self._publish_node(now)
        return []

    def _publish_node(self, now: Instant) -> None:
        self.me = self._described()
        self._announcing.record_done()
        if self._catalogue.node_info(self.me.id) != self.me:
            self._documents.update(self._catalogue.put_node(self.me, now))
            self._announcing.announce_soon(now)

    def _stopping(self, event: ev.Stopping, now: Instant) -> list[Effect]:
        self._documents[CLOCK_DOCUMENT] = self.clocks.document(now)
        return self._carry(self._gossip.leave(now), now) if event.for_good else []

    # --- what follows -----------------------------------------------------------------------------------------------

    def _advance(self, now: Instant) -> list[Effect]:
        effects: list[Effect] = []
        self.clocks.follow(now)
        if now.seconds >= self._clock_reported_at + _CLOCK_REPORT_SECONDS:
            self._report_clock(now)
        if self.clocks.is_save_due(now):
            self._documents[CLOCK_DOCUMENT] = self.clocks.document(now)
        if now.seconds >= self._gossip.wake_at:
            effects += self._carry(self._gossip.tick(now), now)
        if now.seconds >= self._announcing.record_at:
            self._publish_node(now)
        self._tend_table(now)
        effects += self._listing.next()
        effects += self._plan_if_due(now)
        if (absences := self._placement.waited(now)) != self._absences:
            self._absences = absences
            self._documents[_ABSENCES] = dagcbor.encode([[node, seconds] for node, seconds in sorted(absences.items())])
        effects += self._fetch(now)
        effects += self._let_unused_go(now)
        if now.seconds >= self._look_at and not self._listing.is_checking and not self._interiors.count:
            self._look_at = now.seconds + _LOOK_SECONDS
            effects.append(ev.ListCopies())
        if now.seconds >= self._rounds.wake_at:
            effects += self._exchange.begin(now)
        version = self._exchange.version(self.me.id)
        if self._announcing.is_due(version, now):
            effects += self._carry(self._gossip.announce(self.me.id, version, now), now)
        said, self._said = self._said, []
        return self._saved() + effects + said

    def _tend_table(self, now: Instant) -> None:
        """Do a part of the work that large changes leave behind."""
        table = self._table
        if table.version != self._unchanged_since[0]:
            self._unchanged_since = (table.version, now.seconds)
        if table.is_lent or self._files.is_partial:
            self._sweep_at = float("inf")
            return
        if not table.is_swept:
            table.sweep()
            self._fetch_again |= table.is_swept
        elif not table.is_tidy and now.seconds >= self._unchanged_since[1] + _TIDY_SECONDS:
            table.tidy()
        self._sweep_at = float("inf") if table.is_swept else now.seconds + _SWEEP_SECONDS

    def _plan_if_due(self, now: Instant) -> Sequence[Effect]:
        """A large pool is not planned for again and again while it is only partly known."""
        planning = self._planning
        if now.seconds < planning.wake_at:
            return []
        is_partial = self._files.is_partial or self._listing.is_checking
        if not self._table.is_swept or (is_partial and planning.is_large and planning.made is not None):
            planning.put_off(now)
            return []
        may_use_rule = planning.is_large and not self.lacking_feature(PLACING_RULES)
        return planning.begin(self.me.id, self._planned_infos(), now, may_use_rule=may_use_rule)

    def _planned_infos(self) -> Mapping[NodeId, NodeInfo]:
        infos = (info for info in self._catalogue.node_infos() if not self._catalogue.is_outdated(info.id))
        return {info.id: info for info in infos} | {self.me.id: self.me}

    def _fetch(self, now: Instant) -> list[Effect]:
        """What to get, and what to let go of."""
        if not self._fetch_again and now.seconds < self._retry_at:
            return []
        self._fetch_again = False
        live, holders = self._membership.live_peers(), self._planning.holders
        by_id = {peer.id: peer for peer in live if peer.id is not None}
        effects: list[Effect] = list(self._interiors.schedule(self._files.at, by_id, now.seconds))
        if self._planning.made is not None and not self._listing.is_checking:
            since = now.unix_ms - _LATELY_MS
            self._added_lately = {node: at for node, at in self._added_lately.items() if at > since}
            was_full = bool(self._fetcher.full_reason)
            fetched, asked = self._fetcher.schedule(live, holders, self._added_lately, now.seconds)
            effects += [*fetched, *self._ask(asked)]
            if self._fetcher.full_reason and not was_full and self._fetcher.is_disk_short:
                self._say(now, "warning", f"this node takes no more copies for now: {self._fetcher.full_reason}")
            self._say_what_is_nowhere(now)
            is_certain = not self._listing.is_busy and self._interiors.count <= len(self._interiors.nowhere())
            effects += self._letting_go.commit(now.seconds, is_certain=is_certain)
            if now.seconds >= self._settled_at and not self.usage.read_only_reason and self.me.id not in self.cut_off:
                effects += self._ask(self._letting_go.begin(live, holders, self.seen(), now.seconds, self.machines()))
            effects += self._ask(self._losses.schedule(now))
        self._retry_at = min(
            self._losses.survey.wake_at(now.seconds),
            self._fetcher.wake_at(now.seconds),
            self._interiors.wake_at(now.seconds),
            max(self._letting_go.wake_at(now.seconds), self._settled_at),
        )
        if effects:
            self._announcing.record_soon(now)
        return effects

    def _say_what_is_nowhere(self, now: Instant) -> None:
        """Once, when it is found that blocks are on no machine that can be reached."""
        count, before = len(self._fetcher.nowhere), self._nowhere_count
        self._nowhere_count = count
        self._losses.reported(self.me.id, count, now)
        if not count or before or now.seconds < self._settled_at:
            return
        rows = next(self._table.lookup_in_parts(self._fetcher.nowhere))
        names = [source.name for source in self._files.at(distinct(rows.files)[:3])]
        what = f"{listed(names, 'and')}: " if names else ""
        blocks = "1 block is" if count == 1 else f"{count:,} blocks are"
        self._say(
            now, "error", f"{what}{blocks} on no machine that is online. If you still have the file, add it again"
        )

    def _saved(self) -> list[Effect]:
        if not self._documents:
            return []
        effect = ev.SaveState(dict(self._documents))
        self._documents.clear()
        return [effect]

    def _complain(self, now: Instant, text: str) -> None:
        """Of what a peer sends. It may send that as fast as it likes, so only a few are said in ten minutes."""
        if len(self._complaints) < _COMPLAINTS_MAX or now.seconds - self._complaints[0] >= _COMPLAINTS_SECONDS:
            self._complaints = [*self._complaints, now.seconds][-_COMPLAINTS_MAX:]
            self._say(now, "warning", text)

    def _say(self, now: Instant, level: str, text: str) -> None:
        self.events.append(EventLine(now.unix_ms, level, text))
        self._said.append(ev.Report(level, text))


_HANDLERS: Final[dict[type, Callable[[Engine, Any, Instant], list[Effect]]]] = {
    ev.Ticked: lambda _engine, _event, _now: [],
    ev.DatagramReceived: Engine._datagram_received,
    ev.PeerHinted: Engine._peer_hinted,
    ev.SyncRequested: Engine._sync_requested,
    ev.SyncAnswered: Engine._sync_answered,
    ev.SyncFailed: Engine._sync_failed,
    ev.NamesChanged: Engine._names_changed,
    ev.ContentsChanged: Engine._contents_changed,
    ev.ListsRecalled: Engine._lists_recalled,
    ev.HeldListed: Engine._held_listed,
    ev.Loaded: Engine._loaded,
    ev.NamesPulled: Engine._names_pulled,
    ev.CopiesListed: Engine._copies_listed,
    ev.InteriorStored: Engine._interior_stored,
    ev.InteriorFailed: Engine._interior_failed,
    ev.BlocksListed: Engine._blocks_listed,
    ev.BlocksStored: Engine._blocks_stored,
    ev.BlocksKept: Engine._blocks_kept,
    ev.BlocksGone: Engine._blocks_gone,
    ev.BlocksRecovered: Engine._blocks_recovered,
    ev.EvictedFound: Engine._evicted_found,
    ev.BlocksDeleted: Engine._blocks_deleted,
    ev.LetGoEnded: Engine._let_go_ended,
    ev.FetchEnded: Engine._fetch_ended,
    ev.PlanComputed: Engine._plan_computed,
    ev.UsageMeasured: Engine._usage_measured,
    ev.NodeChanged: Engine._node_changed,
    ev.ProblemsChanged: Engine._problems_changed,
    ev.NodeForgotten: Engine._node_forgotten,
    ev.ReadersChosen: Engine._readers_chosen,
    ev.FeatureActivated: Engine._feature_activated,
    ev.TimeConfirmed: Engine._time_confirmed,
    ev.Stopping: Engine._stopping,
}


def _decode_absences(document: bytes) -> Mapping[NodeId, int]:
    """Empty when it is damaged: then all are waited for from the beginning."""
    try:
        return {bytes(node): int(seconds) for node, seconds in dagcbor.decode(document)}
    except (ValueError, TypeError):
        return {}

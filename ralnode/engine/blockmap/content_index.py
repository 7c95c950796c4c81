"""`ContentIndex` keeps the content set and the block table in step with the namespace.

It handles the engine's events about changed contents and listed blocks. It also frees the blocks that no content uses
any more, but only once every content is listed, apart from trash whose interior nodes are lost.
"""

from __future__ import annotations

from collections.abc import Set
from typing import Final

import numpy as np

from ralnode.api import (
    Activity,
    Instant,
    NodeId,
)
from ralnode.engine import events as ev
from ralnode.engine.blockmap.block_table import UNUSED_KEYS_MAX, BlockTable
from ralnode.engine.blockmap.content_set import ContentSet
from ralnode.engine.blockmap.dag_indexer import ASKED_FILES_MAX, DagIndexer
from ralnode.engine.blockmap.interior_nodes import InteriorScheduler
from ralnode.engine.blockmap.key_sets import distinct
from ralnode.engine.cluster.membership import Membership
from ralnode.engine.cluster.record_schedule import RecordSchedule
from ralnode.engine.cluster.roster import Roster
from ralnode.engine.event_log import EventLog
from ralnode.engine.events import Effect
from ralnode.engine.health.pool_status import has_left
from ralnode.engine.options import EngineOptions
from ralnode.engine.placement.plan_scheduler import PlanScheduler
from ralnode.engine.replication.release import ReplicaReleaser
from ralnode.engine.replication.replicator import Replicator

_LOGGED_NAMES_MAX: Final = 5
"""Names that one change writes into the event log."""
_SWEEP_SECONDS: Final = 0.001
_TIDY_SECONDS: Final = 2.0
"""The block table is tidied when it has not changed for this long."""
_RETRY_SECONDS: Final = 60.0
_FREEING_PAUSED: Final = (
    "the room of deleted files is not freed yet: their blocks may belong to a version in the trash whose list of blocks is on "
    "no machine that is online. Start the machines that are off, forget those that are gone (ralnode forget), or empty the "
    "trash (ralnode rm --trash)"
)
_FIRST_LOOK_SECONDS_PER_BLOCK: Final = 60e-6
"""The delay of the first scan for unused replicas after a start that has just read the whole store: a minute for every
million blocks.
"""


class ContentIndex:
    def __init__(
        self,
        options: EngineOptions,
        files: ContentSet,
        table: BlockTable,
        membership: Membership,
        planning: PlanScheduler,
        releaser: ReplicaReleaser,
        interiors: InteriorScheduler,
        indexer: DagIndexer,
        record_schedule: RecordSchedule,
        peer_digests: dict[NodeId, bytes],
        log: EventLog,
        roster: Roster,
        replicator: Replicator,
    ) -> None:
        self._options = options
        self._files = files
        self._table = table
        self._membership = membership
        self._planning = planning
        self._releaser = releaser
        self._interiors = interiors
        self._indexer = indexer
        self._record_schedule = record_schedule
        self._peer_digests = peer_digests
        self._log = log
        self._roster = roster
        self._replicator = replicator
        self._has_dropped = False
        """Whether contents have gone whose blocks are still to be freed."""
        self._has_reported_pause = False
        """Whether the log already says that freeing is paused; see `is_freeing_paused`."""
        self.orphan_scan_at = float("inf")
        """The monotonic time of the next scan for replicas that belong to no content."""
        self.checked_version = 0
        """The version of a large block table at which all contents were listed after the start. Plans for earlier
        versions prove nothing.
        """
        self._unchanged_since = (0, 0.0)
        """A version of the block table, and the time at which it was first seen."""
        self.sweep_at = float("inf")

    def is_listed(self) -> bool:
        """Tell whether the blocks of every content are known."""
        return not (self._interiors.count or self._indexer.is_busy)

    @property
    def is_freeing(self) -> bool:
        """Whether blocks of files that have gone are still to be deleted, or to become cache."""
        is_due = self._has_dropped and not self._files.is_lost and not self.is_freeing_paused
        return is_due or bool(self._releaser.leaving_count)

    @property
    def is_freeing_paused(self) -> bool:
        """Whether the missing interior nodes of some trash may be on a member that is offline, so that any block may be in use."""
        return self._lacks_only_unreachable_trash() and any(
            info.id not in self._membership.live() and not has_left(info, self._membership.liveness(info.id))
            for info in self._roster.nodes()
        )

    @property
    def is_loading(self) -> bool:
        """Whether, after a start, the blocks of many files are not known yet."""
        return self._files.is_loading or len(self._indexer.unchecked) > ASKED_FILES_MAX

    def check_progress(self) -> Activity | None:
        """Return the progress of the check after a start, or None once this node knows its blocks and has a plan for
        them.
        """
        made = self._planning.made
        if not self._indexer.is_checking and made is not None and made.version >= self.checked_version:
            return None
        done, left = self._indexer.checked_count, len(self._indexer.unchecked) + self._files.is_loading
        return Activity("Checking this node's files", max(done, int(not left)), max(done + left, 1))

    def unlisted_entries(self) -> Set[str]:
        """Return the top-level names with files whose blocks are not known yet."""
        if self._files.is_partial:
            return self._files.entries.keys()
        return self._files.entries_at(np.append(self._indexer.waiting.numbers(), self._interiors.wanted.numbers()))

    def names_changed(self, event: ev.NamesChanged, now: Instant) -> list[Effect]:
        number, entries = self._files.number_of(self._roster.me.id), self._files.entries
        before = {name: entries[name] for name in event.entries if name in entries}
        self.contents_changed(event, now)
        self._log.add_name_changes(before, event, now)
        for note in event.notes[:_LOGGED_NAMES_MAX]:
            self._log.add(now, "warning", note)
        if self._files.number_of(self._roster.me.id) != number:
            self._record_schedule.announce_soon(now, 0.0)
        return []

    def contents_changed(self, event: ev.NamesChanged | ev.ContentsChanged, now: Instant) -> list[Effect]:
        was_checking, was_partial = self._indexer.is_checking, self._files.is_partial
        taken = self._files.take(event)
        self._indexer.follow(taken, event.blocks)
        self.note_checked(now, was_checking=was_checking)
        if event.blocks:
            self._releaser.keeps(distinct(np.concatenate([each.leaves.keys for each in event.blocks if each.leaves])))
            self._releaser.stored(now.seconds)
            self._replicator.is_due = True
        self._has_dropped |= bool(len(taken.expired) or len(taken.erased))
        if len(taken.new) and (isinstance(event, ev.NamesChanged) or not self._files.is_loading):
            self._replicator.recent_authors.update(dict.fromkeys(self._files.authors_at(taken.new), now.unix_ms))
        if any(map(len, taken)) or event.blocks or was_partial:
            self._replicator.is_due = True
            self._releaser.soon(now.seconds)
            self._planning.soon(now)
        elif self._options.plan.needs_files:
            self._planning.again(now)
        return []

    def lists_recalled(self, event: ev.ListsRecalled, _now: Instant) -> list[Effect]:
        self._indexer.recall(event.lists)
        return []

    def held_listed(self, event: ev.HeldListed, now: Instant) -> list[Effect]:
        self._indexer.take_held(event)
        self.orphan_scan_at = now.seconds + _FIRST_LOOK_SECONDS_PER_BLOCK * len(self._table)
        return []

    def blocks_listed(self, event: ev.BlocksListed, now: Instant) -> list[Effect]:
        was_checking, version = self._indexer.is_checking, self._table.version
        self._indexer.take(event.files)
        self.note_checked(now, was_checking=was_checking)
        if self._table.version != version or any(each.leaves is not None for each in event.files):
            self._planning.soon(now)
        self._replicator.is_due |= not self._indexer.is_checking
        return []

    def interior_stored(self, event: ev.InteriorStored, now: Instant) -> list[Effect]:
        numbers = self._files.roots.numbers_of(event.roots)
        self._interiors.stored(numbers)
        self._indexer.ask(numbers[self._files.known.flags[numbers]])
        return []

    def copies_listed(self, event: ev.CopiesListed, now: Instant) -> list[Effect]:
        """Release those of the listed replicas that belong to no content. Interrupted work leaves such replicas behind.

        Release nothing while the namespace may be incomplete, since peers may still know the contents. The same holds
        while interior nodes are missing, even those of trash: a replica that seems unused may be the last one of such a
        version.
        """
        others = self._membership.live_others()
        is_whole = (
            len(self._files)
            and not self._files.is_lost
            and (not others or any(self._peer_digests.get(node) == self._files.mark for node in others))
        )
        if self._indexer.is_busy or self._interiors.count or not is_whole:
            self.orphan_scan_at = now.seconds + _RETRY_SECONDS
            return []
        unused = self._table.of_no_file(event.keys)
        return [self._releaser.of_no_file(unused)] if len(unused) else []

    def note_checked(self, now: Instant, *, was_checking: bool) -> None:
        if was_checking and not self._indexer.is_checking:
            self.checked_version = self._table.version if self._planning.is_large else 0
            self._record_schedule.record_soon(now, 0.0)
            self._replicator.is_due = True

    def free_unused_blocks(self, now: Instant) -> list[Effect]:
        """Free the blocks that only removed contents used, a bounded number in each turn.

        They become cache, since another node may know a content that uses them. They are deleted if a user erased the
        content. Nothing is freed while a content lacks its interior nodes here, unless it is trash whose interior nodes
        no member has and no member is offline.
        """
        if not self._has_dropped or not self._knows_blocks_in_use() or self._files.is_lost:
            return []
        was_reported, self._has_reported_pause = self._has_reported_pause, self.is_freeing_paused
        if self._has_reported_pause:
            if not was_reported:
                self._log.add(now, "warning", _FREEING_PAUSED)
            return []
        effects: list[Effect] = []
        for is_erased, let_go in ((True, self._releaser.erase), (False, self._releaser.of_no_file)):
            if self._table.has_unused(is_erased=is_erased) and self._releaser.leaving_count < UNUSED_KEYS_MAX:
                effects += [let_go(keys)] if len(keys := self._table.take_unused(is_erased=is_erased)) else []
            if self._table.has_unused(is_erased=is_erased):  # the rest follows in later turns
                return effects
        self._has_dropped = False
        return effects

    def _knows_blocks_in_use(self) -> bool:
        """Tell whether every file is listed, apart from trash whose interior nodes no machine that is online has."""
        return not self._indexer.is_busy and (not self._interiors.count or self._lacks_only_unreachable_trash())

    def _lacks_only_unreachable_trash(self) -> bool:
        """Tell whether interior nodes are missing, all of them of trash, and no machine that is online has them."""
        if not self._interiors.count:
            return False
        unreachable = self._interiors.nowhere() if self._membership.live_others() else self._interiors.wanted.numbers()
        return len(unreachable) == self._interiors.count and bool(self._files.are_trash(unreachable).all())

    def maintain_table(self, now: Instant) -> None:
        """Do one step of the sweeping and tidying that large changes leave behind in the block table."""
        table = self._table
        if table.version != self._unchanged_since[0]:
            self._unchanged_since = (table.version, now.seconds)
        if table.is_lent or self._files.is_partial:
            self.sweep_at = float("inf")
            return
        if not table.is_swept:
            table.sweep()
            self._replicator.is_due |= table.is_swept
        elif not table.is_tidy and now.seconds >= self._unchanged_since[1] + _TIDY_SECONDS:
            table.tidy()
        self.sweep_at = float("inf") if table.is_swept else now.seconds + _SWEEP_SECONDS

"""Records this node's jobs whenever they change, and adds the jobs of offline machines to the status."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final, override

from ralnode.api import ClusterStatus, Liveness, NodeCommand, NodeInfo, RalnodeError
from ralnode.control.commands.lookup import find_node
from ralnode.internal import jobs
from ralnode.internal.extension import NodeAccess, NodeExtension
from ralnode.internal.jobs import Job
from ralnode.internal.pool_drive import ADDRESS_OWNER, DriveElection
from ralnode.status.text import with_remarks
from ralnode.util.phrases import join_words
from ralnode.util.ticks import next_tick

POLL_SECONDS: Final = 3.0
_RECORD_SECONDS_MAX: Final = 20
"""The longest wait for a peer to record that it serves SMB. It looks at its units only every ten seconds."""
_NOUNS: Final = {
    jobs.SMB_USERS: ("SMB for the pool's users", ""),
    jobs.SMB_SHARE: ("an SMB share", "SMB shares"),
    jobs.WATCH: ("a watched folder", "watched folders"),
    jobs.MOUNT: ("a mount", "mounts"),
    jobs.OFFSITE: ("the off-site copy", ""),
}
"""The words for one job of each kind that the status names, and for several. They name no folder, since viewers read them."""


@dataclass(frozen=True, slots=True)
class JobsParams:
    node: str
    """The name or id of the node whose jobs are asked for. It may be offline."""


async def list_jobs(node: NodeAccess, params: JobsParams) -> dict[str, list[str]]:
    """Show a node's recorded jobs, each with the command that sets it up."""
    wanted = find_node(node.engine.nodes(), params.node)
    recorded = await node.namespace.read(partial(jobs.read_jobs_to_repeat, node=wanted.id))
    return {"steps": jobs.describe_steps(recorded)}


@dataclass(frozen=True, slots=True)
class OfferParams:
    node: str = ""
    """The id of the node that this one replaces, if any."""


async def offer_jobs(node: NodeAccess, params: OfferParams) -> jobs.JobOffer:
    """Show the jobs that would make this node a standby, and the successor of another."""
    await node.catch_up.pull_from_members()
    for _ in range(_RECORD_SECONDS_MAX):
        if not await node.namespace.read(partial(jobs.has_unrecorded_server, members=list(node.engine.live_others()))):
            break
        await asyncio.sleep(1)
    is_behind = node.catch_up.is_behind()
    members = node.engine.nodes()
    standby = await node.namespace.read(partial(jobs.read_standby_jobs, members=[info.id for info in members]))
    inherited = []
    if params.node:
        old_jobs = await node.namespace.read(partial(jobs.read_jobs_to_repeat, node=find_node(members, params.node).id))
        own_jobs = await node.namespace.read(partial(jobs.read_jobs_to_repeat, node=node.identity.id))
        inherited = [job for job in old_jobs if job not in own_jobs and job.kind not in jobs.STANDBY_KINDS]
    address = await node.api.pool_settings(ADDRESS_OWNER)
    port = address.get("name", "").partition(":")[2]
    page_port = int(port) if port.isdecimal() else 0
    return jobs.JobOffer(is_behind, len(members) < 2, tuple(standby), tuple(inherited), page_port)


class JobsExtension(NodeExtension):
    """The extension that every node loads through the entry point group `ralnode.extensions`."""

    commands = (
        NodeCommand("jobs.list", list_jobs, JobsParams, from_page=True),
        NodeCommand("jobs.offer", offer_jobs, OfferParams),
    )

    def __init__(self, node: NodeAccess) -> None:
        super().__init__(node)
        self._recorded: dict[str, list[Job]] = {}
        """The jobs of all nodes, by the node's id in hexadecimal."""
        self._read_at_count: int | None = None
        """The namespace's count of changes when `_recorded` was read."""
        self._written: list[Job] | None = None
        """This node's jobs when it last found them recorded."""

    @override
    async def run(self) -> None:
        while True:
            with suppress(RalnodeError):  # for example, the disk is full; the next round tries again
                await self.refresh()
            await next_tick(POLL_SECONDS)

    async def refresh(self) -> None:
        """Read the pool's record if it may have changed, and bring this node's part up to date."""
        node = self.node
        me = node.identity.id
        change_count = node.namespace_db.change_count
        if change_count != self._read_at_count:
            before = self._recorded.get(me.hex())
            self._recorded = await node.namespace.read(jobs.read_jobs)
            self._read_at_count = change_count
            if self._recorded.get(me.hex()) != before:  # for example, this node was forgotten and has come back
                self._written = None
        own = self._own_jobs()
        if own is None or own == self._written:
            return
        if own or me.hex() in self._recorded:
            await node.namespace.change(partial(jobs.write_jobs, node=me, jobs=own))
        self._written = own

    def _own_jobs(self) -> list[Job] | None:
        """Return this node's jobs, or None while an extension does not know its own."""
        own: list[Job] = []
        for extension in self.node.extensions:
            found = extension.jobs()
            if found is None:
                return None
            own += found
        return own

    @override
    def amend_status(self, status: ClusterStatus) -> ClusterStatus:
        if not self._recorded or status.is_away:
            return status
        return with_remarks(status, list(self._describe_outages(status)))

    def _describe_outages(self, status: ClusterStatus) -> Iterator[str]:
        engine = self.node.engine
        locked = {node.name for node in status.nodes if node.is_locked}
        for info in sorted(engine.nodes(), key=lambda each: each.name):
            is_dead = engine.liveness(info.id) is Liveness.DEAD and info.id != engine.me.id
            if not is_dead or info.laptop:
                continue
            state = "locked" if info.name in locked else "offline"
            if text := describe_outage(info.name, self._jobs_that_are_down(info), state):
                yield text

    def _jobs_that_are_down(self, offline: NodeInfo) -> list[Job]:
        """Return the jobs of an offline node that neither the holder of the address nor its successor has taken over."""
        engine = self.node.engine
        successors = (info.id for info in engine.nodes() if info.replaces == offline.id and info.id in engine.live())
        repeated = [job for successor in successors for job in self._recorded.get(successor.hex(), ())]
        elections = (each for each in self.node.extensions if isinstance(each, DriveElection))
        is_drive_served = any(each.is_drive_served() for each in elections)
        own = (job for job in self._recorded.get(offline.id.hex(), ()) if job not in repeated)
        return [job for job in own if not (job.kind == jobs.SMB_USERS and is_drive_served)]


def describe_outage(machine: str, down: Sequence[Job], state: str = "offline") -> str:
    """Return the sentence about the jobs that are down with a machine, or "" if there are none to name."""
    counts = Counter(job.kind for job in down if job.kind in _NOUNS)
    phrases = []
    for kind, (one, several) in _NOUNS.items():
        if counts[kind]:
            phrases.append(f"{counts[kind]} {several}" if counts[kind] > 1 and several else one)
    if not phrases:
        return ""
    return f"{machine} is {state}, so {join_words(phrases)} {'is' if counts.total() == 1 else 'are'} down there."

"""`VersionTable` spreads version hints by gossip. A hint says up to which number an author (a node) has made records.
The book keeps the highest number heard for each author, passes a higher one on, and tells the engine with
`VersionHeard`, so that it can sync.
"""

from __future__ import annotations

from collections import Counter

from ralnode.api import GossipOutput, NodeId, VersionHeard
from ralnode.api.limits import AUTHORS_MAX
from ralnode_gossip_swim.packet_builder import PacketBuilder
from ralnode_gossip_swim.packets import VersionRumour
from ralnode_gossip_swim.roster import Roster


class VersionTable:
    """The newest version of each author. Any member can claim any number, so these are only hints; the engine's sync
    checks signatures.
    """

    def __init__(
        self, me: NodeId, roster: Roster, post: PacketBuilder, counters: Counter[str], out: list[GossipOutput]
    ) -> None:
        self._me = me
        self._roster = roster
        self._post = post
        self._counters = counters
        self._out = out
        self._newest: dict[NodeId, int] = {}

    def __len__(self) -> int:
        return len(self._newest)

    def hear(self, rumour: VersionRumour) -> None:
        author = self._author(rumour.author)
        if author is None or author == self._me:
            return
        if self.learn(author, rumour.version):
            self._out.append(VersionHeard(author, rumour.version))
        elif rumour.version == self._newest.get(author):
            self._post.version_echoed(author)

    def learn(self, author: NodeId, version: int) -> bool:
        """Record and spread a version if it is newer than the known one, and tell whether it was."""
        known = self._newest.get(author)
        if known is None and len(self._newest) >= AUTHORS_MAX:
            self._counters["versions_refused"] += 1
            return False
        if known is not None and version <= known:
            return False
        self._newest[author] = version
        self._post.spread_version(author, version)
        return True

    def forget(self, author: NodeId) -> None:
        self._newest.pop(author, None)
        self._post.versions.drop(author)

    def _author(self, name: bytes) -> NodeId | None:
        if len(name) == 32:
            return name
        entry = self._roster.by_prefix(name)
        return entry.id if entry is not None else None

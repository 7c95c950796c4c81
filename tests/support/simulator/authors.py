"""A driver for tests of how nodes merge their signed node records, without a network or an engine.

Each `Author` stands for one node, with its `NodeRecords` and a dictionary for a disk. Tests publish records, let
authors pull from each other, and crash them.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import permutations
from typing import Final

from ralnode.api import Instant, NodeInfo, Source
from ralnode.engine.cluster.node_records import Documents, MergeResult, NodeRecords
from ralnode.testing.clock import START_UNIX_MS
from ralnode.testing.fake_identity import FakeIdentity

DAY_MS: Final = 86_400_000
LIMIT_BYTES: Final = 1 << 20


def make_source(number: int, name: str = "", leaf_count: int = 10) -> Source:
    """Return a dummy `Source` whose root and name depend on `number`."""
    root = b"\x01\x70\x12\x20" + number.to_bytes(32, "big")
    title = name or f"file {number}"
    return Source(root, title, leaf_count * 100, leaf_count, leaf_count * 100, 1, 50, entries=(title,))


class Author:
    """One node's records (`node_records`) and its saved state (`disk`)."""

    def __init__(self, name: str, unix_ms: int = START_UNIX_MS) -> None:
        self.name = name
        self.identity = FakeIdentity(name)
        self.id = self.identity.id
        self.disk: dict[bytes, bytes] = {}
        self.unix_ms = unix_ms
        self.node_records = NodeRecords(self.id, self.identity)
        self.merges: list[MergeResult] = []

    @property
    def now(self) -> Instant:
        return Instant(0.0, self.unix_ms)

    def save(self, documents: Documents) -> None:
        for name, value in documents.items():
            if value is None:
                self.disk.pop(name, None)
            else:
                self.disk[name] = value

    def crash(self, *, lose_disk: bool = False) -> None:
        """Restart from the saved state, or with `lose_disk` from nothing."""
        if lose_disk:
            self.disk.clear()
        self.node_records = NodeRecords(self.id, self.identity)
        self.node_records.load(self.disk)

    def publish(self, capacity_bytes: int = 1000) -> None:
        """Publish a new record of this node."""
        self.save(self.node_records.put_node(NodeInfo(self.id, self.name, capacity_bytes), self.now))

    def forget(self, node: Author) -> None:
        self.save(self.node_records.forget_node(node.id, self.now))

    def share(self, *, members_only: bool) -> None:
        self.save(self.node_records.share(self.now, members_only=members_only))

    def maintain(self) -> None:
        self.save(self.node_records.maintain(self.now).documents)

    def known(self) -> dict[str, int]:
        """Return the capacities of all nodes that this node counts as members, by name."""
        return {info.name: info.capacity_bytes for info in self.node_records.node_infos()}

    def take(self, envelopes: Sequence[bytes]) -> MergeResult:
        """Merge signed records, and save the result."""
        merged = self.node_records.merge(envelopes, self.now)
        self.save(merged.documents)
        self.merges.append(merged)
        return merged

    def pull(self, peer: Author, limit_bytes: int = LIMIT_BYTES) -> MergeResult:
        """Merge the records that a peer has and this node lacks. The peer is unchanged."""
        return self.take(peer.node_records.delta(self.node_records.digest(), limit_bytes))


def settle(authors: Sequence[Author], limit_bytes: int = LIMIT_BYTES) -> int:
    """Let every author pull from every other until nothing changes, and return the number of rounds."""
    for count in range(1000):
        before = [dict(author.node_records.digest()) for author in authors]
        for one, other in permutations(authors, 2):
            one.pull(other, limit_bytes)
        if before == [dict(author.node_records.digest()) for author in authors]:
            return count
    raise AssertionError("the catalogues never settle")

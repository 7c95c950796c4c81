"""Two to four nodes write, part, come back after weeks with wrong clocks, and expire old versions; then all meet. The real tables,
in memory."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import count
from typing import Any, Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ralnode.api import RalnodeError
from ralnode.namespace.integrity.checksums import digest_of
from ralnode.namespace.integrity.verification import check_all
from ralnode.namespace.model.rows import (
    AHEAD_MS_MAX,
    DAY_MS,
    HOUR_MS,
    KEEP_MS,
    NEVER,
    STALE_MS,
    Content,
    Kind,
    Row,
    folders_above,
)
from ralnode.namespace.store import NamespaceStore
from ralnode.namespace.sync import delta, delta_encoder, merge

PATHS: Final = ("a", "a/b", "a/b/c", "plan.odt", "d/e.txt", ".rc")
STEPS: Final = st.lists(
    st.tuples(
        st.sampled_from(
            ("put", "put", "put", "same", "delete", "erase", "undelete", "move", "folder", *["sync"] * 4, "expire")
        ),
        st.integers(0, 3),
        st.integers(0, 3),
        st.integers(0, 30),
        st.sampled_from((0, 0, 1, 5, 24, 9 * 24, 40 * 24)),
    ),
    max_size=40,
)
CLOCKS: Final = st.lists(st.sampled_from((0, 0, 0, -1, 1, -50 * 24)), min_size=2, max_size=4)
"""Hours that the nodes' clocks are ahead."""


@pytest.fixture(autouse=True)
def _allow_late_deltas(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nodes whose clocks differ by so much refuse each other's deltas; here all are to meet."""
    monkeypatch.setattr(delta, "CLOCK_AHEAD_MS_MAX", 1 << 50)
    monkeypatch.setattr(delta, "AHEAD_MS_MAX", 1 << 50)


def meaning_of(data, request_vector):
    """Return all that a merge can learn from a delta, in a form that does not depend on its encoding."""
    read = delta.read_delta(data, 1 << 60, base=request_vector)
    counters = {writer: read.vector.counters(writer) for writer in read.vector}
    new_machines = {
        each.writer: each.machine for each in read.writers if each.seen and each.writer not in request_vector
    }
    entries = [(*entry[:5], read.writers[entry[5]].writer, entry[6]) for entry in read.entries]
    remaining = None if read.remaining is None else {writer: runs for writer, runs in read.remaining.items() if runs}
    return counters, new_machines, entries, remaining, list(read.rows()), read.expired, read.latest, read.digest


@dataclass
class Node:
    names: NamespaceStore
    behind_ms: int
    clock: int = 0
    past: frozenset[int] = frozenset()
    """Which writes its user could have seen."""

    def tree(self) -> dict[str, Row]:
        """What people see, made-up folders included."""
        return dict(self.names.txn.everything())


@dataclass(frozen=True)
class Write:
    number: int
    path: str
    content: bytes


@dataclass(frozen=True)
class Removed:
    past: frozenset[int]
    path: str
    content: bytes
    is_last: bool
    """The same content does not stand beside it."""


def root(text: bytes) -> bytes:
    """As of a block."""
    return b"\x01\x55\x12\x20" + text.ljust(32, b"\0")


def plain(path: str) -> str:
    """The path without what is added for a file that stands beside another."""
    return re.sub(r" \(from [^)]*\)", "", path)


@dataclass
class World:
    clocks: list[int]
    now: int = 1000 * DAY_MS
    writes: list[Write] = field(default_factory=list)
    removed: list[Removed] = field(default_factory=list)
    nodes: list[Node] = field(default_factory=list)
    erased: set[bytes] = field(default_factory=set)
    _numbers: Iterator[int] = field(default_factory=count)

    def __post_init__(self) -> None:
        for number, hours in enumerate(self.clocks):
            name = "nsew"[number]
            self.nodes.append(Node(NamespaceStore(":memory:", name.encode() * 32, name, b"0000"), hours * HOUR_MS))

    def close(self) -> None:
        for node in self.nodes:
            node.names.close()

    def step(self, kind: str, who: int, other: int, what: int, hours: int) -> None:
        self.now += hours * HOUR_MS
        node, peer = self.nodes[who % len(self.nodes)], self.nodes[other % len(self.nodes)]
        if kind == "sync":
            self.sync(node, peer)
        elif kind == "undelete":
            self.bring_back(node, what)
        elif kind == "expire":
            ahead = min(what % 5 * 7 * DAY_MS, AHEAD_MS_MAX)  # the pool is short of room
            node.names.change(lambda batch: batch.rows.expire(self.now + min(0, node.behind_ms) + ahead), self.now)
        else:
            self.write(node, kind, other, what)

    def bring_back(self, node: Node, what: int) -> None:
        txn, tree = node.names.txn, node.tree()
        gone = [each.path for each in txn.deleted("", 100)]
        if not gone:
            return
        path = gone[what % len(gone)]
        rows = txn.deleted_last(path)
        try:
            node.names.change(
                lambda batch: batch.bring_back([(row.path, row) for row in rows]), self.now + node.behind_ms
            )
        except RalnodeError:  # a file where a folder is now, or the reverse
            return
        for row in rows:
            if row.content.root:
                self.note(node, tree, "", row.path, row.content.root)

    def write(self, node: Node, kind: str, other: int, what: int) -> None:
        now = self.now + node.behind_ms
        tree = node.tree()
        shown = sorted(tree)
        path = PATHS[what % len(PATHS)] if kind in ("put", "same", "folder") or not shown else shown[what % len(shown)]
        new = PATHS[other % len(PATHS)] if kind == "move" else path
        content = {"put": root(b"%d" % next(self._numbers)), "same": root(b"same"), "folder": b""}.get(kind, b"")
        try:
            if kind in ("put", "same"):
                if path in tree and tree[path].content.root == content:
                    return  # nothing to write
                node.names.change(lambda batch: batch.put(path, Content(Kind.FILE, content)), now)
            elif kind == "folder":
                if path in tree:
                    return
                node.names.change(lambda batch: batch.put(path, Content(Kind.FOLDER)), now)
            elif path not in tree or tree[path].content.kind is Kind.FOLDER:
                return
            elif kind == "delete":
                node.names.change(lambda batch: batch.delete(path), now)
            elif kind == "erase":
                self.erased.update(node.names.change(lambda batch: batch.erase(path), now)[0])
            else:
                content = tree[path].content.root
                node.names.change(lambda batch: batch.move(path, new), now)
        except RalnodeError:  # a file where a folder is, or the reverse
            assert node.tree().keys() == tree.keys()
            return
        if kind in ("delete", "erase", "move"):
            self.note(node, tree, path, None, b"")
        tree.pop(path if kind in ("delete", "erase", "move") else "", None)
        if kind not in ("delete", "erase") and (
            new not in tree or tree[new].content.root != content
        ):  # else nothing was written
            self.note(node, tree, new, new, content)

    def note(self, node: Node, tree: dict[str, Row], old: str, new: str | None, content: bytes) -> None:
        shown = {name: row.content.root for name, row in tree.items()}
        twins = [name for name, what in shown.items() if (plain(name), what) == (plain(old), shown.get(old))]
        if old in shown:
            self.removed.append(Removed(node.past, plain(old), shown[old], is_last=len(twins) == 1))
        if new is not None:
            self.writes.append(Write(len(self.writes), plain(new), content))
            node.past |= {len(self.writes) - 1}

    def sync(self, node: Node, peer: Node) -> None:
        """`node` hears all that `peer` knows."""
        if node is peer:
            return
        before = node.tree()
        vector = node.names.version_vector()
        full, short = peer.names.delta_for(vector), peer.names.delta_for(vector, is_short=True)
        assert meaning_of(short, vector) == meaning_of(full, vector)
        node.names.merge(short, self.now + node.behind_ms, vector or None)
        node.past |= peer.past
        self.check_trash(node, before.values())

    def check_trash(self, node: Node, before: Iterable[Row]) -> None:
        """What was here `before` a sync can be brought back: for three weeks, unless it has been replaced by something newer."""
        rows = {row.id: row for row in node.names.table.rows("1")}
        until: dict[bytes, int] = {}
        for row in rows.values():
            until[row.content.root] = max(row.until, until.get(row.content.root, 0))
        clock = max(node.names.table.value("clock"), node.names.table.value("expired"))
        for row in before:
            if not row.content.root or row.content.root in self.erased:
                continue
            assert row.content.root in until, "a file vanished by syncing and is not in the trash"
            now = rows.get(row.id)
            if now is None or (now.ended != NEVER and now.until - now.ended >= KEEP_MS):
                assert until[row.content.root] >= clock + KEEP_MS - STALE_MS, "a file vanished by syncing and goes soon"

    def meet(self) -> None:
        for _ in range(3):
            for node in self.nodes:
                for peer in self.nodes:
                    self.sync(node, peer)

    def is_gone(self, write: Write, *, wholly: bool) -> bool:
        """Whether somebody who had seen it replaced or removed it, going by what was shown to people."""
        return any(
            write.number in removed.past
            and (write.path, write.content) == (removed.path, removed.content)
            and removed.is_last >= wholly
            for removed in self.removed
        )


def dump(names: NamespaceStore) -> tuple[Any, ...]:
    found = sorted(names.table.rows("1"), key=lambda row: row.id)
    return names.version_vector(), names.table.value("expired"), found, sorted(names.txn.everything())


def run(clocks: list[int], steps: list[Any], check: Callable[[World], None]) -> None:
    world = World(clocks)
    try:
        for step in steps:
            world.step(*step)
        check(world)
    finally:
        world.close()


def check_meeting(world: World) -> None:
    world.meet()
    tables = [dump(node.names) for node in world.nodes]
    assert all(table == tables[0] for table in tables), "the nodes disagree"
    assert len({node.names.vector_digest() for node in world.nodes}) == 1
    assert len({digest_of(node.names.table.db) for node in world.nodes}) == 1
    for node in world.nodes:
        check_all(node.names.table.db)
    live = {(plain(path), row.content.root) for path, row in world.nodes[0].tree().items()}
    for write in world.writes:
        if not world.is_gone(write, wholly=False):
            assert (write.path, write.content) in live, f"{write} is lost"
    standing = {(write.path, write.content) for write in world.writes if not world.is_gone(write, wholly=True)}
    standing |= {(folder, b"") for write in world.writes for folder in folders_above(write.path)}  # emptied ones stay
    assert live <= standing, f"{live - standing} came back"


def check_order(world: World) -> None:
    """All deltas, in one order and in the other."""
    results = []
    for order in (world.nodes, world.nodes[::-1]):
        names = NamespaceStore(":memory:", b"x" * 32, "x", b"0000")
        for node in (*order, *order):
            names.merge(node.names.delta_for(names.version_vector()), 1 << 40)
        rows_of = {row.id: row for row in names.table.rows("r.ended = :never", never=NEVER)}
        results.append((names.version_vector().keys() - {b"x" * 32 + b"0000"}, rows_of, sorted(names.txn.everything())))
        names.close()
    assert results[0] == results[1], "the order matters"


@pytest.mark.slow
@settings(max_examples=120, deadline=None)
@given(CLOCKS, STEPS)
def test_nodes_agree_and_nothing_is_lost_or_comes_back(clocks: list[int], steps: list[Any]) -> None:
    run(clocks, steps, check_meeting)


@pytest.mark.slow
@settings(max_examples=60, deadline=None)
@given(CLOCKS, STEPS)
def test_order_of_merging_does_not_matter(clocks: list[int], steps: list[Any]) -> None:
    run(clocks, steps, check_order)


# --- negative controls: wrong rules that the checks above must catch --------------------------------------------------

MEETS: list[Any] = [("put", 0, 0, 0, 0), ("sync", 1, 0, 0, 0), ("delete", 0, 0, 0, 1)]
"""Both have a file, and the first removes it."""


def later_end(one: Row, other: Row) -> Row:
    ended = [row for row in (one, other) if row.ended != NEVER]
    return max(ended, key=lambda row: (row.until, row.ended), default=one)


@pytest.mark.parametrize(
    ("module", "name", "wrong", "steps"),
    [
        (merge, "join", later_end, [("delete", 1, 0, 0, 216), ("sync", 1, 0, 0, 0), ("expire", 0, 0, 2, 216)]),
        (merge, "STALE_MS", 1 << 50, [("expire", 0, 0, 0, 216), ("sync", 1, 0, 0, 0)]),
        (delta_encoder._Encoder, "_remaining", lambda _encoder: None, [("expire", 0, 0, 4, 216)]),
    ],
    ids=["the later end counts", "removals of long ago take files away", "nobody says what went"],
)
def test_wrong_rules_are_caught(
    monkeypatch: pytest.MonkeyPatch, module: Any, name: str, wrong: Any, steps: list[Any]
) -> None:
    run([0, 0], MEETS + steps, check_meeting)
    monkeypatch.setattr(module, name, wrong)
    with pytest.raises(AssertionError):
        run([0, 0], MEETS + steps, check_meeting)

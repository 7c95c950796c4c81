"""Whatever bytes a member sends, signed by it or not: no turn of the engine raises, fails over them, or takes long.

What is sent is real traffic of a small cluster, changed at one place inside: a number that is none, a list where bytes belong,
another length. What was signed is signed again, as a hostile member would.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from decimal import Decimal
from itertools import count
from random import Random
from typing import Any, Final

import cbor2
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from simulator.safety import TURN_CALLS_MAX, Safety
from simulator.simulated_node import SimulatedNode
from simulator.simulation import Cluster, cluster
from simulator.world import Machine, Parts

from ralnode.api import Address, NodeId, Peer
from ralnode.engine import events as ev
from ralnode.engine.cluster.fault_boundary import UNFORESEEN
from ralnode.engine.cluster.signed_records import SIGNED_PREFIX
from ralnode.engine.events import Event
from ralnode.testing.fake_identity import FakeIdentity
from ralnode_gossip_swim import exchange

MESSAGES: Final = 1500
HEADER_BYTES: Final = 53
"""Of a packet; then the body, then 16 bytes that nobody looks at in the clear."""
SOMEWHERE: Final = Address("10.9.9.9", 50_000)
NASTY: Final = (
    0, -1, 1 << 32, (1 << 63) - 1, 1 << 64, 1 << 600, 1.5, float("inf"), float("nan"), Decimal("1E+600000"), None, True, "",
    "nas..lan", "\x1b[2J\n", b"", bytes(32), b"\xff" * 40, b"\x01", b"\x81" * 50, [], [[]], [0] * 3000, {}, {"a": 1},
)  # fmt: skip

pytestmark = pytest.mark.slow


class Overheard(Safety):
    """Keeps what one node was sent."""

    def __init__(self) -> None:
        super().__init__()
        self.sent: list[Event] = []

    def before(self, node: Machine, event: Event) -> None:
        super().before(node, event)
        if node.name == "n0" and isinstance(event, ev.SyncRequested | ev.SyncAnswered | ev.DatagramReceived):
            self.sent.append(event)


class Liar:
    """Changes messages. It has every member's key, so that nothing is refused for its signature alone."""

    def __init__(self, c: Cluster, rng: Random) -> None:
        self._dice = rng
        self._keys: dict[NodeId, FakeIdentity] = {node.id: node.identity for node in c.nodes.values()}
        gossip = b"ralnode gossip record v1" + c["n0"].identity.derive("gossip-record-v1", length=16)
        self._prefixes = (SIGNED_PREFIX, gossip)
        self._packets = count(1 << 31)

    def changed(self, event: Event) -> Event:
        number = self._dice.getrandbits(30)
        if isinstance(event, ev.DatagramReceived):
            head, body = event.data[:HEADER_BYTES], event.data[HEADER_BYTES:-16]
            fresh = head[:-4] + next(self._packets).to_bytes(4, "big")  # else it is a replay
            return ev.DatagramReceived(fresh + self.bent(body) + bytes(16), event.sender)
        if isinstance(event, ev.SyncRequested):
            return ev.SyncRequested(number, event.peer, event.seen_at, self.bent(event.body))
        assert isinstance(event, ev.SyncAnswered)
        return ev.SyncAnswered(event.asked, event.peer, event.seen_at, self.bent(event.body), event.have_request)

    def bent(self, data: bytes) -> bytes:
        """CBOR with one element changed, at any depth and inside of byte strings too; now and then merely noise."""
        value = _opened(data)
        if isinstance(value, Table):
            rows = list(value)
            at = self._dice.randrange(len(rows))
            rows[at] = self.bent(rows[at])
            return exchange.join(rows, 0)
        if not isinstance(value, list) or not value or self._dice.random() < 0.02:
            at = self._dice.randrange(len(data) + 1)
            return data[:at] + self._dice.randbytes(self._dice.randrange(4)) + data[at + self._dice.randrange(3) :]
        self._bend(value)
        return cbor2.dumps(value)

    def _bend(self, items: list[Any]) -> None:
        deep = [at for at, each in enumerate(items) if isinstance(each, list) or isinstance(_opened(each), list)]
        at = self._dice.choice(deep if deep and self._dice.random() < 0.8 else range(len(items)))
        inner = items[at]
        if isinstance(inner, list) and inner and self._dice.random() < 0.9:
            self._bend(inner)
        elif isinstance(inner, bytes) and isinstance(_opened(inner), list) and self._dice.random() < 0.9:
            items[at] = self.bent(inner)
            self._sign_again(items, at, inner)
        elif self._dice.random() < 0.2:
            items[at:at] = [inner] * self._dice.choice((1, 2, 500))
        elif self._dice.random() < 0.1:
            del items[at]
        else:
            items[at] = self._dice.choice(NASTY)

    def _sign_again(self, items: list[Any], at: int, before: bytes) -> None:
        signature = items[at + 1] if at + 1 < len(items) else None
        author = self._keys.get(_opened(before)[2]) if len(_opened(before)) > 2 else None
        if author is None or not isinstance(signature, bytes):
            return
        for prefix in self._prefixes:
            if author.verify(author.id, signature, prefix + before):
                items[at + 1] = author.sign(prefix + items[at])


class Table(list[bytes]):
    """The rows of an exchanged table of members."""


def _opened(data: Any) -> Any:
    if not isinstance(data, bytes):
        return None
    with suppress(ValueError):
        return Table(exchange.split(data)[0])
    with suppress(cbor2.CBORError):
        return cbor2.loads(data)
    return None


@pytest.fixture(scope="module")
def talk(light_parts: Parts) -> tuple[Cluster, list[Event]]:
    """A cluster that has shared files, with all that its first node was sent."""
    c = cluster(1, 3, light_parts)
    overheard = Overheard()
    overheard.world, overheard.nodes = c.world, c.safety.nodes
    c.world.watch = c.safety = overheard
    c.run(10)
    for number in range(6):
        c.add_source(f"n{number % 3}", 20 + number, name=f"film {number}")
        c.run(5)
    c["n1"].remove(next(iter(c["n1"].tree())))
    c.settle()
    return c, overheard.sent


def hear(c: Cluster, node: SimulatedNode, event: Event) -> list[ev.Effect]:
    """One turn, whose effects go nowhere."""
    effects = c.world.work.of(node.engine.handle, event, node.now)
    assert node.engine.fault_boundary.counts[UNFORESEEN] == 0, node.engine.events[-1].text
    assert c.world.work.calls < TURN_CALLS_MAX, f"{c.world.work.calls:,} function calls for {event!r:.300}"
    return effects


def of_kind(events: list[Event], kind: type) -> Iterator[Event]:
    """The largest ones, which have most in them."""
    found = [event for event in events if isinstance(event, kind)]
    assert len(found) > 20
    return iter(sorted(found, key=lambda event: -len(getattr(event, "body", getattr(event, "data", b""))))[:60])


@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize("kind", [ev.SyncRequested, ev.SyncAnswered, ev.DatagramReceived])
def test_no_changed_message_of_a_member_is_more_than_refused(talk: tuple[Cluster, list[Event]], kind: type) -> None:
    c, sent = talk
    node, rng = c["n0"], Random(f"bytes/{kind.__name__}")
    liar, good = Liar(c, rng), list(of_kind(sent, kind))
    refused = 0
    for _ in range(MESSAGES):
        known = node.engine.content_set.turn, node.engine.nodes()
        effects = hear(c, node, liar.changed(rng.choice(good)))
        if any(isinstance(effect, ev.ReplySync) and effect.refusal for effect in effects):
            refused += 1
            assert known == (node.engine.content_set.turn, node.engine.nodes()), (
                "a refused message has changed something"
            )
    if kind is ev.SyncRequested:
        assert MESSAGES // 10 < refused < MESSAGES, "else nothing was tried"


values = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.binary(max_size=40) | st.text(max_size=5),
    lambda inner: st.lists(inner, max_size=12),
    max_leaves=40,
)
bodies = st.binary(max_size=200) | values.map(cbor2.dumps) | st.lists(values).map(lambda v: cbor2.dumps([1, 1, *v]))


@settings(suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow], deadline=None)
@given(bodies)
def test_any_bytes_are_refused(talk: tuple[Cluster, list[Event]], body: bytes) -> None:
    c, _ = talk
    node, other = c["n0"], c["n1"]
    (reply,) = [
        each for each in hear(c, node, ev.SyncRequested(1, other.id, SOMEWHERE, body)) if isinstance(each, ev.ReplySync)
    ]
    assert reply.refusal
    hear(c, node, ev.SyncAnswered(Peer(other.id, (SOMEWHERE,)), other.id, SOMEWHERE, body))
    hear(c, node, ev.DatagramReceived(body, SOMEWHERE))

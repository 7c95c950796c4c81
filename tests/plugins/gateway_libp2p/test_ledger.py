"""What a peer wants, in which order, and never more than the bound."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ralnode_gateway_libp2p.bitswap_server import Ledger
from ralnode_gateway_libp2p.limits import WANTS_PER_PEER_MAX
from ralnode_gateway_libp2p.message import Want


def want(number: int, priority: int = 1, *, is_cancel: bool = False) -> Want:
    return Want(number.to_bytes(4, "big"), priority, is_cancel)


def test_the_most_urgent_blocks_go_first_and_cancelled_ones_not_at_all() -> None:
    ledger = Ledger()
    ledger.take([want(1, 5), want(2, 9), want(3, 7), want(4, -3)])
    for each in ledger.new():
        ledger.ready(each)
    ledger.take([want(3, is_cancel=True)])
    assert [each.priority for each in ledger.next(2)] == [9, 5]
    assert [each.priority for each in ledger.next(9)] == [-3]
    assert not ledger


def test_what_was_not_here_is_looked_up_again_and_refused_only_once() -> None:
    ledger = Ledger()
    ledger.take([want(1)])
    (asked,) = ledger.new()
    assert asked.send_dont_have
    ledger.remember(asked)
    assert not ledger.new()
    ledger.retry_wants()
    (again,) = ledger.new()
    assert (again.cid, again.send_dont_have) == (asked.cid, False)


def test_a_full_list_takes_the_place_of_all_before() -> None:
    ledger = Ledger()
    ledger.take([want(1), want(2)])
    ledger.remember(ledger.new()[0])
    ledger.take([want(3)], is_full=True)
    assert len(ledger) == 1


@pytest.mark.slow
@given(st.lists(st.tuples(st.integers(0, 3000), st.sampled_from(["take", "ready", "remember", "again", "next"]))))
def test_it_never_holds_more_than_its_bound(acts: list[tuple[int, str]]) -> None:
    ledger = Ledger()
    ledger.take(map(want, range(WANTS_PER_PEER_MAX - 5)))
    for number, act in acts:
        if act == "take":
            ledger.take(map(want, range(number, number + 400)))
        elif act == "again":
            ledger.retry_wants()
        elif act == "next":
            ledger.next(number % 7)
        else:
            for each in ledger.new():
                (ledger.ready if act == "ready" else ledger.remember)(each)
        assert len(ledger) <= WANTS_PER_PEER_MAX

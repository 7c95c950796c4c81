"""The shipped contract, with real encryption and with the simulator's null cipher."""

import pytest

from ralnode.api import Context, Gossip
from ralnode.testing.gossip_contract import GossipContract
from ralnode_gossip_swim import Swim, SwimOptions


@pytest.mark.slow_cases(
    "test_datagrams_and_tables_keep_within_their_limits", "test_nobody_is_dead_while_all_run_although_packets_are_lost"
)
@pytest.mark.release_cases(
    "test_nobody_is_dead_while_all_run_although_packets_are_lost",
    reason="it judges speed, evenness or size, and no invariant",
)
class TestSwimKeepsTheContract(GossipContract):
    def build(self, context: Context) -> Gossip:
        return Swim(context, SwimOptions())

"""The shipped contract, with real encryption and with the simulator's null cipher."""

import pytest

from ralnode.api import Context, Gossip
from ralnode.testing.gossip_contract import GossipContract
from ralnode_gossip_swim import Swim, SwimOptions


@pytest.mark.slow_cases(
    "test_equal_seeds_give_equal_traces_and_others_do_not",
    "test_nodes_do_not_remind_each_other_of_the_dead_for_ever",
    "test_quiet_cluster_falls_silent_but_for_probes",
    "test_reports_are_only_made_of_changes",
    "test_versions_of_everybody_at_once_reach_everybody",
    "test_versions_reach_everybody_and_the_newest_wins",
)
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

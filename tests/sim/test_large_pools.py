"""The accidents of test_seeds.py, with limits so low that a few files take the paths of a pool with millions."""

from dataclasses import replace
from random import Random

import pytest
from tables import shrink_limits

from ralnode.core.features import PATH_POLICY
from ralnode.testing.chaos_schedule import ChaosSchedule
from ralnode.testing.simulation import cluster


@pytest.fixture(autouse=True)
def _low_limits(monkeypatch):
    shrink_limits(monkeypatch, 16)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_after_mixed_accidents_all_is_well(seed, parts):
    c = cluster(seed, 2 + seed % 3, parts)
    c.add_source("n0", 60)
    ChaosSchedule(c, Random(seed)).play(20)
    c.settle()


def test_a_rule_is_used_only_while_every_member_knows_rules(parts):
    c = cluster(1, 3, parts)
    c.add_source("n0", 60)
    options = c["n2"].options
    for features, is_by_rule in ((frozenset({PATH_POLICY}), False), (options.features, True)):
        c.crash("n2")
        c["n2"].options = replace(options, features=features)
        c.restart("n2")
        c.settle()
        assert [node.engine.made.rule is not None for node in c.up()[:2]] == [is_by_rule] * 2

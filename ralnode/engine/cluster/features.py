"""Feature negotiation: what lets machines of different releases share a pool. Pure.

A feature is a change that older nodes would misread. Every node lists in its record those that it supports. One is
activated when a user first needs it, and only if every member supports it. Each record then repeats it, for good, and a
node without it is *outdated*: it counts as offline and exchanges no names until it is upgraded.
"""

from __future__ import annotations

from typing import Final, NamedTuple

PATH_POLICY: Final = "path policy"
"""Settings of files and folders (namespace/model/policy.py). A node without it would plan other copies, and keep other trash."""
PLACING_RULES: Final = "placing rules"
"""Large pools are placed by rules (engine/placement/plan_computation.py) while every member supports this. It is never activated: nothing is stored."""
CUT_OFF_NODES: Final = "cut-off nodes"
"""Plans leave out a node that nobody can reach (reachability.py) while every live member supports this. It is never activated."""
SUPPORTED: Final = frozenset({PATH_POLICY, PLACING_RULES, CUT_OFF_NODES})
"""By this release. A name is never removed or given another meaning."""
FEATURES_MAX: Final = 22
FEATURE_BYTES_MAX: Final = 16
"""Both lists stay below 1 KiB of a record's 4, and the version of the names exchange within one byte."""

TURNED_AWAY: Final = (
    "this pool uses features of a newer ralnode. Upgrade ralnode on this machine: until then it counts for no copies, "
    "and what is added here reaches no other machine"
)


class Features(NamedTuple):
    """The two lists in a node's record."""

    supported: frozenset[str] = frozenset()
    active: frozenset[str] = frozenset()


NO_FEATURES: Final = Features()

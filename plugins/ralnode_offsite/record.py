"""Reads the pool's record of its off-site copy, and adds it to the status. extension.py uses this module.

The record is stored among the pool's settings, so every node can tell that the copy is overdue, even when the machine
that makes it is dead. That problem never enters a node record: it belongs to no machine, and older nodes could not end
it.

| key | value |
|---|---|
| `expect` | the allowed age in seconds (0 for off), and the time in ms since which a copy has been expected |
| `success` | the time in ms at which the last complete run began, and its machine |
| `failure` | the reason why a later run failed |
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Final
from weakref import WeakKeyDictionary

from ralnode.api import ClusterStatus, Health
from ralnode.api.offsite import OffsiteStatus
from ralnode.api.problems import OFFSITE_OVERDUE, Problem
from ralnode.internal.extension import NodeAccess

OWNER: Final = "offsite"
_LOADED: Final = WeakKeyDictionary[NodeAccess, OffsiteStatus | None]()
"""Each node's copy of the record, which its status and its command `offsite` share."""


async def load_record(node: NodeAccess) -> Mapping[str, str]:
    """Read the record anew for `cached_record`, and return its keys. Raises RalnodeError."""
    values = await node.api.pool_settings(OWNER)
    _LOADED[node] = _parse(values)
    return values


def cached_record(node: NodeAccess) -> OffsiteStatus | None:
    """Return the record as of the last `load_record`, or None if no copy has succeeded and none is expected."""
    return _LOADED.get(node)


def _parse(values: Mapping[str, str]) -> OffsiteStatus | None:
    """Decode the record's keys. Return None if no copy has succeeded and none is expected."""
    within_seconds, since = _number_and_rest(values.get("expect", ""))
    success_ms, machine = _number_and_rest(values.get("success", ""))
    if not within_seconds and not success_ms:
        return None
    return OffsiteStatus(within_seconds, _number_and_rest(since)[0], success_ms, machine, values.get("failure", ""))


def _number_and_rest(value: str) -> tuple[int, str]:
    number, _, rest = value.partition(" ")
    return (int(number), rest) if re.fullmatch("[0-9]{1,15}", number) else (0, "")


def with_offsite(status: ClusterStatus, copy: OffsiteStatus | None) -> ClusterStatus:
    """Return the status with the off-site record. An overdue copy adds a problem to this node, and makes the health at
    least AT_RISK. A laptop that is away cannot know of newer copies, so it reports none as overdue.
    """
    if copy is None or status.is_away or not copy.is_overdue(status.unix_ms):
        return replace(status, offsite=copy)
    problem = Problem(OFFSITE_OVERDUE)
    return replace(
        status,
        offsite=copy,
        health=max(status.health, Health.AT_RISK, key=list(Health).index),
        health_without_problems=status.stored_health,
        sentence=f"{status.sentence} The off-site copy is overdue.",
        nodes=tuple(replace(n, problems=(*n.problems, problem)) if n.is_me else n for n in status.nodes),
    )

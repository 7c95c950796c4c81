"""`planner_advice` says what the owner must do about nodes that cannot follow the pool's choice of planner."""

from __future__ import annotations

from typing import Final

from ralnode.engine.cluster.planner_records import FAILING, MISSING, PINNED

_ADVICE: Final = {
    MISSING: "the pool's planner `{planner}` is missing on {machines}: install its plugin there, and restart ralnode",
    PINNED: "the settings of {machines} pin another planner than the pool's: `ralnode plan use {planner}` shows the remedy",
    FAILING: "the planner `{planner}` fails on {machines}: see `ralnode log`, or choose another with `ralnode plan use`",
}
OBSTACLES: Final = tuple(_ADVICE)


def planner_advice(obstacle: str, planner: str, machines: str) -> str:
    """Return the advice as a clause, or "" if there is no obstacle that this release knows."""
    return _ADVICE.get(obstacle, "").format(planner=planner, machines=machines)

"""Lets a configuration that names `rarest`, a planner of the first release, start with a warning on the default
planner. host.py offers the substitute.

`rarest` chose blocks by what other nodes held, which nodes no longer tell each other.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from ralnode.api import Context, Planner, Provider

NAME: Final = "rarest"
SUCCESSOR: Final = "rendezvous"
PLUGIN_NAMES: Final = (f"planner_{NAME}", f"ralnode_planner_{NAME}")


@dataclass(frozen=True, slots=True)
class RarestOptions:
    """The options of the retired planner, which are accepted and ignored."""

    batch_percent: int = 2


def substitute(successor: Provider[Planner]) -> Provider[Planner]:
    """Offer `successor` under the retired name."""

    def build(context: Context, _options: RarestOptions) -> Planner:
        context.log.warning(
            f"the planner {NAME} is retired: {SUCCESSOR} runs in its place, and [planner.{NAME}] has no effect. "
            "Remove [use] planner"
        )
        return successor.build(context, successor.options())

    return Provider(NAME, build, RarestOptions)

"""Whether this machine's clock can be right: records that are dated ahead are refused by the others."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from time import time
from typing import Final

from ralnode.api import Liveness, RalnodeError
from ralnode.api.limits import CLOCK_AHEAD_MS_MAX
from ralnode.api.quantities import format_duration
from ralnode.cli import system
from ralnode.cli.doctor.finding import Finding, Target, bad, ok, warning
from ralnode.cli.text import clean

SKEW_SECONDS_WARN: Final = 30.0
PEERS_ASKED_MAX: Final = 4
_REMEDY: Final = "set the clock, best with a time server: timedatectl set-ntp true"


def look(target: Target) -> Iterator[Finding]:
    if shutil.which("timedatectl"):
        asked = ["timedatectl", "show", "--property=NTPSynchronized", "--value"]
        if system.run(asked).stdout.strip() == "no":
            yield warning("clock", "not synchronised with a time server", _REMEDY)
    nodes = target.status.nodes if target.status else ()
    others = [node for node in nodes if not node.is_me and node.liveness is Liveness.ALIVE]
    for node in others[:PEERS_ASKED_MAX]:
        try:
            began = time()
            theirs = target.client.on(node.id).command("status")["unix_ms"] / 1000
            yield skew(clean(node.name), theirs - (began + time()) / 2)
        except RalnodeError as error:
            yield warning("clock", f"cannot ask {clean(node.name)} for its time: {error}", "try again")


def skew(name: str, seconds: float) -> Finding:
    """How far another node's clock is ahead (+) of ours."""
    text = f"{name}'s clock is {format_duration(abs(seconds))} {'ahead' if seconds > 0 else 'behind'}"
    if abs(seconds) * 1000 > CLOCK_AHEAD_MS_MAX / 2:
        limit = format_duration(CLOCK_AHEAD_MS_MAX / 1000)
        return bad(
            "clock", f"{text}; changes dated more than {limit} ahead are refused", f"on both machines: {_REMEDY}"
        )
    if abs(seconds) > SKEW_SECONDS_WARN:
        return warning("clock", text, f"on both machines: {_REMEDY}")
    return ok("clock", f"the same time as on {name}")

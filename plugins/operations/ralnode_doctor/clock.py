"""The doctor's clock check: time synchronisation, the node's verdict on its own clock, and the skew against a few
peers. Peers refuse changes that are dated too far ahead.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from time import strftime, time
from typing import Final

from ralnode.api import Liveness, RalnodeError
from ralnode.api.checks import Finding, Level
from ralnode.api.limits import CLOCK_AHEAD_MS_MAX
from ralnode.api.problems import CLOCK_WRONG
from ralnode.cli import system
from ralnode.cli.text import clean
from ralnode.engine.cluster.peer_clocks import EARLIEST_MS
from ralnode.protocol.clock import ClockAnswer
from ralnode.util.quantities import format_duration
from ralnode_doctor.finding import Target, bad, ok, warning

SKEW_SECONDS_WARN: Final = 30.0
PEERS_MAX: Final = 4
_REMEDY: Final = "set the clock, best with a time server: timedatectl set-ntp true"
_REMEDY_ON_BOTH: Final = f"on both machines: {_REMEDY}"
_REMEDY_OR_CONFIRM: Final = f"{_REMEDY}; if it is right: ralnode clock --confirm"


def check(target: Target) -> Iterator[Finding]:
    """Report all faults of clocks as one finding, since each check sees the same wrong clock in another way."""
    own = list(_own_clock(target))
    if any(each.level is Level.BAD for each in own):  # a wrong clock cannot measure others
        yield from own
        return
    findings = [*own, *_time_server(), *_peer_clocks(target)]
    yield from (each for each in findings if each.level is Level.OK)
    faults = [each for each in findings if each.level is not Level.OK]
    faults.sort(key=lambda each: each.level is not Level.BAD)
    if faults:
        found = "; ".join(each.found.removesuffix(".") for each in faults)
        remedies = dict.fromkeys(each.remedy for each in faults)
        if _REMEDY_ON_BOTH in remedies or _REMEDY_OR_CONFIRM in remedies:  # both include the plain remedy
            remedies.pop(_REMEDY, None)
        yield Finding(faults[0].level, "clock", found, "; ".join(remedies))


def _time_server() -> Iterator[Finding]:
    if shutil.which("timedatectl"):
        command = ["timedatectl", "show", "--property=NTPSynchronized", "--value"]
        if system.run(command).stdout.strip() == "no":
            yield warning("clock", "not synchronised with a time server", _REMEDY)


def _peer_clocks(target: Target) -> Iterator[Finding]:
    """Yield the wrong clocks that the status names, and the skew against at most `PEERS_MAX` other live peers."""
    others = []
    for node in target.status.nodes if target.status else ():
        wrong = next((each for each in node.problems if each.kind == CLOCK_WRONG), None)
        if wrong:
            yield bad("clock", clean(f"on {node.name}, {wrong.text or wrong.summary}"), wrong.advice)
        elif not node.is_me and node.liveness is Liveness.ALIVE:
            others.append(node)
    for node in others[:PEERS_MAX]:
        try:
            began = time()
            theirs = target.client.on(node.id).command("status")["unix_ms"] / 1000
            yield skew(clean(node.name), theirs - (began + time()) / 2)
        except RalnodeError as error:
            yield warning("clock", f"cannot ask {clean(node.name)} for its time: {error}", "try again")


def _own_clock(target: Target) -> Iterator[Finding]:
    """Yield the node's own findings about its clock. If no node runs, only an impossible date is detected."""
    answer = target.client.ask(ClockAnswer, "clock", {}) if target.status else None
    if answer is None:
        if time() * 1000 < EARLIEST_MS:
            yield bad("clock", f"this machine's clock says {strftime('%Y-%m-%d')}", _REMEDY)
    elif answer.sentence:
        remedy = _REMEDY_OR_CONFIRM if answer.can_confirm else _REMEDY
        yield (bad if answer.state == "wrong" else warning)("clock", clean(answer.sentence), remedy)


def skew(name: str, seconds: float) -> Finding:
    """Judge the clock of the peer `name`, which is `seconds` ahead of ours, or behind if that is negative."""
    text = f"{name}'s clock is {format_duration(abs(seconds))} {'ahead' if seconds > 0 else 'behind'}"
    if abs(seconds) * 1000 > CLOCK_AHEAD_MS_MAX / 2:
        limit = format_duration(CLOCK_AHEAD_MS_MAX / 1000)
        return bad("clock", f"{text}; changes dated more than {limit} ahead are refused", _REMEDY_ON_BOTH)
    if abs(seconds) > SKEW_SECONDS_WARN:
        return warning("clock", text, _REMEDY_ON_BOTH)
    return ok("clock", f"the same time as on {name}")

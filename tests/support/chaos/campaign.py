"""Runs trials side by side, and adds up their results. The folder of a trial is kept if there is a complaint."""

import json
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from dataclasses import asdict, dataclass, field
from pathlib import Path

from pools.entrances import ENTRANCES, USABLE_ENTRANCES
from releases.installed import release

from chaos import shim
from chaos.faults import FAULTS, UPGRADE
from chaos.nodes import LAYOUTS

_LAYOUTS_IN_TURN = ("shared", "mixed", "plain")
_NIGHT_LAYOUTS_IN_TURN = ("plain", "plain", "plain", "shared")
_NIGHTS_PER_POOL = 2
_OUTCOMES = ("new files", "overwrites", "deletions", "failed")


@dataclass(frozen=True)
class Plan:
    seed: int
    layout: str
    count: int
    only: str = ""
    """A regular expression for the names of the faults."""
    script: str = ""
    """A method of `Trial` that causes the faults in place of the dice."""
    minutes: float = 0
    """If set, the trial is a household, which lives for this long."""
    goes_on: bool = False
    """Whether a household plays further rounds after a complaint about an answer."""
    nights: tuple[int, ...] = ()
    """If set, the trial switches its machines off and on, as in the nights of these numbers."""

    @property
    def name(self):
        return f"{'nights' if self.nights else self.layout}-{self.seed}"

    @property
    def module(self):
        if self.nights:
            return "chaos.night_trial"
        return "chaos.household" if self.minutes else "chaos.trial"


@dataclass
class Tally:
    faults: Counter = field(default_factory=Counter)
    false_green_seconds: Counter = field(default_factory=Counter)
    layouts: Counter = field(default_factory=Counter)
    requests: Counter = field(default_factory=Counter)
    audit: Counter = field(default_factory=Counter)
    complaints: list = field(default_factory=list)
    figures: list = field(default_factory=list)
    """Lines with what a household has measured."""
    kept: list = field(default_factory=list)
    seconds: float = 0.0

    def __str__(self):
        lines = [f"{'fault':26}{'count':>6}{'longest false green meanwhile':>32}{'detection time':>17}"]
        for fault in (*FAULTS, UPGRADE):
            longest = self.false_green_seconds[fault.name]
            lines.append(f"{fault.name:26}{self.faults[fault.name]:6}{longest:30.1f} s{fault.detection_seconds:15} s")
        lines += ["", f"{'entrance':14}" + "".join(f"{outcome:>12}" for outcome in _OUTCOMES)]
        for entrance in ENTRANCES:
            counts = "".join(f"{self.requests[f'{entrance}/{each}']:12}" for each in _OUTCOMES)
            remark = "" if entrance in USABLE_ENTRANCES else "  NOT TESTED, since this machine cannot use FUSE"
            lines.append(f"{entrance:14}{counts}{remark}")
        pools = ", ".join(f"{count} in {layout} pools" for layout, count in sorted(self.layouts.items()))
        lines += ["", f"{self.faults.total()} faults in {self.seconds:.0f} s: {pools}"]
        lines += [", ".join(f"{count} {what}" for what, count in sorted(self.audit.items()))]
        verdict = "no promised file lost, no false green beyond its time"
        verdict = f"complaints in {len(self.kept)} pools" if self.complaints else verdict
        return "\n".join([*lines, verdict])


def divide(count, first_seed, per_pool, only=""):
    """Spread the faults over pools. A pool's layout and faults follow from its own seed."""
    sizes = [min(per_pool, count - start) for start in range(0, count, per_pool)]
    return [
        Plan(seed, _LAYOUTS_IN_TURN[seed % len(_LAYOUTS_IN_TURN)], size, only)
        for seed, size in enumerate(sizes, first_seed)
    ]


def divide_nights(count, first_seed):
    """Spread the nights over pools. A pool's layout and nights follow from its own seed."""
    first = first_seed * _NIGHTS_PER_POOL
    numbers = range(first, first + count)
    plans = []
    for seed, start in enumerate(range(0, count, _NIGHTS_PER_POOL), first_seed):
        layout = _NIGHT_LAYOUTS_IN_TURN[seed % len(_NIGHT_LAYOUTS_IN_TURN)]
        plans.append(Plan(seed, layout, 0, nights=tuple(numbers[start : start + _NIGHTS_PER_POOL])))
    return plans


def run(plans, at_once):
    """Run every plan, also after a complaint, and return the Tally."""
    for commit in {LAYOUTS[plan.layout].release for plan in plans if LAYOUTS[plan.layout].old}:
        release(commit)  # a trial has no network to install it from
    top = Path(tempfile.mkdtemp(prefix="ral-chaos-", dir="/tmp"))  # short, for unix sockets
    library, tally, began = shim.build(top), Tally(), time.monotonic()
    waiting, running = list(plans), {}
    try:
        while waiting or running:
            if waiting and len(running) < at_once:
                plan = waiting.pop(0)
                running[plan] = _launch(plan, top / plan.name, library)
            time.sleep(0.5)
            for plan in [plan for plan, process in running.items() if process.poll() is not None]:
                del running[plan]
                _collect(plan, top / plan.name, tally)
                print(
                    f"{time.monotonic() - began:.0f} s: {tally.faults.total()} faults, {len(tally.kept)} pools failed",
                    flush=True,
                )
    finally:
        for process in running.values():
            process.terminate()
            process.wait()
    if not tally.kept:
        shutil.rmtree(top)
    tally.seconds = time.monotonic() - began
    return tally


def _launch(plan, folder, library):
    folder.mkdir()
    (folder / "plan.json").write_text(json.dumps(asdict(plan)))
    environment = os.environ | shim.Shim(folder / "shim").environment(library)
    environment["PYTHONPATH"] = str(Path(__file__).parents[1])
    with (folder / "output").open("w") as output:
        command = [sys.executable, "-m", plan.module, folder]
        return subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output)


def _collect(plan, folder, tally):
    if (folder / "result.json").exists():
        result = json.loads((folder / "result.json").read_text())
        for name in ("faults", "requests", "audit"):
            getattr(tally, name).update(result[name])
        tally.false_green_seconds |= Counter(result["false_green_seconds"])
        tally.layouts[plan.layout] += sum(result["faults"].values())
        tally.figures += result.get("figures", ())
        complaints = result["complaints"]
    else:
        complaints = [f"the trial ended without a result: {(folder / 'output').read_text()[-2000:]}"]
    if not complaints:
        shutil.rmtree(folder)
        return
    journal = (folder / "journal").read_text().splitlines() if (folder / "journal").exists() else []
    faults = [
        line for line in journal if any(mark in line for mark in (" FAULT ", " mended: ", " PHASE ", " BELIEVED "))
    ]
    again = f"RALNODE_CHAOS_SEED={plan.seed} RALNODE_CHAOS_FAULTS={plan.count} RALNODE_CHAOS_PER_POOL={plan.count}"
    again += f" RALNODE_CHAOS_ONLY={shlex.quote(plan.only)}" if plan.only else ""
    again = f"RALNODE_HOUSEHOLD_SEED={plan.seed} RALNODE_HOUSEHOLD_MINUTES={plan.minutes:g}" if plan.minutes else again
    if plan.nights:
        again = f"RALNODE_CHAOS_SEED={plan.seed} RALNODE_CHAOS_FAULTS=0 RALNODE_CHAOS_NIGHTS={len(plan.nights)}"
    lines = [*complaints[:5], "after", *faults[-10:], f"journal, logs and data: {folder}"]
    lines += [] if plan.script else [f"the same faults again: {again}"]
    tally.complaints.append("\n    ".join([f"\nseed {plan.seed}, {plan.layout} pool:", *lines]))
    tally.kept.append(folder)
    print(tally.complaints[-1])

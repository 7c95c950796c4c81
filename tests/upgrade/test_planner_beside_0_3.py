"""A planner with options agrees with 0.3.0 and 0.4.0, and `ralnode plan use` waits for the upgrade."""

import os

import pytest
from pools.status_words import words_of
from releases.installed import V0_3, V0_4, release
from waits import wait_for

pytestmark = pytest.mark.release
PIN = 'planner = "mirror"\n'
PLUGIN = """
from dataclasses import dataclass
import numpy as np
from ralnode.api import Plan, Provider, hookimpl

@dataclass(frozen=True)
class Options:
    depth: int = 1

class Mirror:
    name, version = "mirror", 1

    def plan(self, view):
        return Plan(np.full(len(view.blocks), 255, np.uint8))

@hookimpl
def provide_planner():
    return Provider("mirror", lambda context, options: Mirror(), Options)
"""


def pinned_machines(pool):
    new, old = pool.machine("new"), pool.machine("old")
    for machine in (new, old):
        (plugins := machine.folder / ".config/ralnode/plugins").mkdir(parents=True)
        (plugins / "ralnode_mirror.py").write_text(PLUGIN)
        text = machine.config.read_text().replace("[use]\n", f"[use]\n{PIN}")
        machine.config.write_text(f"{text}[planner.mirror]\ndepth = 2\n")
    return new, old


def test_the_hash_of_a_planners_code_counts_once_both_machines_report_it(pool):
    new, old = pinned_machines(pool)
    (old.folder / ".config/ralnode/plugins/ralnode_mirror.py").write_text(f"{PLUGIN}\nMirror.is_edited = True\n")
    new.start()
    old.start(release(V0_4))
    new.add("film", os.urandom(3_000_000))
    pool.settle(1)
    assert new.status()["plan_agreement"] and old.status()["plan_agreement"]
    for machine in (new, old):
        machine.run("plan", "use", "mirror", "--dry-run")

    old.stop()
    old.start()
    wait_for(lambda: "has other code on old than on new" in words_of(new.status()))


def test_a_pinned_pool_agrees_across_releases_and_chooses_its_planner_after_the_upgrade(pool):
    new, old = pinned_machines(pool)
    new.start()
    old.start(release(V0_3))
    new.add("film", film := os.urandom(3_000_000))
    pool.settle(1)
    assert b"needs a newer ralnode on old" in new.attempt("plan", "use", "mirror", "--yes").stderr
    assert b"\nold pins the planner mirror" in new.attempt("plan", "use", "rendezvous", "--yes").stderr

    old.stop()
    old.start()
    wait_for(lambda: new.attempt("plan", "use", "mirror", "--dry-run").returncode == 0)
    assert b"confirm with --yes" in new.attempt("plan", "use", "mirror").stderr
    assert not new.ask("planners")["chosen"]
    assert new.json("plan", "use", "mirror", "--yes")["is_changed"]
    for machine in (new, old):
        machine.stop()
        machine.config.write_text(machine.config.read_text().replace(PIN, ""))
        machine.start()
    pool.settle(1)
    assert (old.status()["planner"], old.read("film")) == ("mirror/1", film)

    old.stop()
    old.start(release(V0_3))
    wait_for(lambda: "Upgrade ralnode on old" in words_of(new.status()))
    new.run("plan", "use", "rendezvous", "--yes")
    wait_for(lambda: new.status()["planner"] == "rendezvous/2")

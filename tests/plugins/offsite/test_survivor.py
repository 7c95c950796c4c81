"""The copy of a machine whose peers are absent counts, unless it would displace a snapshot of which it has not heard."""

import json

import pytest
from interop.offsite_repository import Repository, needs_tools
from pools.spawned_pool import Pool
from waits import wait_for

from ralnode.api.problems import NAMES_IN_DOUBT

pytestmark = [needs_tools, pytest.mark.slow]


@pytest.fixture
def repository(tmp_path):
    return Repository(tmp_path)


@pytest.fixture
def pool(repository):
    with Pool() as pool:
        for name in ("nas", "attic"):
            pool.machine(name).start().variables = repository.variables
        pool.members[0].add("letter", b"dear Ann", "--wait")
        pool.settle(1)
        yield pool


def is_in_doubt(machine):
    (me,) = [node for node in machine.status()["nodes"] if node["is_me"]]
    return NAMES_IN_DOUBT in [problem["kind"] for problem in me["problems"]]


def test_the_survivor_of_a_power_cut_makes_copies_that_a_restore_takes(repository, pool):
    nas, attic = pool.members
    repository.copy(attic)  # this is later than the last contact that nas has saved
    wait_for(lambda: nas.client.command("offsite")["machine"] == "attic")
    nas.kill()
    attic.kill()
    assert b"nas may lack" in nas.start().run("offsite", "run")
    nas.add("note", b"new")
    newest = repository.copy(nas)
    assert is_in_doubt(nas) and not nas.status()["offsite"]["failure"]
    new = pool.machine("new", joins=False).start()
    report = json.loads(repository.attempt(new, "--yes").stdout)
    assert (report["snapshot"], report["newer_snapshots"], new.read("note")) == (newest, [], b"new")


@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize("was_witnessed", [False, True], ids=["the other ran unseen", "the other stayed on"])
def test_a_stale_list_does_not_displace_the_snapshot_of_an_absent_machine(repository, pool, was_witnessed):
    nas, attic = pool.members
    if was_witnessed:
        nas.stop()  # it has not even heard the pool's id
    else:
        repository.copy(nas)
        wait_for(lambda: attic.client.command("offsite")["machine"] == "nas")
        attic.stop()
        wait_for(lambda: any(node["liveness"] in ("dead", "left") for node in nas.status()["nodes"]))
        nas.stop()
        attic.start()
    attic.add("late", b"only on attic")
    unheard = repository.copy(attic)
    attic.kill()
    nas.start()
    for _ in range(2):  # a failed run must not excuse the next
        done = nas.attempt("offsite", "run")
        assert done.returncode == 69 and unheard in done.stderr.decode() and b"attic" in done.stderr
    assert is_in_doubt(nas) == was_witnessed
    assert json.loads(repository.restic("snapshots", "--json", "--tag=complete"))[-1]["short_id"] == unheard
    rescue = " ".join(done.stderr.decode().split()).split("`")[1]
    nas.run(*rescue.partition("ralnode ")[2].split(), "--yes")
    assert nas.read("late") == b"only on attic"
    nas.run("forget", "attic", "--yes")
    repository.copy(nas)

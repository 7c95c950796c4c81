"""`add --wait` and `--move` say which offline machine they wait for. Real nodes answer."""

import select
import subprocess

import pytest
from pools.spawned_pool import write_tree

pytestmark = pytest.mark.slow

PATIENCE_SECONDS = 30


def test_a_move_names_the_machine_that_it_waits_for(spawn_pool, tmp_path):
    nas, desk = spawn_pool("nas", "desk")
    desk.run("stop", "--away", "120")
    card = write_tree(tmp_path / "card", {"photo": b"picture"})
    with subprocess.Popen(**nas.invocation("add", card, "--move"), stderr=subprocess.PIPE) as adding:
        try:
            assert select.select([adding.stderr], [], [], PATIENCE_SECONDS)[0], "the command waits in silence"
            assert b"waiting for desk, which is offline" in adding.stderr.readline()
        finally:
            adding.kill()
    assert (card / "photo").exists()


def test_a_wait_names_no_machine_while_the_others_can_take_the_copies(spawn_pool, tmp_path):
    nas, desk, _ = spawn_pool("nas", "desk", "attic")
    desk.run("stop", "--away", "120")
    card = write_tree(tmp_path / "card", {f"photo-{number}": b"picture %d" % number for number in range(20)})
    done = nas.attempt("add", card, "--wait")
    assert (done.returncode, done.stderr) == (0, b"")

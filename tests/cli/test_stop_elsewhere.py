"""`stop --node` returns once that machine is gone, so the next command does not count its copies. Real nodes answer."""

import pytest

pytestmark = pytest.mark.slow


def test_a_second_stop_does_not_count_the_copies_of_the_machine_that_was_just_stopped(spawn_pool):
    nas, desk = spawn_pool("nas", "desk")
    nas.add("photo", b"picture", "--wait")
    desk.run("stop", "--node", "nas", "--away", "30")
    done = desk.attempt("stop")
    assert done.returncode == 0
    assert b"Without desk, 1 file would be unreadable: photo" in done.stderr

"""The copies of a machine that was just told to stop do not count for the next stop. Real nodes answer."""

from functools import partial
from unittest.mock import Mock

import pytest
from pools.home_nodes import add
from waits import NEVER_SECONDS

from ralnode.api import PeerError, UnavailableError
from ralnode.cli.commands.stop import _wait_until_silent
from ralnode.control.commands.registry import Origin, dispatch
from ralnode.core import limits

pytestmark = pytest.mark.slow


def test_a_second_stop_does_not_count_the_copies_of_the_machine_that_was_just_stopped(spawn_pool):
    nas, desk = spawn_pool("nas", "desk")
    nas.add("photo", b"picture", "--wait")
    desk.run("stop", "--node", "nas", "--away", "30")
    done = desk.attempt("stop")
    assert done.returncode == 0
    assert b"Without desk, 1 file would be unreadable: photo" in done.stderr


async def test_no_preview_counts_the_copies_of_a_machine_that_was_told_to_stop_and_still_answers(
    start_pool, tmp_path, monkeypatch
):
    monkeypatch.setattr(limits, "AWAY_SPREAD_SECONDS", NEVER_SECONDS)
    nas, desk = await start_pool("nas", "desk")
    await add(nas, tmp_path / "photo", 1000)
    preview = partial(dispatch, desk, "preview", {"action": "stop"}, None, Origin.PAGE)
    assert (await preview())["unreadable_count"] == 0
    await dispatch(desk, "stop", {"away_minutes": 30}, "nas", Origin.PAGE)
    assert (await preview())["unreadable_count"] == 1


@pytest.mark.parametrize("error", [UnavailableError("nas is offline"), PeerError("nas broke off: Broken pipe")])
def test_a_node_that_breaks_a_question_off_has_stopped(error):
    client = Mock(command=Mock(side_effect=[{}, error]))
    _wait_until_silent(client)
    assert client.command.call_count == 2

"""A wait ends with the error of the task or node that it depends on, instead of running into its limit."""

import asyncio
import subprocess
import sys
from pathlib import Path

import pytest
from command_line.cli_process import CliNode
from pools.home_nodes import Home
from pools.spawned_node import SOURCE
from waits import NEVER_SECONDS, in_background, until, wait_for


async def fail():
    raise OSError("the port is taken")


async def test_an_asynchronous_wait_raises_the_error_of_a_background_task():
    with pytest.raises(OSError, match="the port is taken"):
        async with in_background(fail()):
            await until(lambda: False, NEVER_SECONDS)


async def test_a_wait_in_a_thread_raises_that_error_too():
    with pytest.raises(OSError, match="the port is taken"):
        async with in_background(fail()):
            await asyncio.to_thread(wait_for, lambda: False)


async def test_an_error_that_no_wait_has_met_fails_the_context():
    with pytest.raises(OSError, match="the port is taken"):
        async with in_background(fail()):
            await asyncio.sleep(0)
    assert await until(lambda: True)


@pytest.mark.slow
async def test_a_wait_ends_when_a_node_in_this_process_dies(tmp_path):
    with pytest.raises(Exception) as raised:
        async with Home(tmp_path).node("attic") as node:
            node.core_tasks.spawn("a part that fails", fail())
            await until(lambda: False, NEVER_SECONDS)
    assert "the port is taken" in str(raised.getrepr(chain=True))


@pytest.mark.slow
async def test_every_wait_ends_with_the_log_of_a_spawned_node_that_has_died(tmp_path):
    node = CliNode(SOURCE, tmp_path, "--capacity", "no size").launch()
    with pytest.raises(AssertionError, match=r"(?s)ended with the code .*no size"):
        wait_for(lambda: False, NEVER_SECONDS)
    with pytest.raises(AssertionError, match=r"(?s)ended with the code .*no size"):
        await until(lambda: False, NEVER_SECONDS)
    assert wait_for(lambda: not node.is_running)

    assert node.wait() != 0
    answers = iter([False, True])
    assert wait_for(lambda: next(answers))


@pytest.mark.slow
def test_two_processes_never_get_the_same_port():
    command = [sys.executable, "-c", "import waits; print(*(waits.free_port() for _ in range(250)))"]
    support = Path(__file__).parents[1] / "support"
    first, second = (subprocess.check_output(command, cwd=support).split() for _ in range(2))
    assert len({*first, *second}) == 500

"""The two usual ways to start a pool in a test. Every test can ask for them; tests/project/test_pool_fixtures.py has examples."""

from contextlib import AsyncExitStack

import pytest
from waits import until

from pools.home_nodes import Home, know_each_other
from pools.spawned_pool import Pool


@pytest.fixture
async def start_pool(tmp_path):
    """Run a pool in the test's own process: `nas, desk = await start_pool("nas", "desk")`.

    The result is a real `Node` for each name, each on a machine of its own. `capacity` and `settings`, such as
    `{"node.zone": "cellar"}`, apply to all of them. A further call adds nodes to the same pool.
    """
    home = Home(tmp_path / "pool")
    members = []

    async def start(*names, capacity="100 MB", settings=None):
        nodes = []
        for name in names:
            flags = {"node.host": name, **(settings or {})}
            nodes.append(await stack.enter_async_context(home.node(name, capacity, **flags)))
        members.extend(nodes)
        await until(lambda: know_each_other(*members))
        return nodes

    async with AsyncExitStack() as stack:
        yield start


@pytest.fixture
def spawn_pool():
    """Run a pool of real processes: `nas, desk = spawn_pool("nas", "desk")`.

    The result is a `Machine` for each name, which runs commands and can be killed and started again. `capacity` applies to
    all of them. A further call adds machines to the same pool.
    """

    def spawn(*names, capacity="100 MB"):
        machines = [pool.machine(name) for name in names]
        for machine in machines:
            machine.variables["RALNODE_CAPACITY"] = capacity
            machine.start()
        pool.wait_until_connected()
        return machines

    with Pool() as pool:
        yield spawn

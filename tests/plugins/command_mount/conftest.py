"""Two real machines, each with a mount of the whole pool. The tests of a file share them, each in a folder of its own."""

import re
from typing import NamedTuple

import pytest
from mounting.mounts import Mount
from pools.spawned_pool import Pool


class Home(NamedTuple):
    pool: Pool
    here: Mount
    there: Mount


@pytest.fixture(scope="module")
def home():
    with Pool() as pool:
        machines = [pool.machine(name).start() for name in ("attic", "cellar")]
        with Mount(machines[0]) as here, Mount(machines[1]) as there:
            pool.settle(0)
            yield Home(pool, here, there)
        assert not [each.read_log() for each in machines if "Traceback" in each.read_log()]


@pytest.fixture
def name(request, home):
    """The name of a new folder at the top of the pool."""
    (home.here / (found := re.sub(r"\W", "_", request.node.name)[5:][-60:])).mkdir()
    return found

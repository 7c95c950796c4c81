"""What 0.6.0 added to a data folder means the same to today's program."""

import pytest
from mounting.mounts import needs_fuse
from pools.home_nodes import Home
from pools.spawned_pool import Pool
from releases.data import unpack
from releases.data_0_6 import OBSERVERS, other_node
from releases.installed import V0_6

from ralnode_service_notify.ledger import Ledger
from ralnode_service_notify.model import ALMOST_FULL_KEY

pytestmark = pytest.mark.slow
MARKS = {"hard link and top folder": [needs_fuse], "snapshot notes": [pytest.mark.needs_plugin("offsite")]}


@pytest.fixture(scope="module")
def upgraded():
    with Pool() as pool:
        machine = pool.machine("attic", gateway="pinning", joins=False)
        recorded = unpack(V0_6, machine)
        yield machine.start(), recorded


@pytest.mark.release_cases("*[crowded]", reason="the test below opens the same data folder in CI")
@pytest.mark.parametrize("subject", [pytest.param(each, marks=MARKS.get(each, ())) for each in OBSERVERS])
def test_todays_program_answers_as_the_release_did(upgraded, subject):
    machine, recorded = upgraded
    assert OBSERVERS[subject](machine, recorded) == recorded["observed"][subject]


async def test_the_warning_of_an_almost_full_pool_counts_as_sent(upgraded, pool):
    machine, recorded = upgraded
    crowded = other_node(pool, machine.folder, recorded, "crowded")
    async with Home(crowded.folder, config=crowded.config).node("data", "400 MB") as node:
        ledger = Ledger(node.api)
        await ledger.load()
    assert list(ledger.reported(recorded["warned_target"])) == [ALMOST_FULL_KEY]

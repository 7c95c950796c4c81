"""A burst of small changes causes few pulls and records, and holds nothing back for long."""

from collections import Counter
from itertools import count
from types import SimpleNamespace

import numpy as np
import pytest
from simulator.simulation import NodeSpec, cluster
from stand_ins.simulated_pushes import PushShell

from ralnode.api import Health, Held, UnavailableError
from ralnode.engine import events as ev
from ralnode.engine.replication import have
from ralnode.files.push import leases, push, pusher, recipients

pytestmark = pytest.mark.slow


class Burst:
    """A settled pool in which n0 makes five changes a second, as on a hard disk."""

    def __init__(self, parts, node_count=3, seed=0):
        self.c = cluster(seed, [NodeSpec()] * node_count, parts)
        self.c.run(10)
        self.c.add_source("n0", 12, name="name 0")
        self.c.run(30)
        self.is_running = False
        self._numbers = count()

    def add(self, number):
        assert self.c.add_source("n0", 1, name=f"burst/{number}", block_bytes=4096)

    def rename(self, number):
        assert self.c["n0"].move(f"name {number}", f"name {number + 1}")

    def start(self, change):
        def step():
            if self.is_running:
                change(next(self._numbers))
                self.c.clock.call_later(0.2, step)

        self.is_running = True
        step()
        self.c.run(3)

    def within(self, seconds, condition):
        return self.c.clock.run_until_true(condition, seconds, look_every_seconds=0.1)

    def urge_peers(self):
        """Send the have request with which `add --wait` and `sync` on n0 ask for their copies."""
        engine = self.c["n0"].engine
        body = have.encode_request(have.HaveRequest(np.zeros(1, np.uint64), engine.version_vector(), is_urgent=True))
        for peer in engine.live_others():
            self.c["n0"].exchanges.begin(ev.SyncWith(engine.peer(peer), body, have_request=1 << 40))

    def count_effects(self, seconds):
        """Run for a time, and return how many effects of each type all nodes have had."""
        counts = Counter()
        with pytest.MonkeyPatch.context() as monkeypatch:
            for node in self.c.up():

                def carry(effects, original=node._carry):
                    counts.update(map(type, effects))
                    original(effects)

                monkeypatch.setattr(node, "_carry", carry)
            self.c.run(seconds)
        return counts

    def green_nodes(self):
        return [node for node in self.c.up() if node.engine.status(node.now).health is Health.HEALTHY]

    def copy_counts(self, root):
        leaves = self.c.world.contents.of(root).leaves
        return {sum(node.disk.held(key) is Held.COPY for node in self.c.up()) for key in leaves}


class PushedBurst(Burst):
    """A burst whose files go through the real code of pushes."""

    def __init__(self, parts, monkeypatch):
        super().__init__(parts)
        for module in (leases, push, pusher, recipients):
            monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: self.c["n0"].now.seconds))
        self.shells = {}
        self.shells.update({node.id: PushShell(node, self.shells) for node in self.c.up()})
        self.writer, *self.peers = self.shells.values()

    def add(self, number):
        async def step(_name):
            pass

        for name in (f"burst/{number}a", f"burst/{number}b"):
            content = self.c.world.contents.make(name, 1, 4096)
            self.writer.loop.create_task(self.writer.write(content, name, step, is_sync=False))

    def is_pacing(self):
        return self.c["n0"].engine.is_pacing(self.c["n0"].now.seconds)


@pytest.fixture
def paced(light_parts, monkeypatch):
    """Yield a burst of pushed files that has gone on for long enough to be paced on all nodes."""
    burst = PushedBurst(light_parts, monkeypatch)
    burst.start(burst.add)
    burst.c.run(3)
    assert burst.is_pacing()
    yield burst
    for shell in burst.shells.values():
        shell.stop()
    burst.c.run(0)
    for shell in burst.shells.values():
        shell.loop.close()


@pytest.mark.release(reason="a failure costs speed, and CI keeps the true status during a burst")
def test_a_burst_causes_few_pulls_and_saves(light_parts):
    burst = Burst(light_parts)
    burst.start(burst.add)
    counts = burst.count_effects(15)
    assert counts[ev.PullNames] <= 75, "at most one pull for each file"
    assert counts[ev.SaveState] <= 36, "three nodes save each other's records every five seconds"


def test_the_status_is_true_during_a_burst_and_green_soon_after_it(light_parts):
    burst = Burst(light_parts)
    burst.start(burst.add)

    def is_all_green():
        green = burst.green_nodes()
        assert all(min(burst.copy_counts(root)) >= 2 for node in green for root in node.tree().values())
        return len(green) == 3

    assert not burst.within(3, is_all_green)
    burst.is_running = False
    assert burst.within(3.5, is_all_green)


@pytest.mark.parametrize("change", ["add", "rename"])
@pytest.mark.release(reason="it is expensive, no data or access depends on it, and CI tests the feature")
def test_an_endless_burst_does_not_hold_back_the_rows_of_a_writer_that_went_offline(light_parts, change):
    burst = Burst(light_parts, node_count=4)
    burst.start(getattr(burst, change))
    c, holder = burst.c, burst.c["n1"].names
    c.partition(["n3"])
    c.add_source("n3", 1, name="last words", first_content=0)
    pushed = c["n3"].serve_names(holder.names.version_vector())
    c.crash("n3")
    holder._changed(holder.names.merge(pushed, c["n1"].now.unix_ms), by_user=False)
    assert burst.within(8, lambda: all("last words" in node.tree() for node in c.up()))


def test_a_write_on_another_machine_is_seen_during_a_burst(light_parts):
    burst = Burst(light_parts)
    burst.start(burst.rename)
    for name in "abc":
        burst.c.add_source("n1", 1, name=name)
        assert burst.within(1.5, lambda name=name: all(name in node.tree() for node in burst.c.up()))


@pytest.mark.parametrize("change", ["add", "rename"])
@pytest.mark.release(reason="it is expensive, no data or access depends on it, and CI tests the feature")
def test_surplus_replicas_make_room_during_a_burst(light_parts, change):
    burst = Burst(light_parts)
    burst.start(getattr(burst, change))
    for _ in range(3):
        root = burst.c.add_source("n0", 20).root
        assert burst.within(5, lambda root=root: burst.copy_counts(root) == {2})


def test_a_burst_of_renames_does_not_delay_the_report_on_a_new_file(light_parts):
    burst = Burst(light_parts)
    burst.start(burst.rename)
    burst.c.add_source("n0", 6)
    burst.c.run(1.5)
    assert burst.within(2.5, lambda: len(burst.green_nodes()) == 3)


def test_a_write_that_waits_for_its_copies_is_not_delayed_by_a_burst(light_parts):
    burst = Burst(light_parts)
    burst.start(burst.add)
    for _ in range(3):
        root = burst.c.add_source("n0", 2).root
        burst.urge_peers()
        assert burst.within(0.2, lambda root=root: min(burst.copy_counts(root)) >= 2)


@pytest.mark.release(reason="a failure costs speed, and CI keeps the true status during a burst")
def test_a_burst_of_pushed_files_causes_fewer_plans_until_its_pushes_fail(paced):
    assert paced.count_effects(15)[ev.ComputePlan] <= 25
    for peer in paced.peers:
        peer.is_silent = True
    assert paced.within(0.6, lambda: not paced.is_pacing())
    paced.c.run(5)  # the first writes wait for the silent peers, and change no plan meanwhile
    assert paced.count_effects(15)[ev.ComputePlan] >= 40, "three nodes plan once a second"


@pytest.mark.parametrize("writer", ["n0", "n1"])
@pytest.mark.release(reason="a failure costs speed, and CI keeps the true status during a burst")
def test_a_file_that_was_not_pushed_suspends_the_pace_on_all_nodes(paced, writer):
    plan_count = 0
    for _ in range(5):
        root = paced.c.add_source(writer, 2).root
        plan_count += paced.count_effects(2.5)[ev.ComputePlan]
        assert min(paced.copy_counts(root)) >= 2
    assert plan_count >= 33, "three nodes plan once a second"
    assert paced.within(4, paced.is_pacing)


def test_the_status_is_true_during_a_paced_burst_and_green_soon_after_it(paced):
    def is_all_green():
        green = paced.green_nodes()
        assert all(min(paced.copy_counts(root)) >= 2 for node in green for root in node.tree().values())
        return len(green) == 3

    assert not paced.within(3, is_all_green)
    paced.is_running = False
    assert paced.within(4.5, is_all_green)


def test_a_machine_that_gets_no_pushes_sees_the_names_of_a_paced_burst_within_four_seconds(paced):
    left_out = paced.c["n2"]
    paced.writer.pusher.recipients.pass_over(left_out.id, 3600)
    for _ in range(3):
        names = set(paced.c["n0"].tree())
        assert paced.within(4, lambda names=names: names <= set(left_out.tree()))
        paced.c.run(0.3)
    assert paced.is_pacing()


@pytest.mark.release(reason="a failure costs speed, and CI keeps the true status during a burst")
def test_a_write_whose_name_reaches_no_peer_is_not_paced(paced):
    async def refuse(*_arguments, **_options):
        raise UnavailableError("the disk does not answer")

    for peer in paced.peers:
        peer.merge = refuse
    paced.c.run(2)
    assert not paced.within(3, paced.is_pacing)

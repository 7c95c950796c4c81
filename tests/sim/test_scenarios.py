"""What happens to clusters, one thing at a time. Safety is checked after every event, liveness by `settle`."""

import pytest
from pools.status_words import words_of
from simulator import liveness
from simulator.safety import InvariantError
from simulator.simulated_node import Lie
from simulator.simulation import Cluster, NodeSpec, cluster
from simulator.world import Parts

from ralnode.api import Health, Held, Liveness, Source
from ralnode.api.limits import MIB
from ralnode.testing.clock import START_UNIX_MS
from ralnode.testing.datagrams import Conditions

SEEDS = [1, 2, 3]
HOUR_MS = 3_600_000
EQUAL = [NodeSpec(512 * MIB)] * 6

pytestmark = pytest.mark.slow


def names(node_cluster: Cluster, node: str) -> list[str]:
    """Of files and folders, as people see them there."""
    return sorted(node_cluster[node].engine.content_set.entries)


def copies(c: Cluster, source_name: str) -> list[int]:
    """Own copies of every leaf on the nodes that are up."""
    counts = liveness.copies_of(c.up())
    return [counts[key] for key in c.world.contents.of(published(c, source_name).root).leaves]


def published(c: Cluster, name: str) -> Source:
    """What was added last under this name."""
    return [source for source in c.world.published.values() if source.name == name][-1]


def moved_blocks(c: Cluster) -> int:
    """From other nodes, or from a user's file on the same one."""
    return c.world.counters["blocks_fetched"] + c.world.counters["blocks_copied"]


@pytest.fixture(params=SEEDS)
def six(request: pytest.FixtureRequest, parts: Parts) -> Cluster:
    """Six nodes of different capacity that have met, with one source on n0."""
    c = cluster(request.param, 6, parts)
    c.run(15)
    c.add_source("n0", 60, name="film")
    return c


@pytest.mark.release_cases(spare=1)
def test_an_added_source_reaches_everybody_and_gets_its_copies(six: Cluster) -> None:
    six.settle()
    assert all(names(six, node.name) == ["film"] for node in six.up())
    assert min(copies(six, "film")) >= 2


def test_a_linked_source_gets_all_its_copies_beside_the_users_file(parts: Parts) -> None:
    c = cluster(1, EQUAL, parts)
    c.run(15)
    c.add_source("n0", 40, name="linked", linked=True)
    c.settle()
    assert set(copies(c, "linked")) == {2}


@pytest.mark.release_cases(spare=1)
def test_a_crash_is_repaired_and_a_return_moves_nothing(six: Cluster) -> None:
    six.settle()
    six.crash("n1")
    six.settle()
    assert min(copies(six, "film")) >= 2
    moved = six.world.counters["blocks_fetched"]
    six.restart("n1")
    six.settle()
    assert six.world.counters["blocks_fetched"] == moved, "n1 still has what it had"


@pytest.mark.release_cases(spare=1)
def test_a_reboot_within_the_grace_moves_nothing(six: Cluster) -> None:
    six.settle()
    moved = six.world.counters["blocks_fetched"]
    six.crash("n2")
    six.run(4)
    six.restart("n2")
    six.settle()
    assert six.world.counters["blocks_fetched"] == moved


@pytest.mark.release(reason="it judges speed, evenness or size, and no invariant")
@pytest.mark.parametrize("seed", SEEDS)
def test_the_death_of_one_of_six_moves_what_it_must(seed: int, parts: Parts) -> None:
    """At most 5 % above the copies that died with it."""
    c = cluster(seed, EQUAL, parts)
    c.run(15)
    for number in range(4):
        c.add_source(f"n{number}", 100, name=f"s{number}", linked=True)  # so nobody owns more than its share
    c.settle()
    leaves = [c.world.contents.of(source.root).leaves for source in c.world.published.values()]
    c.crash("n3")
    left = liveness.copies_of(c.up())
    lower_bound = sum(max(0, 2 - left[key]) for keys in leaves for key in keys)
    before = moved_blocks(c)
    c.settle()
    assert lower_bound <= moved_blocks(c) - before <= 1.05 * lower_bound


def test_two_nodes_at_once_lose_nothing_that_has_three_copies(parts: Parts) -> None:
    c = cluster(3, EQUAL, parts)
    c.run(15)
    c.add_source("n0", 60, name="dear", copies=3)
    c.settle()
    c.crash("n0", lose_disk=True)
    c.crash("n1", lose_disk=True)
    c.settle()
    assert min(copies(c, "dear")) >= 3


@pytest.mark.release_cases("*[2-*]", "*[3-*]")
@pytest.mark.parametrize("seconds", [1.0, 45.0, 120.0])
def test_a_partition_heals(seconds: float, six: Cluster) -> None:
    six.settle()
    six.partition(["n0", "n1", "n2"], ["n3", "n4", "n5"])
    six.run(seconds)
    six.settle()


def test_a_partition_longer_than_gossip_remembers_the_dead_heals(forgetful_parts: Parts) -> None:
    c = cluster(1, EQUAL[:4], forgetful_parts)
    c.run(15)
    c.partition(["n0", "n1"], ["n2", "n3"])
    c.run(600)
    assert all(c["n0"].id != member.id for member in c["n3"].engine._state.gossip.members())
    c.settle()


def test_both_sides_of_a_partition_add_and_remove_and_agree_afterwards(six: Cluster) -> None:
    six.settle()
    six.partition(["n0", "n1", "n2"], ["n3", "n4", "n5"])
    six.run(30)
    six.add_source("n1", 10, name="left")
    six.add_source("n4", 10, name="right")
    six["n5"].erase("film")
    six.run(30)
    assert names(six, "n0") == ["film", "left"]
    assert names(six, "n3") == ["right"]
    six.settle()
    assert names(six, "n0") == ["left", "right"]
    assert not any(copies(six, "film"))


@pytest.mark.release_cases(spare=1)
def test_a_one_way_cut_does_not_make_anybody_dead_for_ever(six: Cluster) -> None:
    six.settle()
    six.cut("n0", "n1", both=False)
    six.run(120)
    assert six["n1"].engine.liveness(six["n0"].id) is not Liveness.DEAD
    six.settle()


@pytest.mark.release_cases(spare=1)
def test_what_is_deleted_for_good_frees_its_blocks_and_stays_away_after_a_restart(six: Cluster) -> None:
    six.settle()
    six.crash("n5")
    six["n2"].erase("film")
    six.run(60)
    assert not any(node.disk.used_bytes for node in six.up())
    six.restart("n5")
    six.settle()
    assert not any(node.disk.used_bytes for node in six.up())
    assert not names(six, "n5")


def test_deleting_one_of_two_files_that_share_blocks_keeps_the_other_whole(parts: Parts) -> None:
    c = cluster(2, EQUAL, parts)
    c.run(15)
    c.add_source("n0", 40, name="first", first_content=0)
    c.add_source("n1", 40, name="second", first_content=20)
    c.settle()
    assert c["n2"].erase("first")
    c.settle()
    assert min(copies(c, "second")) >= 2
    assert min(copies(c, "first")) == 0


@pytest.mark.release_cases(spare=1)
def test_what_is_removed_keeps_its_copies_and_can_be_brought_back_by_anybody(six: Cluster) -> None:
    six.settle()
    assert six["n3"].remove("film")
    six.settle()
    assert not any(names(six, node.name) for node in six.up())
    assert min(copies(six, "film")) >= 2
    moved = moved_blocks(six)
    assert six["n4"].bring_back("film")
    six.settle()
    assert all(names(six, node.name) == ["film"] for node in six.up())
    assert moved_blocks(six) == moved


@pytest.mark.release_cases(spare=1)
def test_what_was_deleted_for_good_may_be_added_again(six: Cluster) -> None:
    six.settle()
    assert six["n3"].erase("film")
    six.run(30)
    assert six.add_again("n4", published(six, "film"))
    six.settle()
    assert min(copies(six, "film")) >= 2


@pytest.mark.release_cases(spare=1)
def test_a_new_version_outlives_a_removal_made_while_the_node_was_away(six: Cluster) -> None:
    six.settle()
    six.partition(["n0"], ["n1", "n2", "n3", "n4", "n5"])
    six.run(30)
    assert six["n1"].remove("film")
    six.run(30)
    assert six.add_source("n0", 20, name="film", replaces=True)
    six.settle()
    assert all(names(six, node.name) == ["film"] for node in six.up())
    assert min(copies(six, "film")) >= 2


@pytest.mark.release_cases(spare=1)
def test_both_sides_of_a_partition_write_delete_and_move_the_same_names_and_nothing_is_lost(six: Cluster) -> None:
    left, right = six["n0"], six["n4"]
    for name in ("album/one", "album/two", "plan", "notes", "old"):
        assert six.add_source("n1", 5, name=name)
    six.settle()
    six.partition(["n0", "n1", "n2"], ["n3", "n4", "n5"])
    six.run(30)
    assert six.add_source("n0", 7, name="plan", replaces=True)
    assert six.add_source("n4", 8, name="plan", replaces=True)
    assert left.move("album", "pictures")
    assert six.add_source("n4", 9, name="album/two", replaces=True)
    assert right.remove("album/one")
    assert left.remove("notes")
    assert right.move("notes", "today/notes")
    assert left.erase("old")
    assert right.remove("old")
    assert six.add_source("n0", 3, name="new")
    assert six.add_source("n4", 4, name="new/inside")
    written = {*left.tree().values(), *right.tree().values()}
    edited = right.tree()["album/two"]
    outdated = {
        left.tree()["pictures/one"],
        left.tree()["pictures/two"],
    }  # the other side has deleted and replaced them
    six.run(60)
    six.settle()
    tree = left.tree()
    assert all(node.tree() == tree for node in six.up())
    beside = [path for path in tree if "(from n" in path]
    assert len(beside) == 2, "plan of one side, and the file `new` beside the folder"
    assert {path.partition(" (")[0] for path in tree} == {
        "film", "new", "new/inside", "pictures/two", "plan", "today/notes",
    }  # fmt: skip
    assert tree["pictures/two"] == edited
    assert set(tree.values()) == written - outdated


@pytest.mark.release(reason="it judges speed, evenness or size, and no invariant")
def test_late_joiners_take_their_share(six: Cluster) -> None:
    six.settle()
    for _ in range(3):
        six.join(NodeSpec(1024 * MIB))
    six.settle()
    assert all(node.disk.used_bytes > 0 for node in six.up())
    assert all(len(node.engine.nodes()) == 9 for node in six.up())


@pytest.mark.release_cases(spare=1)
def test_a_node_that_lost_its_disk_is_filled_again_and_keeps_its_identity(six: Cluster) -> None:
    six.settle()
    held = six["n0"].disk.used_bytes
    six.crash("n0", lose_disk=True)
    six.run(10)
    six.restart("n0")
    six.settle()
    assert 0 < six["n0"].disk.used_bytes <= held
    assert names(six, "n0") == ["film"]
    assert min(copies(six, "film")) >= 2


def test_what_only_a_dead_node_had_is_missed_until_it_comes_back(parts: Parts) -> None:
    c = cluster(1, EQUAL[:3], parts)
    c.run(15)
    c.partition(["n0"], ["n1", "n2"])
    c.add_source("n0", 20, name="lonely")
    c.run(1)
    c.crash("n0")
    c.settle()
    assert names(c, "n1") == []
    c.restart("n0")
    c.settle()
    assert min(copies(c, "lonely")) >= 2


def test_full_disks_stay_within_their_quota_and_say_so(parts: Parts) -> None:
    c = cluster(1, [NodeSpec(1024 * MIB), NodeSpec(40 * MIB), NodeSpec(40 * MIB)], parts)
    c.run(15)
    c.add_source("n0", 200, name="large")
    c.settle(has_exact_plans=False)
    assert all(node.disk.used_bytes <= node.disk.capacity_bytes for node in c.up())
    assert c["n1"].disk.used_bytes > 20 * MIB
    assert min(copies(c, "large")) == 1
    c["n1"].resize(1024 * MIB)
    c.settle()
    assert min(copies(c, "large")) == 2


@pytest.mark.parametrize("left_bytes", [0, 20 * MIB])
def test_a_disk_filled_by_others_says_so_and_takes_its_copies_once_there_is_room(left_bytes: int, parts: Parts) -> None:
    c = cluster(1, [NodeSpec(512 * MIB)] * 2, parts)
    c.run(15)
    c["n1"].disk.fill(left_bytes)
    c.add_source("n0", 60, name="film")
    c.run(60)
    assert min(copies(c, "film")) == 1
    for node in c.up():
        status = node.engine.status(node.now)
        assert [shown.activity for shown in status.nodes] == ["online", "disk full"]
        if node.name == "n0" or left_bytes:  # without room for its metadata n1 knows nothing of the film
            assert "Make room on the disk of n1" in words_of(status)
        assert status.storable_bytes <= left_bytes
    c["n1"].disk.foreign_bytes = 0
    c.settle()
    assert min(copies(c, "film")) == 2
    assert c["n1"].engine.status(c["n1"].now).nodes[1].activity == "online"


def test_more_than_fits_is_refused_before_anything_changes(parts: Parts) -> None:
    c = cluster(1, EQUAL[:2], parts)
    c.run(15)
    assert c.add_source("n0", 600) is None
    assert c["n0"].disk.used_bytes == 0
    c.settle()
    assert not len(c["n1"].engine.content_set)


def test_in_scarcity_everything_gets_one_copy_before_anything_gets_two(parts: Parts) -> None:
    """About 440 MiB of room for 300 MiB of data that want 600."""
    c = cluster(4, [NodeSpec(1024 * MIB), NodeSpec(80 * MIB), NodeSpec(80 * MIB), NodeSpec(80 * MIB)], parts)
    c.run(15)
    for number in range(3):
        c.add_source("n0", 100, name=f"s{number}", linked=True)
    c["n0"].resize(220 * MIB)
    c.settle(has_exact_plans=False)
    counts = [count for number in range(3) for count in copies(c, f"s{number}")]
    assert min(counts) >= 1
    assert 1 in counts


@pytest.mark.release(reason="it judges speed, evenness or size, and no invariant")
def test_the_important_is_copied_first_when_room_is_short(parts: Parts) -> None:
    c = cluster(5, [NodeSpec(512 * MIB)] + [NodeSpec(64 * MIB)] * 3, parts)
    c.run(15)
    c.partition(["n0"], ["n1", "n2", "n3"])
    c.add_source("n0", 70, name="dear", priority=5, linked=True)
    c.add_source("n0", 250, name="cheap", linked=True)
    c["n0"].resize(260 * MIB)
    c.settle(has_exact_plans=False)
    assert min(copies(c, "dear")) >= 2
    assert min(copies(c, "cheap")) <= 1


@pytest.mark.release_cases(spare=1)
def test_growing_in_the_middle_of_a_repair_loses_nothing(six: Cluster) -> None:
    six.settle()
    six.crash("n4")
    six.run(12)
    six["n0"].resize(4096 * MIB)
    six.run(1)
    six["n3"].resize(4096 * MIB)
    six.settle()
    assert min(copies(six, "film")) >= 2


@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize("seed", SEEDS)
def test_a_peer_that_serves_wrong_bytes_harms_nobody_and_is_left_alone(seed: int, parts: Parts) -> None:
    c = cluster(seed, EQUAL, parts)
    c.run(15)
    c["n1"].lie = Lie.WRONG_BYTES
    c.add_source("n0", 60, name="film")
    c.settle(has_exact_plans=False)
    c.crash("n0")
    c.run(120)
    c.restart("n0")
    c.settle(has_exact_plans=False)
    assert any("wrong" in line.text for node in c.honest() for line in node.engine.events)


@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize("seed", SEEDS)
def test_a_peer_that_claims_what_it_lacks_does_not_stop_the_others(seed: int, parts: Parts) -> None:
    c = cluster(seed, EQUAL, parts)
    c.run(15)
    film = c.add_source("n0", 60, name="film")
    assert film is not None
    c.run(1)
    c["n1"].claim_falsely(film.root)
    c.settle(has_exact_plans=False)


@pytest.mark.release(reason="it searches more inputs and orders of events than CI's samples")
def test_a_peer_that_withholds_everything_does_not_stop_the_others(parts: Parts) -> None:
    c = cluster(2, EQUAL, parts)
    c.run(15)
    c["n1"].lie = Lie.WITHHOLDS
    c.add_source("n0", 60, name="film")
    c.settle(has_exact_plans=False)


def test_rotten_blocks_are_found_when_read_taken_back_and_fetched_again(parts: Parts) -> None:
    c = cluster(1, EQUAL, parts)
    c.run(15)
    film = c.add_source("n0", 60, name="film", copies=3)
    assert film is not None
    c.settle()
    keys = c.world.contents.of(film.root).leaves
    for node in c.up():
        for key in keys[:20]:
            if node.disk.peek(key) is not None and node.name == "n0":
                node.disk.rot(key)
    c.crash("n1")
    c.crash("n2")
    c.settle()
    assert min(copies(c, "film")) >= 3


@pytest.mark.release(reason="it searches more inputs and orders of events than CI's samples")
def test_clocks_that_are_off_by_minutes_change_no_decision(parts: Parts) -> None:
    c = cluster(1, EQUAL, parts)
    for number, minutes in enumerate((-2, 2, -1, 1, 0, 2)):
        c[f"n{number}"].skew_ms = minutes * 60_000
    c.run(15)
    film = c.add_source("n0", 30, name="film")
    assert film is not None
    c.settle()
    c["n1"].remove("film")
    c.settle()
    assert c.add_again("n2", film)
    c.settle()
    assert all(names(c, node.name) == ["film"] for node in c.up())
    assert not c.world.counters["refused"]


@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize("skew_ms", [2 * HOUR_MS, -3 * HOUR_MS, 2 * 365 * 24 * HOUR_MS, -START_UNIX_MS])
def test_a_node_whose_clock_is_wrong_says_so_takes_no_changes_and_is_cured_in_seconds(
    skew_ms: int, parts: Parts
) -> None:
    c = cluster(1, EQUAL[:4], parts)
    c["n3"].skew_ms = skew_ms
    c.run(15)
    c.add_source("n0", 20, name="film")
    c.run(15)
    status = c["n3"].engine.status(c["n3"].now)
    assert "This machine's clock is" in status.sentence
    assert "No files yet" not in words_of(status)
    assert status.health is Health.AT_RISK
    assert [node.name for node in status.nodes if "clock" in node.warning] == ["n3"]
    assert [node.name for node in c["n0"].engine.status(c["n0"].now).nodes if "clock" in node.warning] == ["n3"]
    c.add_source("n3", 20, name="wrongly dated")
    c["n3"].remove("film")
    c.run(30)
    assert c.world.counters["refused"] == 2
    assert names(c, "n0") == ["film"]

    c["n3"].skew_ms = 0
    c.run(15)
    assert "clock" not in words_of(c["n3"].engine.status(c["n3"].now))
    assert names(c, "n3") == ["film"]
    c.add_source("n3", 20, name="rightly dated")
    c.settle()
    assert names(c, "n0") == ["film", "rightly dated"]


def test_what_was_done_alone_with_a_wrong_clock_loses_nothing_later(parts: Parts) -> None:
    """Nobody could tell it. Its add holds; its removal does not undo what others have changed since."""
    c = cluster(1, EQUAL[:4], parts)
    c.run(15)
    c.add_source("n3", 20, name="film")
    c.add_source("n3", 20, name="book")
    c.settle()
    c.partition(["n3"], ["n0", "n1", "n2"])
    c.run(60)
    c["n3"].skew_ms = 300 * 24 * HOUR_MS
    c.add_source("n3", 20, name="lonely")
    c["n3"].remove("film")
    c["n3"].remove("book")
    c.run(60)
    assert c.add_source("n0", 25, name="film", replaces=True)
    c["n3"].skew_ms = 0
    c.settle()
    assert all(names(c, node.name) == ["film", "lonely"] for node in c.up())
    assert min(copies(c, "film")) >= 2


@pytest.mark.parametrize(("then_ms", "later_ms"), [(0, -2 * HOUR_MS), (HOUR_MS, 0)])
def test_a_power_cut_that_sets_all_clocks_loses_no_file(then_ms: int, later_ms: int, parts: Parts) -> None:
    """And what is added while they are wrong is kept. n2, which had removed the film before, is off meanwhile."""
    c = cluster(1, EQUAL[:3], parts)
    for node in c.up():
        node.skew_ms = then_ms
    c.run(15)
    film, book = c.add_source("n0", 20, name="film"), c.add_source("n0", 20, name="book")
    assert film is not None
    assert book is not None
    c.settle()
    for name in ("film", "book"):
        assert c["n2"].remove(name)
    c.settle()
    assert c.add_again("n0", film)
    c.settle()
    for name in ("n2", "n0", "n1"):
        c.crash(name)
        c[name].skew_ms = later_ms
    c.restart("n0")
    c.restart("n1")
    c.run(60)
    assert names(c, "n0") == names(c, "n1") == ["film"]
    assert c.add_again("n0", book)
    c.run(60)
    for node in c.up():
        node.skew_ms = 0
    c["n2"].skew_ms = 0
    c.restart("n2")
    c.settle()
    assert all(names(c, node.name) == ["book", "film"] for node in c.up())
    assert min(copies(c, "film")) >= 2


@pytest.mark.parametrize("skew_ms", [-START_UNIX_MS, -3 * HOUR_MS])
@pytest.mark.parametrize("both_start", [False, True])
@pytest.mark.release(reason="it is expensive, no data or access depends on it, and CI tests the feature")
def test_a_neighbour_that_starts_with_a_wrong_clock_does_not_stop_the_only_other_node(
    skew_ms: int, both_start: bool, parts: Parts
) -> None:
    c = cluster(1, EQUAL[:2], parts)
    c.run(30)
    c.crash("n1")
    c["n1"].skew_ms = skew_ms
    c.run(5)
    if both_start:  # after a power cut: nobody has seen the clock change
        c.crash("n0")
        c.restart("n0")
    c.restart("n1")
    c.run(10)
    c.add_source("n0", 20, name="film")
    c.run(10)
    assert names(c, "n0") == ["film"]
    told = "This machine's clock is" if skew_ms == -START_UNIX_MS else "The clocks of n1 and n0 differ"
    assert told in c["n1"].engine.status(c["n1"].now).sentence
    c["n1"].skew_ms = 0
    c.settle()
    assert names(c, "n1") == ["film"]


@pytest.mark.release(reason="it searches more inputs and orders of events than CI's samples")
def test_bad_weather_delays_and_breaks_nothing(parts: Parts) -> None:
    c = cluster(1, EQUAL, parts)
    c.weather(Conditions(loss=0.3, duplicates=0.05, delay_seconds=0.02, jitter_seconds=0.05), stream_failures=0.3)
    c.run(15)
    c.add_source("n0", 60, name="film")
    c.run(120)
    c.settle()
    assert min(copies(c, "film")) >= 2


@pytest.mark.release(reason="it is expensive, no data or access depends on it, and CI tests the feature")
def test_who_leaves_for_good_is_replaced_without_a_grace(six: Cluster) -> None:
    six.settle()
    six["n1"].leave()
    six.run(15)
    assert all(
        node.engine.active_plan is not None and six["n1"].id not in node.engine.active_plan.holders for node in six.up()
    )
    six.settle()
    assert min(copies(six, "film")) >= 2


def test_copies_are_spread_over_zones_first(parts: Parts) -> None:
    zones = ["cellar", "cellar", "cellar", "attic", "attic"]
    c = cluster(1, [NodeSpec(512 * MIB, zone=zone) for zone in zones], parts)
    c.run(15)
    film = c.add_source("n0", 60, name="film", linked=True)
    assert film is not None
    c.settle()
    for key in c.world.contents.of(film.root).leaves:
        assert {node.zone for node in c.up() if node.disk.held(key) is Held.COPY} == {"cellar", "attic"}


def test_other_planners_keep_to_the_rules_too(other_parts: Parts) -> None:
    c = cluster(1, EQUAL, other_parts)
    c.run(15)
    c.add_source("n0", 60, name="film")
    c.settle(has_exact_plans=False)
    c.crash("n1")
    c.settle(has_exact_plans=False)
    c.restart("n1")
    c.settle(has_exact_plans=False)
    assert min(copies(c, "film")) >= 1


@pytest.mark.release(reason="it is expensive, no data or access depends on it, and CI tests the feature")
def test_nodes_with_different_planners_live_together(parts: Parts, other_parts: Parts) -> None:
    c = cluster(1, EQUAL, parts)
    c.join(NodeSpec(512 * MIB), planner=other_parts.planner)
    c.run(15)
    c.add_source("n0", 60, name="film")
    c.settle(has_exact_plans=False)
    assert min(copies(c, "film")) >= 1


def test_a_failed_demand_names_rule_time_and_seed(parts: Parts) -> None:
    c = cluster(7, EQUAL[:2], parts)
    with pytest.raises(InvariantError, match=r"L9 at \d+\.\d+ s, seed 7: after 2 s it never comes"):
        c.run_until(lambda: "it never comes", 2, "L9")

"""Pools of real earlier releases are upgraded, and every byte compares equal."""

import itertools
import random
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial

import pytest
from mounting.mounts import Mount, needs_fuse
from pools.aged_pool import past_of
from pools.spawned_node import CURRENT
from pools.spawned_pool import write_tree
from pools.status_words import words_of
from releases.data_0_3 import Visitor
from releases.installed import FORMAT_1, FORMAT_2, V0_2, V0_3, V0_4, V0_5, V0_7, release
from waits import wait_for

from ralnode import __version__
from ralnode.access import nt_hashes

pytestmark = [pytest.mark.slow, pytest.mark.executable, pytest.mark.timeout(900)]
NAMES = ("attic", "cellar", "desk")


def noise(seed, size=3_500_000):
    return random.Random(seed).randbytes(size)


def compare(machines, files):
    for machine in machines:
        assert machine.names() == sorted(files)
        assert [name for name, content in files.items() if machine.read(name) != content] == []


@contextmanager
def traffic(machines, files):
    """Keep writing and reading through each of these machines, until all have done both and the block has ended."""
    done = threading.Event()

    def work():
        for count, machine in enumerate(itertools.cycle(machines)):
            if done.is_set() and count >= len(machines):
                return
            name = f"{len(files['new'])}.bin"
            machine.add(name, noise(name, 1_200_000), "--to", "new")
            files["new"][name] = noise(name, 1_200_000)
            assert machine.read("film") == files["film"]

    with ThreadPoolExecutor(1) as thread:
        running = thread.submit(work)
        try:
            yield
        finally:
            done.set()
        running.result()


@pytest.mark.needs_plugin("watch")
@pytest.mark.release
def test_a_pool_is_upgraded_one_node_at_a_time_while_it_writes_reads_and_repairs(pool):
    old = release(V0_7)
    attic, cellar, desk = machines = [pool.machine(name).start(old) for name in NAMES]
    files = {"film": noise(1, 20_000_000), "photos": {"a.jpg": noise(2)}, "new": {}}
    attic.add("film", files["film"])
    write_tree(cellar.watched / "photos", files["photos"])
    pool.settle(2)
    for machine in machines:
        others = [each for each in machines if each is not machine]
        with traffic(others, files):
            machine.stop()
            machine.start()
        pool.settle(3)
        if machine is attic:  # an old and a new node repair from each other, until each has everything
            desk.kill()
            pool.settle(3)
            for alone, other in ((attic, cellar), (cellar, attic)):
                other.kill()
                compare([alone], files)
                other.start(other.program)
            desk.start(old)
            pool.settle(3)
    compare(machines, files)
    assert len(cellar.json("log", "photos")["versions"]) == 1, "the watched folder was not added again"
    desk.stop()
    desk.start(old)  # there is a way back
    pool.settle(3)
    compare([desk], files)


@contextmanager
def saving(path, content):
    """Keep a file open and half written during the block, and then finish it.

    Another process writes, because a node that starts in the block would inherit a file of this one.
    """
    half = len(content) // 2
    with subprocess.Popen(["dd", f"of={path}", "bs=64k", "status=none"], stdin=subprocess.PIPE) as writer:
        writer.stdin.write(content[:half])
        writer.stdin.flush()
        yield
        writer.communicate(content[half:])
    assert writer.returncode == 0


@needs_fuse
@pytest.mark.parametrize(("commit", "version"), [(V0_7, "0.7.0")])
@pytest.mark.needs_plugin("smb")
def test_a_pool_is_upgraded_one_node_at_a_time_under_its_running_mount(pool, commit, version):
    """The mount's own node is the second of three, so the mount meets every mix of old and new nodes."""
    old = release(commit)
    attic, cellar, desk = machines = [pool.machine(name).start(old) for name in NAMES]
    pool.settle(0)
    attic.ask("plan_regroup")
    for planner in ("random", "rendezvous"):  # a swap is refused until all machines have followed the last change
        wait_for(partial(attic.ask, "plan_use", name=planner, force=True))
    attic.ask("smb_register", public_key=nt_hashes.public_key_of(nt_hashes.new_private_key()))
    attic.ask("user_add", name="teen", password="the teen's password", write=["home"])
    attic.ask("set", path="home", settings={"keep_seconds": 90 * 86_400})
    browser = Visitor(attic)
    assert browser.submit("/sign-in", name="teen", password="the teen's password", remember="yes") == 303
    smb_accounts = attic.ask("smb_accounts")
    files, diaries = {}, [b"before the upgrade"]

    def is_signed_in(machine):
        visitor = Visitor(machine, Cookie=f"ralnode-{machine.ports.page}={browser.cookie}")
        return visitor.ask("GET", "/api/v1/content/home/diary") == 200

    wait_for(lambda: cellar.ask("set", path="home")["policy"]["keep_seconds"] == 90 * 86_400)
    with Mount(cellar, "--folder", "home") as mount:
        (mount / "diary").write_bytes(diaries[0])
        for number, machine in enumerate(machines, 1):
            name = f"saved while {machine.name} was upgraded"
            files[name] = noise(number)
            with saving(mount / name, files[name]):
                machine.ask("stop", away_minutes=10)
                assert machine.wait() == 0
                machine.start()
            diaries.append(f"{machine.name} is upgraded".encode())
            (mount / "diary").write_bytes(diaries[-1])
            (mount / "diary").chmod(0o600 + number)
            machine.add(f"from {machine.name}", noise(machine.name), "--to", "home")
            files[f"from {machine.name}"] = noise(machine.name)
            pool.settle(1)
            versions = [each.status()["version"] for each in machines]
            assert versions == [__version__] * number + [version] * (len(machines) - number)
            assert all(map(is_signed_in, machines))
        files["diary"] = diaries[-1]
        assert [name for name, content in files.items() if (mount / name).read_bytes() != content] == []
        assert mount.stop() == 0, mount.read_log()

    assert attic.ask("smb_accounts").items() >= smb_accounts.items(), "a release may only add keys"
    for machine in machines:
        assert (machine.ask("planners")["chosen"], machine.ask("plan_groups")["is_active"]) == ("rendezvous", True)
        history = machine.ask("log", path="home/diary")["versions"]
        assert {each["size_bytes"] for each in history} >= set(map(len, diaries))
    desk.stop()
    desk.start(old)  # there is a way back
    pool.settle(1)
    compare([attic, desk], {"home": files})


@pytest.mark.release(reason="CI exchanges vectors with the last release in a rolling upgrade")
def test_a_pool_with_long_version_vectors_works_beside_the_last_release(pool):
    """The vectors are long enough to need pages. Each node writes, and is killed as soon as its write is answered."""
    old = release(V0_7)
    machines = [pool.machine(name).start(old) for name in NAMES]
    pool.settle(0)
    for machine in machines:
        machine.stop()
    with past_of({machine.name: machine.data for machine in machines}) as past:
        past.add_starts(2500)
    programs = dict(zip(machines, (CURRENT, CURRENT, old), strict=True))
    for machine, program in programs.items():
        machine.start(program)
    files = {}
    for machine, program in programs.items():
        pool.settle(len(files))
        files[machine.name] = noise(machine.name, 1000)
        machine.add(machine.name, files[machine.name], "--wait")
        machine.kill()
        compare([each for each in machines if each is not machine], files)
        machine.start(program)
    pool.settle(len(files))


@pytest.mark.release(reason="CI upgrades a stopped pool of 0.6.0, and opens the data of every release")
@pytest.mark.parametrize("commit", [FORMAT_2, V0_2, V0_3, V0_4, V0_5])
def test_a_stopped_pool_of_an_older_release_keeps_its_files_versions_and_keys(pool, commit):
    attic, cellar, desk = machines = [pool.machine(name).start(release(commit)) for name in NAMES]
    attic.add("film", noise(1))
    cellar.add("plan", b"first")
    cellar.add("plan", b"second")
    attic.ask("token", action="add", name="restic", scopes=["write"])
    pool.settle(2)
    desk.stop()
    attic.add("while desk was off", noise(2))
    attic.stop()
    cellar.kill()
    for machine in machines:
        machine.start()
    pool.settle(3)
    compare(machines, {"film": noise(1), "plan": b"second", "while desk was off": noise(2)})
    assert [each["size_bytes"] for each in desk.ask("log", path="plan")["versions"]] == [len(b"second"), len(b"first")]
    assert [each["name"] for each in desk.ask("token")["tokens"]] == ["restic"]


@pytest.mark.needs_plugin("watch")
@pytest.mark.release
def test_a_stopped_pool_of_format_1_ends_with_each_file_once(pool):
    old = release(FORMAT_1)
    attic, cellar, desk = machines = [pool.machine(name).start(old) for name in NAMES]
    photos = {"a.jpg": noise(2), "2025/b.jpg": noise(3)}
    write_tree(attic.folder / "photos", photos).rename(attic.watched / "photos")
    attic.add("film", noise(1, 20_000_000))
    cellar.add("plan", b"of cellar")
    desk.add("plan", b"of desk")
    desk.add("removed before", b"1")
    desk.add("removed after", b"2")
    pool.settle(6)
    desk.stop()
    attic.run("rm", "removed before", "--yes")
    attic.add("late", noise(4))
    pool.settle(6)
    attic.stop()
    cellar.kill()

    desk.start(old).add("only desk knows", noise(5))
    assert "Not seen since the upgrade: cellar and desk" in words_of(attic.start().status())
    attic.run("rm", "removed after", "--yes")
    attic.run("mv", "film", "movie")
    cellar.start()
    desk.stop()
    desk.start()
    pool.settle(6)

    (older,) = (name for name in desk.names() if name.startswith("plan (from cellar, "))
    files = {"movie": noise(1, 20_000_000), "photos": photos, "plan": b"of desk", older: b"of cellar"}
    compare(machines, files | {"late": noise(4), "only desk knows": noise(5)})
    assert next(each["root"] for each in attic.entries() if each["name"] == "photos"), "it still has its CID"
    (attic.watched / "photos/a.jpg").unlink()
    write_tree(attic.watched / "photos", {"c.jpg": b"c"})
    wait_for(lambda: any(each["file_count"] == 3 for each in desk.entries()), explain=attic.read_log)
    pool.settle(6)
    assert desk.read("photos") == {**photos, "c.jpg": b"c"}


@pytest.mark.release
def test_an_unchanged_cidv0_folder_of_format_1_is_not_doubled_when_added_again(pool):
    attic = pool.machine("attic")
    attic.start(release(FORMAT_1)).add("photos", {"2025/a.jpg": b"a"}, "--profile", "unixfs-v0-2015")
    attic.stop()
    attic.start().run("add", "in/photos", "--profile", "unixfs-v0-2015")
    compare([attic], {"photos": {"2025/a.jpg": b"a"}})

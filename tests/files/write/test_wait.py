"""`add --wait` exits with 0 only when the original may go."""

import os

import pytest
from pools.home_nodes import Home, know_each_other
from pools.spawned_pool import Pool, write_tree
from waits import NEVER_SECONDS, until

from ralnode.blocks import finder
from ralnode.control.commands import paths


@pytest.mark.release(reason="a failure would refuse a write, and lose nothing")
@pytest.mark.slow
def test_wait_counts_the_copies_of_each_file_and_not_those_of_the_top_folder():
    with Pool() as pool:
        ann, bob = pool.machine("ann").start(), pool.machine("bob").start()
        ann.add("videos", {"rip": b"rip", "best/a": b"a"}, "--copies", "1")
        pool.settle(1)
        ann.client.command("set", {"path": "videos/best", "settings": {"copies": 3}})
        failed = ann.attempt("add", write_tree(ann.folder / "in/videos", {"best/b": b"b"}), "--wait")
        assert failed.returncode and b"3 copies" in failed.stderr
        wedding = os.urandom(5_000_000)
        ann.add("wedding", wedding, "--to", "videos/family", "--copies", "2", "--wait")
        ann.kill()
        assert bob.read("videos/family/wedding") == wedding


@pytest.mark.release(reason="a failure would refuse a write, and lose nothing")
@pytest.mark.slow
def test_wait_gives_up_with_too_few_machines_although_another_file_is_lost():
    with Pool() as pool:
        ann, bob = pool.machine("ann").start(), pool.machine("bob").start()
        bob.add("film", os.urandom(20_000_000), "--copies", "1")
        pool.settle(1)
        bob.kill()
        original = write_tree(ann.folder / "in", {"photo": b"photo"}) / "photo"
        failed = ann.attempt("add", original, "--move")
        assert (failed.returncode, b"not all of its 2 copies" in failed.stderr) == (69, True)
        assert original.exists()


@pytest.mark.release(reason="a failure would refuse a write, and lose nothing")
@pytest.mark.slow
def test_wait_gives_up_on_a_folder_that_holds_a_lost_file():
    with Pool() as pool:
        ann, bob = pool.machine("ann").start(), pool.machine("bob").start()
        ann.add("videos", {"clip": b"clip"}, "--copies", "1")
        pool.settle(1)
        bob.add("film", os.urandom(20_000_000), "--to", "videos", "--wait")
        pool.settle(1)
        bob.kill()
        failed = ann.attempt("add", ann.folder / "in/videos", "--wait")
        assert (failed.returncode, b"1 file cannot be opened" in failed.stderr) == (69, True), failed


@pytest.mark.slow
async def test_the_count_of_copies_waits_for_a_peer_that_is_behind_but_not_for_ever(tmp_path, monkeypatch):
    monkeypatch.setattr(finder, "_HAVE_SECONDS_MAX", NEVER_SECONDS)
    monkeypatch.setattr(paths, "_CATCH_UP_SECONDS", NEVER_SECONDS)

    async def photo():
        yield b"photo"

    async def count_copies():
        return (await ann.api.command("copies", {"path": "photos/old"}))["copies"]

    home = Home(tmp_path)
    async with home.node("ann", **{"node.host": "ann"}) as ann, home.node("bob", **{"node.host": "bob"}) as bob:
        await until(lambda: know_each_other(ann, bob))
        await ann.tree.put("photos/old", [await ann.tree.stage(photo(), path="photos/old")])
        await until(count_copies, equals=2)
        for number in range(10):
            await ann.policies.set(f"folder{number}", {"priority": 1}, makes_folder=True)
            assert await count_copies() == 2

        monkeypatch.setattr(paths, "_CATCH_UP_SECONDS", 0.1)
        monkeypatch.setattr(type(ann.engine), "version_vector", lambda _: {b"a writer that bob never hears of": 1})
        assert await count_copies() == 1

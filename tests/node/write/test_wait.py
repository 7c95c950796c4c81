"""`add --wait` exits with 0 only when the original may go."""

import os

import pytest
from releases import Pool, write_tree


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

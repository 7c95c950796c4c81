"""In a group of small files, a refusal reaches only its own file, and a failure of the disk reaches every file."""

import asyncio
from functools import partial

import pytest
from pools.home_nodes import Home, whole

from ralnode.api import LocalError, NotFoundError, RefusedError, UsageError, limits
from ralnode.api.policy import QuotaError
from ralnode.dag.build import make_leaf
from ralnode.dag.profile import V1_2025
from ralnode.files.write.destination import Destinations

pytestmark = pytest.mark.slow


async def test_each_file_of_a_group_fails_if_the_policies_cannot_be_read(tmp_path, monkeypatch):
    error = LocalError("the disk has failed")
    _, block = make_leaf(V1_2025, b"text")

    async def fail(*_):
        raise error

    async with Home(tmp_path).node("attic") as node:

        def write(path):
            return node.writes.write_block(path, block, lambda content, batch: batch.put(path, content))

        with monkeypatch.context() as patch:
            patch.setattr(Destinations, "policies_of", fail)
            assert await asyncio.gather(write("a"), write("b"), return_exceptions=True) == [error, error]
        await write("a")
        assert (await node.tree.stat("a")).size_bytes == len(block.data)


async def write_together(node, changes):
    """Write files in one group, and return the errors by path. Each change gets the path, the content and the batch."""
    writes = []
    for path, change in changes.items():
        _, block = make_leaf(V1_2025, path.encode())
        writes.append(node.writes.write_block(path, block, partial(change, path)))
    results = await asyncio.gather(*writes, return_exceptions=True)
    return {path: result for path, result in zip(changes, results, strict=True) if isinstance(result, Exception)}


def put(path, content, batch):
    batch.put(path, content)


def refuse(error, *_):
    raise error


def refuse_halfway(error, path, content, batch):
    batch.delete("old")
    batch.put(path, content)
    raise error


@pytest.mark.parametrize("refusal", [refuse, refuse_halfway])
async def test_a_refused_file_fails_alone_and_changes_nothing(tmp_path, refusal):
    async with Home(tmp_path).node("attic") as node:
        await write_together(node, {"old": put})
        for kind in (QuotaError, UsageError, RefusedError, NotFoundError, ValueError):
            error = kind("refused")
            first, last = f"first/{kind.__name__}", f"last/{kind.__name__}"
            changes = {first: put, "refused": partial(refusal, error), last: put}
            assert await write_together(node, changes) == {"refused": error}
            assert sorted(node.engine.content_set.entries) == ["first", "last", "old"]
            for path in (first, last, "old"):
                assert await whole(node, path) == path.encode()


async def test_the_limit_of_names_refuses_only_the_files_beyond_it(tmp_path, monkeypatch):
    async with Home(tmp_path).node("attic") as node:
        monkeypatch.setattr(limits, "NAME_ROWS_MAX", 2)
        errors = await write_together(node, {"a": put, "b": put, "c": put})
        assert list(errors) == ["c"]
        assert "a pool holds at most" in str(errors["c"])

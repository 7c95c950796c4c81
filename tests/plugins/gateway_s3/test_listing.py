"""Lists of keys: the same as Amazon's, whatever the folders are like."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any

import pytest
from botocore.exceptions import ClientError
from hypothesis import example, given, settings
from hypothesis import strategies as st

from ralnode.testing.memory_tree import MemoryTree
from ralnode_gateway_s3.listing import keys

NAMES = st.text("a-0é", min_size=1, max_size=2)
PATHS = st.lists(st.lists(NAMES, min_size=1, max_size=3).map("/".join), max_size=12)


def expected(paths: Sequence[str], prefix: str, delimiter: str, after: str) -> list[tuple[str, bool]]:
    """By the definition: the keys that begin so, those with a delimiter behind the prefix cut there; and whether they were cut."""
    found = set()
    for path in paths:
        if path.startswith(prefix):
            before, cut, _ = path[len(prefix) :].partition(delimiter or "\0")
            found.add((prefix + before + cut, bool(cut)))
    return sorted(each for each in found if each[0] > after)


@pytest.mark.slow
@settings(deadline=None, max_examples=300)
@example(paths=["a/-"], markers=[], deleted=[], prefix="a/", delimiter="/", after="a/", limit=1)
@example(paths=["a/-"], markers=[], deleted=[], prefix="a/-", delimiter="/", after="a/", limit=1)
@example(paths=["a/-"], markers=[], deleted=[], prefix="", delimiter="/", after="a/0", limit=1)
@example(paths=["a"], markers=[], deleted=[], prefix="/", delimiter="", after="", limit=1)
@example(paths=["a"], markers=[], deleted=[], prefix="a/", delimiter="", after="", limit=1)
@given(
    paths=PATHS,
    markers=PATHS,
    deleted=PATHS,
    prefix=st.sampled_from(["", "", "a", "a/", "a/-", "0a/", "é", "/", "a//"]),
    delimiter=st.sampled_from(["", "/"]) | st.text("a-0é/", min_size=1, max_size=2),
    after=st.just("") | st.text("a-0é/", max_size=4),
    limit=st.integers(1, 4),
)
async def test_pages_together_are_the_list_by_its_definition(
    paths: list[str], markers: list[str], deleted: list[str], prefix: str, delimiter: str, after: str, limit: int
) -> None:
    """A file that would be a folder too is left out: there is no such thing here."""
    markers = [f"{path}/" for path in markers]
    files = [path for path in paths if not any(other.startswith(path + "/") for other in paths + markers)]
    tree = MemoryTree()
    await tree.make_folder("b")
    for path in deleted:
        await tree.delete((await tree.put(f"b/{path}/x", [await tree.stage(_nothing())])).path)
    for path in markers:
        await tree.mark_folder(f"b/{path[:-1]}")
    for path in files:
        await tree.put(f"b/{path}", [await tree.stage(_nothing())])
    found: list[tuple[str, bool]] = []
    while True:
        page = await keys(tree, "b", prefix, found[-1][0] if found else after, limit, delimiter=delimiter)
        found += [(key, item is None) for key, item in page.entries]
        assert len(page.entries) == limit or not page.is_truncated
        if not page.is_truncated:
            break
    assert found == expected(files + markers, prefix, delimiter, after)


async def test_what_a_common_prefix_stands_for_is_not_read(monkeypatch: pytest.MonkeyPatch) -> None:
    tree, read = MemoryTree(), []
    staged, original = await tree.stage(_nothing()), tree.list
    for number in range(400):
        await tree.put(f"b/{number % 8}-{number}", [staged])

    async def counted(folder: str, start: str, limit: int) -> Any:
        page = await original(folder, start, limit)
        read.extend(page)
        return page

    monkeypatch.setattr(tree, "list", counted)
    page = await keys(tree, "b", "", "", 40, delimiter="-")
    assert [entry.key for entry in page.entries] == [f"{number}-" for number in range(8)]
    assert len(read) < 100


async def test_a_key_can_have_as_many_folders_as_a_path() -> None:
    tree, path = MemoryTree(), "b" + "/a" * 511
    await tree.put(path, [await tree.stage(_nothing())])
    assert [entry.key for entry in (await keys(tree, "b", "", "", 9)).entries] == [path[2:]]


async def _nothing():
    for each in ():
        yield each


@pytest.mark.slow
async def test_boto3_gets_all_pages(connect, node) -> None:
    s3 = connect()
    staged = await node.tree.stage(_nothing())
    wanted = [f"{number % 5}/{number:03}" for number in range(250)]
    for key in wanted:
        await node.tree.put(f"b/{key}", [staged])

    async def listed(version: str, **asked: str) -> list[Any]:
        pages = s3.s3.get_paginator(version).paginate(Bucket="b", PaginationConfig={"PageSize": 100}, **asked)
        return await asyncio.to_thread(list, pages)

    for version in ("list_objects_v2", "list_objects", "list_object_versions"):
        name = "Versions" if version == "list_object_versions" else "Contents"
        whole = await listed(version)
        assert [len(page[name]) for page in whole] == [100, 100, 50]
        assert [each["Key"] for page in whole for each in page[name]] == sorted(wanted)
        folders = (await listed(version, Delimiter="/"))[0]["CommonPrefixes"]
        assert [each["Prefix"] for each in folders] == [f"{n}/" for n in range(5)]
        assert [len(page[name]) for page in await listed(version, Prefix="3/", Delimiter="/")] == [50]
        assert [len(page[name]) for page in await listed(version, Prefix="3/00")] == [2]
        assert name not in (await listed(version, Prefix="none/"))[0]


async def test_only_files_keep_a_bucket_from_being_deleted(connect, node) -> None:
    s3, written = connect(), ["d/", "d/made/e/", "z"]
    await node.tree.make_folder("b/d/made")
    for key in written:
        await s3.put_object(Bucket="b", Key=key)
    with pytest.raises(ClientError, match="BucketNotEmpty"):
        await s3.delete_bucket(Bucket="b")
    assert [each["Key"] for each in (await s3.list_objects_v2(Bucket="b"))["Contents"]] == written
    await s3.delete_object(Bucket="b", Key="z")
    await s3.delete_bucket(Bucket="b")
    assert not await node.tree.list("")


async def test_a_folder_that_goes_during_a_listing_does_not_end_it() -> None:
    class Vanishing(MemoryTree):
        async def list(self, folder, start="", limit=1000):
            if folder == "b/locks":
                await self.delete(folder)
            return await super().list(folder, start, limit)

    tree = Vanishing()
    for path in ("b/a", "b/locks/1", "b/z"):
        await tree.put(path, [])
    assert [entry.key for entry in (await keys(tree, "b", "", "", 10)).entries] == ["a", "z"]

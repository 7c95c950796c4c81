"""S3 over the tree of a real node: parts that are joined, and a pool that is full."""

from __future__ import annotations

import asyncio
import io
import random
from contextlib import suppress

import pytest
from boto3.s3.transfer import TransferConfig
from botocore.exceptions import ClientError
from names.tree_contract import write
from pools.home_nodes import Home, add

from ralnode.api import Facts, RalnodeError
from ralnode.files.ingest import AddOptions
from ralnode.files.ingest.publish import added_by_root
from ralnode.namespace.model import conflicts
from ralnode.namespace.model.rows import Content, Kind, encode_facts
from ralnode.testing.memory_tree import MemoryTree
from ralnode_gateway_s3.listing import keys

MIB = 1 << 20

pytestmark = pytest.mark.slow


async def test_files_come_back_and_a_full_pool_loses_none(connect, node, tmp_path) -> None:
    async with Home(tmp_path / "home").node("attic", "60 MB") as attic:
        node.tree = attic.api.tree
        s3 = connect()
        data = random.Random(1).randbytes(70 * MIB)
        await s3.create_bucket(Bucket="b")
        await s3.upload_fileobj(
            io.BytesIO(data[: 11 * MIB]), "b", "a/k", Config=TransferConfig(multipart_chunksize=5 * MIB)
        )
        for size_bytes in (70 * MIB, 45_500_000):  # beyond the capacity, and just beyond what is left
            with pytest.raises(ClientError, match=r"XMinioStorageFull.*no room for b/a/k"):
                await s3.put_object(Bucket="b", Key="a/k", Body=data[-size_bytes:])
        found = await s3.list_objects_v2(Bucket="b")
        assert [(each["Key"], each["Size"]) for each in found["Contents"]] == [("a/k", 11 * MIB)]
        answer = await s3.get_object(Bucket="b", Key="a/k")
        assert await asyncio.to_thread(answer["Body"].read) == data[: 11 * MIB]


async def test_small_parts_wait_on_the_disk_and_not_in_memory(connect, node, tmp_path) -> None:
    async with Home(tmp_path / "home").node("attic", "60 MB") as attic:
        node.tree, s3 = attic.api.tree, connect()
        await s3.create_bucket(Bucket="b")
        await s3.put_object(Bucket="b", Key="old", Body=b"hello")
        upload = {"Bucket": "b", "Key": "k"}
        upload["UploadId"] = (await s3.create_multipart_upload(**upload))["UploadId"]
        await s3.upload_part(**upload, PartNumber=1, Body=b"x")
        await s3.upload_part_copy(**upload, PartNumber=2, CopySource="b/old", CopySourceRange="bytes=0-1")
        assert attic.storage.usage().block_count == 3


async def test_deleting_the_listed_keys_empties_a_bucket_whose_folders_stay(connect, node, tmp_path) -> None:
    async with Home(tmp_path / "home").node("attic", "60 MB") as attic:
        node.tree, s3 = attic.api.tree, connect()
        await node.tree.make_folder("b/made/inner")
        written = ["d/", "d/a", "made/inner/a", "o\u0308/a", "x/y/z", "\xf6/a"]
        for key in written:
            await s3.put_object(Bucket="b", Key=key)
        assert [each["Key"] for each in (await s3.list_objects_v2(Bucket="b"))["Contents"]] == written
        versions = (await s3.list_object_versions(Bucket="b"))["Versions"]
        assert [each["Key"] for each in versions] == written
        for each in versions:
            await s3.delete_object(Bucket="b", Key=each["Key"], VersionId=each["VersionId"])
        assert await node.tree.is_folder("b/x/y")
        assert (await s3.list_objects_v2(Bucket="b", Delimiter="/"))["CommonPrefixes"] == [{"Prefix": "made/"}]
        assert (await s3.list_objects(Bucket="b", Delimiter="de"))["CommonPrefixes"] == [{"Prefix": "made"}]
        assert "CommonPrefixes" not in await s3.list_objects(Bucket="b", Delimiter="de", Marker="made")
        for prefix in ("/", "made//", "../", "made/./"):
            assert "Versions" not in await s3.list_object_versions(Bucket="b", Prefix=prefix)
        await s3.put_object(Bucket="b", Key="x", IfNoneMatch="*")
        await s3.copy_object(Bucket="b", Key="d", CopySource="b/x")
        await s3.put_object(Bucket="b", Key="e\u0301", Body=b"12")
        await s3.delete_object(Bucket="b", Key="\xe9")
        assert (await s3.head_object(Bucket="b", Key="\xe9"))["ContentLength"] == 2
        await s3.delete_objects(Bucket="b", Delete={"Objects": [{"Key": key} for key in ("x", "d", "e\u0301")]})
        await s3.delete_bucket(Bucket="b")
        assert not await node.tree.list("")


async def test_an_upload_that_gave_way_is_no_longer_listed_and_cannot_go_on(connect, node, tmp_path) -> None:
    async with Home(tmp_path / "home").node("attic", "30 MB") as attic:
        node.tree, s3 = attic.api.tree, connect()
        await s3.create_bucket(Bucket="b")
        upload = {"Bucket": "b", "Key": "k"}
        upload["UploadId"] = (await s3.create_multipart_upload(**upload))["UploadId"]
        part = await s3.upload_part(**upload, PartNumber=1, Body=random.Random(1).randbytes(15 * MIB))
        attic.writes.uploads.all()[0].active_at -= 3601
        other = io.BytesIO(random.Random(2).randbytes(15 * MIB))
        await s3.upload_fileobj(other, "b", "k", Config=TransferConfig(multipart_chunksize=5 * MIB))
        assert "Uploads" not in await s3.list_multipart_uploads(Bucket="b")
        parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
        with pytest.raises(ClientError, match="NoSuchUpload"):
            await s3.complete_multipart_upload(**upload, MultipartUpload=parts)
        with pytest.raises(ClientError, match="NoSuchUpload"):
            await s3.upload_part(**upload, PartNumber=2, Body=b"x")


async def fill_at_random(attic, dice) -> None:
    """Fill the bucket `b` with every kind of entry, under names that sort around `/`."""
    tree = attic.api.tree

    def make_path():
        return "/".join(
            ["b", *("".join(dice.choices("a -0&é😀", k=dice.randint(1, 2))) for _ in range(dice.randint(1, 3)))]
        )

    async def put(path):
        return await write(tree, path, dice.randbytes(dice.randrange(9)))

    async def put_rows(path, *contents):
        def change(batch):
            batch.put(path, contents[0], encode_facts(Facts(1_700_000_000_000, target="x" * (not contents[0].root))))
            for content in contents[1:]:
                batch.rows.insert_live(path, content, b"")
                conflicts.resolve_one(batch.table, path)

        await attic.writes.namespace_db.change(change)

    async def delete(path):
        await put(f"{path}/x")
        await tree.delete(f"{path}/x")

    async def restore(path):
        await put(path)
        await tree.withdraw(path, [(await put(path)).version])

    async def rename(path):
        await put(f"{path}/x")
        await tree.rename(path, make_path())

    one, other = [Content(Kind.FILE, (await write(tree, f"b/{name}", name.encode())).cid, 1, 1, 1, 1) for name in "xy"]
    steps = [put, put, delete, restore, rename, tree.make_folder, tree.mark_folder]
    steps += [lambda path, each=each: put_rows(path, *each) for each in ([one], [one, other], [Content(Kind.LINK)])]
    for step in steps * 5:
        with suppress(RalnodeError):
            await step(make_path())


class ItemsOnly:
    """A tree that makes its summaries from whole items, one folder at a time."""

    summarize = MemoryTree.summarize

    def __init__(self, tree):
        self.list, self.stat = tree.list, tree.stat


async def test_deep_summaries_list_what_the_items_of_each_folder_do(tmp_path) -> None:
    dice = random.Random(1)
    async with Home(tmp_path / "home").node("attic", "60 MB") as attic:
        await fill_at_random(attic, dice)
        (tmp_path / "album").mkdir()
        await add(attic, tmp_path / "album" / "photo", 5, to="album")
        root = await attic.folders.cid_of("album")
        await attic.publish(added_by_root(root, await attic.dag.walk(root), AddOptions("imported", to="b")))
        everything = [entry.key for entry in (await keys(attic.api.tree, "b", "", "", 1000)).entries]
        assert "imported/photo" in everything
        assert any("(from " in key for key in everything)
        assert everything == sorted(set(everything))
        for after in ["", *everything]:
            prefix = dice.choice(["", after[: dice.randrange(6)]])
            asked = ("b", prefix, after[: dice.choice([2, 99, 99])], dice.choice([1, 2, 5, 1000]))
            delimiter = dice.choice(["", "", "", "/", "-"])
            expected = await keys(ItemsOnly(attic.api.tree), *asked, delimiter=delimiter)
            assert await keys(attic.api.tree, *asked, delimiter=delimiter) == expected


async def test_a_page_takes_one_query_and_reads_no_rows_beyond_itself(tmp_path, monkeypatch) -> None:
    for number in range(200):
        (tmp_path / "b" / f"{number // 5:02}").mkdir(parents=True, exist_ok=True)
        (tmp_path / "b" / f"{number // 5:02}" / str(number)).touch()
    async with Home(tmp_path / "home").node("attic", "60 MB") as attic:
        await add(attic, tmp_path / "b")
        answers, summarize = [], attic.tree.summarize

        async def counted(*arguments, **options):
            answers.append(await summarize(*arguments, **options))
            return answers[-1]

        monkeypatch.setattr(attic.tree, "summarize", counted)
        assert len((await keys(attic.api.tree, "b", "", "", 50)).entries) == 50
        (pages,) = answers
        assert sum(len(page.items) for page in pages.values()) == 51 + 11
        answers.clear()
        assert len((await keys(attic.api.tree, "b", "", "02/12", 50)).entries) == 50
        assert len(answers) == 3, "the folder of the marker is found, then finished, and then come all others"

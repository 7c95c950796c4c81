"""An add that is published in parts ends as one that is published whole, and loses nothing when it stops half-way."""

import asyncio
import base64
import os
import shutil
import tempfile
from pathlib import Path

import pytest
from pools.home_nodes import Home, whole
from pools.local_adds import add_path
from waits import until

from ralnode.api import ChangedError, Held, LocalError, OccupiedError, RefusedError, StorageFullError
from ralnode.cli.client import NodeClient
from ralnode.cli.upload_frames import count_upload, pack
from ralnode.control.app import control_app
from ralnode.control.server import serve_control
from ralnode.control.uploads import AddQuery, resolve_options
from ralnode.core.process.logs import logger
from ralnode.dag.build import make_leaf
from ralnode.dag.profile import Profile
from ralnode.files.ingest import AddOptions, UploadFile, file_index
from ralnode.files.ingest.previous_adds import KEY_PREFIX, PreviousAdds
from ralnode.files.write.sound_copies import SoundCopies
from ralnode.files.write.sync import SyncCommitter
from ralnode.files.write.transaction import WriteTransaction
from ralnode.internal.posix_facts import attributes_of
from ralnode.localfs.excludes import Excludes
from ralnode.localfs.file_identity import with_lineage
from ralnode.localfs.model import FILE
from ralnode.localfs.walk import Selection, scan
from ralnode.namespace.model import folder_quotas
from ralnode.namespace.model.add_target import AddTarget
from ralnode.namespace.model.rows import Content, Kind, decode_facts
from ralnode.namespace.write.add_rules import NewFile
from ralnode.namespace.write.large_add import LargeAdd
from ralnode.util.quantities import format_size

pytestmark = pytest.mark.slow
FILES = {f"{folder}/{number}": f"{folder} {number} " * 20 for folder in ("a", "a-b", "b/c/d") for number in range(5)}
COUNTS = ("file_count", "new_count", "changed_count", "same_count", "missing_count", "removed_count", "leaf_count")


class Lab:
    def __init__(self, node, client, folder):
        self.node, self._client, self.top = node, client, folder / "source"

    def write(self, files, top=None):
        for name, text in files.items():
            (path := (top or self.top) / name).parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)

    async def add(self, name, *, in_parts=True, top=None, excludes=(), xattr_bytes_max=0, unread=(), **params):
        top = top or self.top

        def send():
            found = count_upload(top, lambda items: [0] * len(items), hidden=False)
            selection = Selection(Excludes.of(excludes))
            body = pack(
                top,
                lambda items: [item.stamp.size_bytes if item.pool_path in unread else 0 for item in items],
                lambda _: "",
                hidden=False,
                selection=selection,
                joins_small_files=in_parts,
                xattr_bytes_max=xattr_bytes_max,
            )
            query = {"name": name, "origin": str(top), "chunk_size": 64, "content_bytes": found.content_bytes}
            query |= {"entry_count": found.entry_count if in_parts else 0, **params}
            return list(self._client.upload("/v1/add", query, body))[-1]["result"]

        self.answer = await asyncio.to_thread(send)
        return [self.answer[what] for what in COUNTS]

    async def rows(self, name):
        rows = await self.node.writes.namespace_db.read(lambda names: list(names.everything(name)))
        return {path.removeprefix(f"{name}/"): (row.content, row.facts) for path, row in rows}

    def indexed(self):
        """Return for each indexed path whether its lineage goes on."""
        (key,) = self.node.file_index.keys_with_entries(KEY_PREFIX)
        entries = self.node.file_index.page(key, b"", 100)
        return {entry.path.decode(): entry.is_continued_by(entry.lineage) for entry in entries}

    async def texts(self, name):
        files = [path for path, (content, _) in (await self.rows(name)).items() if content.kind is Kind.FILE]
        return {path: (await whole(self.node, f"{name}/{path}")).decode() for path in files}


@pytest.fixture
async def lab(monkeypatch):
    for name, value in {
        "files.ingest.ingest.WHOLE_ENTRIES_MAX": 1,
        "files.ingest.spooled_files.PART_ENTRIES": 5,
        "files.ingest.spooled_files.PAGE_ENTRIES": 2,
        "files.ingest.publish._RECORDED_PAGES": 1,
        "files.ingest.spooled_files._STRETCH_BLOCKS": 20,
        "files.ingest.part_sources.JOB_ITEMS": 3,
        "files.write.transaction._SPOOLED_KEYS": 4,
        "namespace.write.large_add._PAGE_ENTRIES": 3,
    }.items():
        monkeypatch.setattr(f"ralnode.{name}", value)
    with tempfile.TemporaryDirectory(prefix="ral-", dir="/tmp") as text:
        folder = Path(text)
        async with (
            Home(folder).node("attic") as node,
            serve_control(control_app(node, logger("control"), lambda _: None), folder / "sock"),
        ):
            new_lab = Lab(node, NodeClient([folder / "sock"]), folder)
            new_lab.write(FILES)
            yield new_lab


def fail_at_part(monkeypatch, number):
    write = LargeAdd.write

    def failing(self, *arguments):
        if self.part_count == number:
            raise LocalError("the disk is away. Nothing was changed")
        return write(self, *arguments)

    monkeypatch.setattr(LargeAdd, "write", failing)
    return lambda: monkeypatch.setattr(LargeAdd, "write", write)


async def test_parts_come_to_the_same_as_one_change(lab):
    async def add_both(**options):
        assert await lab.add("parts", **options) == await lab.add("whole", in_parts=False, **options)
        assert await lab.rows("parts") == await lab.rows("whole")

    (lab.top / "b/empty").mkdir()
    (lab.top / "b/c").chmod(0o700)
    (lab.top / "link").symlink_to("a/0")
    await add_both()
    assert await lab.texts("parts") == FILES
    lab.write({"a/1": "changed", "a/new": "new", "z/z": "new too"})
    (lab.top / "a/2").unlink()
    shutil.rmtree(lab.top / "b/c")
    await add_both()
    (lab.top / "a-b/0").unlink()
    await add_both(mirror=True, excludes=["a-b/"])
    assert {"a-b/0", "a/2"} & (await lab.texts("parts")).keys() == {"a-b/0"}
    await add_both(mirror=True)
    assert not any(path.startswith("b/c") for path in await lab.rows("parts"))
    lab.write({"a/1": "a third"})
    await add_both(keep_both=True)
    lab.write({"a/0": "other", "x/y": "other too", "x/z": "more"}, other := lab.top.with_name("other"))
    before = await lab.texts("parts")
    await add_both(top=other, replace=True)
    assert await lab.texts("parts") == before | {"a/0": "other", "x/y": "other too", "x/z": "more"}
    await add_both(top=other, mirror=True)
    assert sorted(await lab.texts("parts")) == ["a/0", "x/y", "x/z"]


@pytest.mark.parametrize("in_parts", [True, False])
async def test_folders_get_their_dates_once_and_stay_implied(lab, in_parts):
    async def row_ids():
        rows = await lab.node.writes.namespace_db.read(lambda names: names.versions_below("x"))
        return {row.id for row in rows}

    (lab.top / "empty").mkdir()
    for name in ("", "b/c", "empty"):
        os.utime(lab.top / name, ns=(0, 1_460_000_000_123_456_789))
    await lab.add("x", in_parts=in_parts)
    for path in ("x", "x/b/c", "x/empty"):
        assert (await lab.node.tree.stat(path)).facts.mtime_ms == 1_460_000_000_123
    before = await row_ids()
    await lab.add("x", in_parts=in_parts)
    assert await row_ids() == before
    await lab.node.tree.delete("x/b/c/d")
    assert (await lab.node.tree.stat("x/b")).is_vacant


@pytest.mark.parametrize("in_parts", [True, False])
async def test_extended_attributes_are_stored_as_a_mount_reads_them_and_outlive_a_plain_add(lab, in_parts):
    (lab.top / "empty").mkdir()
    await lab.add("x", in_parts=in_parts)
    names, value = ("a/0", "b/c", "empty"), bytes(range(256)) * 10
    for name in names:
        os.setxattr(lab.top / name, b"user.\xe4", value)
    for bytes_max in (16_000, 0):
        await lab.add("x", in_parts=in_parts, xattr_bytes_max=bytes_max)
        rows = dict(await lab.node.writes.namespace_db.read(lambda reading: list(reading.everything("x"))))
        for row in (rows[f"x/{name}"] for name in names):
            assert attributes_of(row, decode_facts(row.facts)).xattrs == {"user.\xe4": base64.b64encode(value).decode()}


@pytest.mark.parametrize("in_parts", [True, False])
async def test_replacing_from_the_same_folder_of_a_renamed_machine_removes_nothing(lab, in_parts):
    await lab.add("x", in_parts=in_parts)
    names = lab.node.writes.namespace_db
    origin = await names.read(lambda reading: reading.origin("x"))
    assert " attic:" in origin
    await names.change(lambda batch: batch.settings.set_origin("x", origin.replace(" attic:", " former-name:")))
    (lab.top / "a/0").unlink()
    await lab.add("x", in_parts=in_parts, replace=True, excludes=["a-b/"])
    assert await lab.texts("x") == FILES


async def test_a_small_last_part_is_published_with_the_one_before(lab, monkeypatch):
    monkeypatch.setattr("ralnode.files.ingest.spooled_files.PART_ENTRIES", 48)
    lab.write(files := {f"{number}": f"{number}" for number in range(51)}, top := lab.top.with_name("flat"))
    mend = fail_at_part(monkeypatch, 17)
    with pytest.raises(LocalError, match="Nothing was changed"):
        await lab.add("x", top=top)
    mend()
    await lab.add("x", top=top)
    assert await lab.texts("x") == files


@pytest.mark.parametrize(("place", "error"), [({}, OccupiedError), ({"to": "inner"}, RefusedError)])
async def test_a_refusal_in_the_last_part_comes_before_the_first_is_published(lab, place, error):
    await lab.add("x", **place)
    before = await lab.rows("")
    lab.write({**FILES, "0 first": "new", "b/c/d/4": "other"}, other := lab.top.with_name("other"))
    with pytest.raises(error):
        await lab.add("x", top=other, **place)
    assert await lab.rows("") == before


@pytest.mark.parametrize("page_number", [2, 3])
async def test_an_add_that_stops_between_or_in_parts_says_so_and_is_completed_by_the_next(
    lab, monkeypatch, page_number
):
    mend = fail_at_part(monkeypatch, page_number)
    with pytest.raises(LocalError, match=r"away\. \d+ of 15 files were added before that$") as raised:
        await lab.add("x")
    some = await lab.texts("x")
    assert f". {len(some)} of 15 " in str(raised.value)
    assert some and some.items() < FILES.items()
    assert len(await lab.node.storage.copies()) == sum(
        content.leaf_count + content.interior_count for content, _ in (await lab.rows("x")).values()
    )
    mend()
    assert (await lab.add("x"))[:4] == [15, 15 - len(some), 0, len(some)]
    assert await lab.texts("x") == FILES
    roots = [content.root for content, _ in (await lab.rows("x")).values() if content.root]
    assert set(await lab.node.storage.held(roots)) == {Held.COPY}
    assert not lab.node.writes.committer.uncommitted.are_needed(await lab.node.storage.copies()).any()


async def test_a_replacement_removes_nothing_before_its_last_part(lab, monkeypatch):
    lab.write({"old/1": "one", "old/2": "two"}, other := lab.top.with_name("other"))
    await lab.add("x", top=other)
    mend = fail_at_part(monkeypatch, 2)
    with pytest.raises(LocalError):
        await lab.add("x", replace=True, mirror=True)
    assert {"old/1", "old/2"} < (await lab.texts("x")).keys()
    mend()
    await lab.add("x", replace=True, mirror=True)
    assert await lab.texts("x") == FILES


async def test_a_replacement_of_a_folder_without_an_origin_is_completed_by_the_next_try(lab, monkeypatch):
    await lab.node.tree.make_folder("x")
    await lab.node.tree.make_folder("x/old")
    mend = fail_at_part(monkeypatch, 2)
    with pytest.raises(LocalError):
        await lab.add("x", replace=True, mirror=True)
    mend()
    await lab.add("x", replace=True, mirror=True)
    assert "old" not in await lab.rows("x")


async def test_old_files_of_a_refilled_folder_move_aside_although_the_add_stops_between_parts(lab, monkeypatch):
    camera = lab.top / "camera"
    lab.write({f"{number}": f"old {number}" for number in range(8)}, camera)
    await lab.add("camera", top=camera)
    lab.write({f"{number}": f"new {number}" for number in range(8)}, card := lab.top / "card")
    for file in card.iterdir():
        (camera / file.name).unlink()
        file.rename(camera / file.name)
    mend = fail_at_part(monkeypatch, 2)
    with pytest.raises(LocalError):
        await lab.add("camera", top=camera)
    mend()
    await lab.add("camera", top=camera)
    assert sorted((await lab.texts("camera")).values()) == [
        f"{age} {number}" for age in ("new", "old") for number in range(8)
    ]


async def test_newcomers_do_not_replace_the_pools_files_although_each_is_alone_in_its_page(lab):
    def file(number, text):
        return NewFile(str(number), Content(Kind.FILE, make_leaf(Profile(), text)[0].cid, 3, 3, 1, 3), b"")

    def write(batch, text):
        large = LargeAdd(AddTarget("camera", origin="card"), has_files=True)
        for number in range(3):
            large.write(batch, [file(number, text + b"%d" % number)], {str(number): 1})
        return large.outcome

    await lab.node.namespace_db.change(lambda batch: write(batch, b"old"))
    assert len((await lab.node.namespace_db.change(lambda batch: write(batch, b"new"))).moved_aside) == 3


@pytest.mark.parametrize("becomes_file", [True, False])
async def test_a_name_of_another_kind_is_refused_before_the_first_part(lab, becomes_file):
    await lab.add("x")
    before = await lab.rows("")
    shutil.rmtree(lab.top / "b/c")
    lab.write({"a/0": "changed", "b/c" if becomes_file else "b/c/d/4/inner": "new"})
    with pytest.raises(OccupiedError, match="Nothing was changed"):
        await lab.add("x", mirror=True)
    assert await lab.rows("") == before


async def test_empty_folders_come_back_from_the_trash_with_their_folder(lab):
    for name in ("empty", "b/deep/er", "gone earlier"):
        (lab.top / name).mkdir(parents=True)
    await lab.add("x")
    await lab.node.tree.remove("x/gone earlier")
    await lab.node.tree.remove("x")
    await lab.node.api.command("undelete", {"path": "x"})
    restored = await lab.node.writes.namespace_db.read(lambda names: dict(names.below("x")))
    assert {path.removeprefix("x/") for path in restored} - FILES.keys() == {"empty", "b/deep/er"}


async def test_an_add_whose_names_exceed_a_quota_says_how_many_files_stay_and_what_they_use(lab):
    lab.write({f"z/{number:0200}": "" for number in range(10)})
    await lab.node.policies.set("inner", {"quota_bytes": 8000}, makes_folder=True)
    with pytest.raises(StorageFullError, match="does not fit the quota") as raised:
        await lab.add("x", to="inner")
    used = await lab.node.namespace_db.read(lambda names: folder_quotas.usage(names.table, "inner"))
    assert f" {format_size(used.used_bytes)} of 8.0 kB are used" in str(raised.value)
    assert str(raised.value).endswith(f". {len(await lab.texts('inner/x'))} of 25 files were added before that")
    assert "Nothing was" not in str(raised.value)


def move_before(monkeypatch, lab, owner, name, number, *moves):
    """Make some moves just before a call of a method. The first call has the number 0."""
    method, calls = getattr(owner, name), []

    async def move_first(*arguments):
        calls.append(None)
        for old, new in moves if len(calls) == number + 1 else ():
            await lab.node.api.tree.rename(old, new)
        return await method(*arguments)

    monkeypatch.setattr(owner, name, move_first)


def moved(files, old, new):
    return {new + path.removeprefix(old) if path.startswith(f"{old}/") else path: text for path, text in files.items()}


@pytest.mark.parametrize(("in_parts", "number"), [(False, 0), (True, 0), (True, 2)])
@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("up", "down"),
        ("up/top", "up/new"),
        ("up/top/b/c", "up/top/z/c"),
        ("up/top/b", "up/top/z"),
        ("up/top/b", "up/b"),
    ],
)
async def test_a_mirror_follows_a_move_and_removes_only_what_the_source_lacks(
    lab, monkeypatch, in_parts, number, old, new
):
    lab.write({"a/gone": "gone"})
    await lab.add("top", to="up")
    (lab.top / "a/gone").unlink()
    changes = {"a/0": "edited", "b/c/d/4": "edited too", "b/c/new": "new"}
    lab.write(changes)
    move_before(monkeypatch, lab, WriteTransaction, "commit_part", number, (old, new))
    assert (await lab.add("top", to="up", in_parts=in_parts, mirror=True, replace=True))[:6] == [16, 1, 2, 13, 1, 1]
    wanted = moved({f"up/top/{path}": text for path, text in (FILES | changes).items()}, old, new)
    found = {f"{top}/{path}": text for top in ("up", "down") for path, text in (await lab.texts(top)).items()}
    assert found == wanted
    inner = [{"path": old.removeprefix("up/top/"), "new_path": new}] if old.startswith("up/top/") else []
    assert (lab.answer["path"], lab.answer["moved_folders"]) == (
        {"up": "down/top", "up/top": new}.get(old, "up/top"),
        inner,
    )


@pytest.mark.parametrize("old", ["top", "top/b"])
async def test_a_mirror_removes_nothing_that_is_moved_after_its_last_part(lab, monkeypatch, old):
    await lab.add("top")
    change, database = type(lab.node.writes.namespace_db).change, lab.node.writes.namespace_db
    moves = [(old, f"{old}2")]

    async def move_before_settling(self, work, *arguments, **options):
        if getattr(work, "__name__", "") == "settle" and moves:
            await lab.node.api.tree.rename(*moves.pop())
        return await change(self, work, *arguments, **options)

    monkeypatch.setattr(type(database), "change", move_before_settling)
    assert (await lab.add("top", mirror=True))[4:6] == [0, 0]
    assert not moves and len(await lab.texts(lab.answer["path"])) == len(FILES)


async def test_a_new_folder_that_is_renamed_twice_while_it_fills_stays_whole(lab, monkeypatch):
    move_before(monkeypatch, lab, WriteTransaction, "commit_part", 1, ("top", "new"), ("new/a", "new/z"))
    await lab.add("top")
    assert (await lab.texts("new"), await lab.texts("top")) == (moved(FILES, "a", "z"), {})


@pytest.mark.parametrize("new", ["new", "in/new"])
@pytest.mark.parametrize(("in_parts", "number"), [(False, 0), (True, 1)])
async def test_an_add_from_the_same_source_updates_its_moved_folder(lab, monkeypatch, in_parts, number, new):
    await lab.add("top")
    lab.write({"b/c/d/4": "edited"})
    move_before(monkeypatch, lab, WriteTransaction, "commit_part", number, ("top", new))
    await lab.add("top", in_parts=in_parts)
    assert (await lab.texts(new))["b/c/d/4"] == "edited"


async def test_an_add_is_refused_if_a_move_leads_two_files_to_one_path(lab, monkeypatch):
    await lab.add("top")
    lab.write({"z/0": "another file"})
    move_before(monkeypatch, lab, WriteTransaction, "commit_part", 0, ("top/a", "top/z"))
    with pytest.raises(ChangedError, match="was given the name of another"):
        await lab.add("top", in_parts=False)


@pytest.mark.parametrize("old", ["top", "top/a"])
async def test_an_add_obeys_the_quota_of_the_new_place(lab, monkeypatch, old):
    await lab.add("top")
    await lab.node.api.tree.make_folder("small")
    await lab.node.api.tree.set_policy("small", {"quota_bytes": 50_000})
    lab.write({"a/large": "".join(map(str, range(20_000)))})
    move_before(monkeypatch, lab, WriteTransaction, "commit_part", 0, (old, "small/moved"))
    with pytest.raises(StorageFullError, match="quota of small"):
        await lab.add("top", in_parts=False, chunk_size=65536, replace=True)


@pytest.mark.parametrize("old", ["top", "top/a"])
@pytest.mark.parametrize(("step", "proof"), [("finish_storing", "is_sound_here"), ("commit_part", "confirm")])
async def test_an_add_waits_for_the_copies_that_the_new_place_demands(lab, monkeypatch, old, step, proof):
    await lab.add("top", copies=1)
    await lab.node.api.tree.make_folder("safe")
    await lab.node.api.tree.set_policy("safe", {"sync": True, "copies": 1})
    lab.write({"a/new": "new"})
    method, sizes = getattr(SyncCommitter, proof), set()

    async def note(self, first, wanted, *arguments, **options):
        sizes.update(content.size_bytes for content in wanted)
        return await method(self, first, wanted, *arguments, **options)

    monkeypatch.setattr(SyncCommitter, proof, note)
    move_before(monkeypatch, lab, WriteTransaction, step, 0, (old, "safe/moved"))
    await lab.add("top", in_parts=False)
    assert len("new") in sizes


@pytest.mark.parametrize("old", ["top", "top/a"])
async def test_an_original_needs_the_copies_of_the_place_that_its_file_has_reached(lab, monkeypatch, old):
    async def note(_self, wanted, _since):
        asked.extend(wanted.values())
        return set()

    async def contents(_self, items):
        return [(await lab.rows("safe"))[f"moved{'/a' if old == 'top' else ''}/0"][0]] * len(items)

    tree, asked = lab.node.api.tree, []
    for folder, copies in (("up", 1), ("safe", 3)):
        await tree.make_folder(folder)
        await tree.set_policy(folder, {"copies": copies})
    mark = (await lab.node.api.command("renamed_path", {"path": ""}))["mark"]
    await lab.add("top", to="up")
    await tree.rename(f"up/{old}", "safe/moved")
    monkeypatch.setattr(SoundCopies, "await_sound", note)
    monkeypatch.setattr(PreviousAdds, "contents", contents)
    options = AddOptions("top", to="up", origin=str(lab.top), is_explicit=True, mark=mark)
    assert await lab.node.ingest.release([UploadFile("", 80, 0, "a/0")], options) == [None]
    assert asked == [3]


async def test_an_add_follows_a_rename_on_another_machine(start_pool, tmp_path):
    async def has(node, path):
        return await node.api.tree.is_folder(path)

    nas, desk = await start_pool("nas", "desk")
    (tmp_path / "new").write_text("new")
    await nas.api.tree.make_folder("up")
    await until(lambda: has(desk, "up"))
    options = await resolve_options(nas, AddQuery(name="new", to="up"))
    added = await add_path(nas.ingest, tmp_path / "new", options)
    await desk.api.tree.rename("up", "down")
    await until(lambda: has(nas, "down"))
    assert (await nas.publish(added)).path == "down/new"


@pytest.mark.parametrize(("entries_max", "round_sizes"), [(900, [15]), (30, [10, 5])])
async def test_the_folders_of_one_question_share_a_count_of_copies(lab, monkeypatch, entries_max, round_sizes):
    async def counted(self, entries):
        rounds.append(len(entries))
        return await find_stored(self, entries)

    await lab.add("top")
    rounds, find_stored = [], PreviousAdds._find_stored
    monkeypatch.setattr(PreviousAdds, "_find_stored", counted)
    monkeypatch.setattr("ralnode.files.ingest.previous_adds._LOOKUP_ENTRIES", entries_max)
    lab.write({"a-b/3": "edited"})
    await lab.node.api.tree.delete("top/b/c/d/1")
    items = [item for item in with_lineage(scan(lab.top, hidden=False)) if item.kind == FILE]
    files = [UploadFile(item.origin, *item.stamp[:2], item.wire_path, *item.stamp[2:], item.lineage) for item in items]
    options = await resolve_options(lab.node, AddQuery(name="top", origin=str(lab.top), chunk_size="64"))
    offsets = await lab.node.ingest.resume_offsets(files, options)
    assert [file.path for file, offset in zip(files, offsets, strict=True) if not offset] == ["a-b/3", "b/c/d/1"]
    assert rounds == round_sizes


@pytest.mark.parametrize("in_parts", [False, True])
async def test_the_index_of_an_unchanged_folder_is_read_once(lab, monkeypatch, in_parts):
    def counted(columns):
        decoded.append(decode(columns))
        return decoded[-1]

    await lab.add("top")
    lab.write({"a/1": "edited", "b/c/d/new": "new"})
    (lab.top / "a/4").unlink()
    decoded, decode = [], file_index._entry
    monkeypatch.setattr(file_index, "_entry", counted)
    monkeypatch.setattr(file_index, "_BULK_ENTRIES", 2)
    await lab.add("top", in_parts=in_parts, unread=FILES.keys() - {"a/1"})
    assert sum(not entry.path.startswith(b"a/") for entry in decoded) == 10
    assert [lab.answer[f"{what}_count"] for what in ("new", "changed", "same", "missing")] == [1, 1, 13, 1]
    assert not lab.answer["moved_aside"]
    assert lab.indexed() == dict.fromkeys(FILES.keys() - {"a/4"} | {"b/c/d/new"}, True)


@pytest.mark.parametrize("in_parts", [False, True])
async def test_an_unchanged_file_that_got_another_name_stays_a_newcomer(lab, tmp_path, in_parts):
    await lab.add("top")
    await lab.add("copy", origin="")  # this keeps the content live
    lab.write({"1": "another file"}, tmp_path)
    await lab.add("1", top=tmp_path / "1", to="top/a", origin="", replace=True)
    await lab.add("top", in_parts=in_parts, unread=FILES, keep_both=True)
    assert [path for path, goes_on in lab.indexed().items() if not goes_on] == ["a/1"]
    await lab.add("top", in_parts=in_parts, unread=FILES)
    assert [each["path"] for each in lab.answer["moved_aside"]] == ["top/a/1"]

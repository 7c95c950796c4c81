"""Renames through a mount keep every original, while the history of a file that a program saves stays bounded.

The tests send a mount's requests to a real node. All that they do takes less than the minute after which names last.
"""

import itertools
import random
import stat
import time
from dataclasses import replace

import pytest
from pools.home_nodes import Home

from ralnode.dag.build import make_leaf
from ralnode.dag.profile import V1_2025
from ralnode.namespace.model.rows import DAY_MS, NEVER
from ralnode.namespace.retention.mount_history import MountHistory
from ralnode_command_mount import messages
from ralnode_command_mount.messages import Written
from ralnode_command_mount.node.changes import Changes
from ralnode_command_mount.node.drafts import Drafts

pytestmark = pytest.mark.slow
PHOTOS = {f"IMG_{number:02}": f"photo {number}".encode() for number in range(14)}
LAST_YEAR_NS = time.time_ns() - 365 * DAY_MS * 10**6
SAVE_COUNT = 30


def root_of(data):
    return make_leaf(V1_2025, data)[0].cid


class Programs:
    """The file operations of programs in one folder of a mount."""

    def __init__(self, node, folder):
        self._node, self._folder = node, folder
        history = MountHistory()
        self._drafts, self._changes = Drafts(node, history), Changes(node, history)
        self._written = {}
        self._draft_numbers = itertools.count(1)

    def has(self, name):
        return name in self._written

    async def write(self, name, data, mtime_ns=None):
        attributes = messages.Attributes(stat.S_IFREG | 0o644, mtime_ns or time.time_ns())
        base = self._written[name].entry.root if self.has(name) else b""
        request = messages.Commit(
            draft=next(self._draft_numbers), path=f"{self._folder}/{name}", base=base, size_bytes=len(data),
            attributes=attributes, kept_bytes=0, leaves=(), transient=(),
        )  # fmt: skip
        self._written[name] = Written.from_wire(await self._drafts.commit(request, memoryview(data)))

    async def change(self, name, **changed):
        """Change attributes in a new save, as `touch` does, which opens the file."""
        entry = self._written[name].entry
        request = messages.SetAttributes(f"{self._folder}/{name}", entry.root, replace(entry.attributes, **changed), ())
        self._written[name] = Written.from_wire(await self._changes.set_attributes(request))

    async def rename(self, old, new):
        source = self._written.pop(old)
        paths = f"{self._folder}/{old}", f"{self._folder}/{new}"
        request = messages.Rename(*paths, True, source.transient, source.entry.root)
        self._written[new] = Written.from_wire(await self._changes.rename(request))

    async def remove(self, name):
        file = self._written.pop(name)
        await self._changes.remove(
            messages.Remove(f"{self._folder}/{name}", False, True, file.transient, file.entry.root)
        )

    async def versions(self):
        await self._node.writes.trash.release_holds()
        return await self._node.namespace.read(lambda txn: txn.versions_below(self._folder))

    async def missing(self, contents):
        """Return the contents that are neither current, nor in the trash for its full time."""
        versions = await self.versions()
        lasting = [row for row in versions if row.ended == NEVER or row.kept_until >= row.ended + 30 * DAY_MS]
        roots = {row.content.root for row in lasting}
        return [data for data in contents if root_of(data) not in roots]


@pytest.fixture
async def programs(tmp_path):
    async with Home(tmp_path).node("attic") as node:
        yield Programs(node, "top")


async def onto_one_name(programs, name):
    await programs.rename(name, "day")


async def through_a_scratch_name(programs, name):
    await programs.rename(name, "scratch")
    await programs.rename("scratch", "day")


async def after_a_touch(programs, name):
    await programs.change(name, mtime_ns=time.time_ns())
    await programs.rename(name, "scratch")
    await programs.change("scratch", mtime_ns=time.time_ns())
    await programs.rename("scratch", "day")


async def after_deleting_the_target(programs, name):
    if programs.has("day"):
        await programs.remove("day")
    await programs.rename(name, "day")


async def with_one_backup(programs, name):
    if programs.has("day"):
        await programs.rename("day", "day~")
    await programs.rename(name, "day")


async def with_a_backup_that_is_deleted(programs, name):
    await with_one_backup(programs, name)
    if programs.has("day~"):
        await programs.remove("day~")


async def and_deleting_it(programs, name):
    await programs.rename(name, "day")
    await programs.remove("day")


MISHAPS = [
    onto_one_name,
    through_a_scratch_name,
    after_a_touch,
    after_deleting_the_target,
    with_one_backup,
    with_a_backup_that_is_deleted,
    and_deleting_it,
]


@pytest.mark.parametrize("rename", MISHAPS)
async def test_imported_photos_survive_a_faulty_renaming(programs, rename):
    for name, data in PHOTOS.items():
        await programs.write(name, data)
    for name in PHOTOS:
        await rename(programs, name)
    assert await programs.missing(PHOTOS.values()) == []


@pytest.mark.parametrize("seed", range(8))
async def test_imported_photos_survive_any_renames(programs, seed):
    choices, names = random.Random(seed), [*PHOTOS, "day", "scratch"]
    for name, data in PHOTOS.items():
        await programs.write(name, data)
    for _ in range(40):
        old = choices.choice([name for name in names if programs.has(name)])
        new = choices.choice([name for name in choices.choice([names, names[-3:]]) if name != old])
        await programs.rename(old, new)
    assert await programs.missing(PHOTOS.values()) == []


async def test_an_original_that_has_replaced_another_file_survives_being_edited(programs):
    for name, data in PHOTOS.items():
        await programs.write(name, data)
    for name in list(PHOTOS)[:3]:
        await programs.rename(name, "day")
    for number in range(15):
        await programs.write("day", b"edit %d" % number)
    assert await programs.missing(PHOTOS.values()) == []


async def test_a_file_is_the_first_of_a_name_that_has_been_a_programs_temporary_file(programs):
    await programs.write("file", b"first")
    for data in (b"draft", b"second"):
        await programs.write("scratch", data)
    await programs.rename("scratch", "file")
    await programs.write("scratch", b"original")
    await programs.write("scratch", b"edit")
    assert await programs.missing([b"original"]) == []


async def by_overwriting(programs, data, mtime_ns=None):
    await programs.write("file", data, mtime_ns)


async def by_deleting_first(programs, data, mtime_ns):
    if programs.has("file"):
        await programs.remove("file")
    await programs.write("file", data, mtime_ns)


async def by_rename(programs, data, mtime_ns=None):
    await programs.write("file.tmp", data, mtime_ns)
    await programs.rename("file.tmp", "file")


async def by_rename_after_a_chmod_of_the_old_file(programs, data):
    await programs.write("file.tmp", data)
    await programs.change("file", mode=stat.S_IFREG | data[-1])
    await programs.rename("file.tmp", "file")


async def like_emacs(programs, data, mtime_ns=None):
    if programs.has("file"):
        await programs.rename("file", "file~")
    await programs.write("file", data, mtime_ns)


async def like_sed_with_a_backup(programs, data, mtime_ns=None):
    await programs.write("file.tmp", data, mtime_ns)
    if programs.has("file"):
        await programs.rename("file", "file.bak")
    await programs.rename("file.tmp", "file")


async def like_office(programs, data, mtime_ns=None):
    await like_sed_with_a_backup(programs, data, mtime_ns)
    if programs.has("file.bak"):
        await programs.remove("file.bak")


async def with_three_rotated_backups(programs, data, mtime_ns=None):
    for old, new in (("file.2", "file.3"), ("file.1", "file.2"), ("file", "file.1")):
        if programs.has(old):
            await programs.rename(old, new)
    await programs.write("file", data, mtime_ns)


async def with_a_touch_before_the_rename(programs, data, mtime_ns):
    name = data.decode()
    await programs.write(name, data, mtime_ns)
    await programs.change(name, mtime_ns=time.time_ns())
    await programs.rename(name, "file")


async def while_it_has_another_name(programs, data):
    await programs.rename("file", "file.work")
    await programs.write("file.work", data)
    await programs.rename("file.work", "file")


DATES = {
    "old": lambda number: LAST_YEAR_NS + number * 10**9,
    "equal": lambda _: LAST_YEAR_NS,
    "ahead": lambda number: time.time_ns() + (7200 + number) * 10**9,
}


@pytest.mark.parametrize(
    "store", [by_overwriting, by_deleting_first, by_rename, like_emacs, like_office, with_a_touch_before_the_rename]
)
@pytest.mark.parametrize("dates", DATES)
async def test_photos_that_arrive_one_by_one_with_their_dates_survive_getting_one_name(programs, store, dates):
    for number, data in enumerate(list(PHOTOS.values())[:5]):
        await store(programs, data, DATES[dates](number))
    assert await programs.missing(list(PHOTOS.values())[:5]) == []


async def test_copying_one_file_again_and_again_leaves_few_versions(programs):
    for _ in range(SAVE_COUNT):
        await programs.write("file", b"same", LAST_YEAR_NS)
    assert len(await programs.versions()) <= 6  # a new hour or day may begin meanwhile


SAVES = [
    by_overwriting,
    by_rename,
    by_rename_after_a_chmod_of_the_old_file,
    like_emacs,
    like_sed_with_a_backup,
    like_office,
    with_three_rotated_backups,
    while_it_has_another_name,
]


@pytest.mark.parametrize("save", SAVES)
async def test_the_history_of_a_file_that_a_program_saves_stays_bounded(programs, save):
    """A new hour or day may begin meanwhile, and keep more versions. Each backup keeps one more too."""
    await programs.write("file", b"first")
    for number in range(SAVE_COUNT):
        await save(programs, b"save %d" % number)
    assert len({row.content.root for row in await programs.versions()}) <= 21
    assert await programs.missing([b"first"]) == []

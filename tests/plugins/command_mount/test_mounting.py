"""The fallback mount, with the real rclone and FUSE, over a drive in memory."""

import asyncio
import json
import os
import subprocess
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from mounting.requirements import needs_fuse_with
from stand_ins.webdav_drive import SECRET, Drive
from waits import LIMIT_SECONDS, until

from ralnode.api import Item, UnavailableError
from ralnode_command_mount.client.presentation import Presentation
from ralnode_command_mount.client.process import MountOptions
from ralnode_command_mount.fuse import device
from ralnode_command_mount.rclone import process as rclone
from ralnode_command_mount.rclone.cache import Cache
from ralnode_command_mount.rclone.process import PoolMount
from ralnode_gateway_webdav.options import WebdavOptions

needs_fuse = needs_fuse_with("rclone")

pytestmark = pytest.mark.slow


def pool_mount(
    folder: Path, tmp_path: Path, shown: str = "", *, is_read_only: bool = False, is_for_all: bool = False
) -> PoolMount:
    presentation = Presentation(os.geteuid(), os.getegid(), is_readable_by_all=is_for_all)
    cache = Cache.of_mount(folder, shown, {"XDG_CACHE_HOME": str(tmp_path / "cache")})
    return PoolMount(MountOptions(folder, shown, is_read_only, presentation), cache)


@pytest.fixture
def folder() -> Iterator[Path]:
    """That other users may look into."""
    with TemporaryDirectory(prefix="ral-", dir="/tmp") as name:
        Path(name).chmod(0o755)
        yield Path(name) / "pool"


@pytest.fixture
def mount(folder: Path, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[PoolMount]:
    is_for_all = getattr(request, "param", False)
    found = pool_mount(folder, tmp_path, is_for_all=is_for_all)
    yield found
    found.stop()


@pytest.fixture
async def drive(tmp_path: Path) -> AsyncIterator[Drive]:
    found = Drive(tmp_path, WebdavOptions(port=0))
    await found.gateway.start()
    yield found
    found.close()
    await found.gateway.stop()


def start(mount: PoolMount, drive: Drive) -> None:
    device.prepare_mount_point(mount._folder)
    assert not list(mount.cache.set_aside_unfinished())
    mount.start(f"http://192.0.2.1:{drive.port}/", "ann", SECRET)  # it goes by way of this machine


@needs_fuse
@pytest.mark.release
async def test_what_was_not_stored_before_a_crash_is_stored_at_the_next_mount(
    mount: PoolMount, drive: Drive, folder: Path
) -> None:
    def write() -> None:
        (folder / "photos").mkdir()
        descriptor = os.open(folder / "photos/a.txt", os.O_CREAT | os.O_WRONLY)
        os.write(descriptor, b"hello")
        assert mount.unsaved() == ["photos/a.txt"]
        assert mount._process is not None
        mount._process.kill()
        mount._process.wait()
        with pytest.raises(OSError, match="not connected"):
            os.close(descriptor)

    async def is_stored() -> bool:
        return (await drive.ask("GET", "/photos/a.txt")).body == b"hello"

    await asyncio.to_thread(start, mount, drive)
    await asyncio.to_thread(write)
    assert not await is_stored()
    await asyncio.to_thread(start, mount, drive)
    async with asyncio.timeout(LIMIT_SECONDS):
        while not await is_stored() or mount.unsaved():
            await asyncio.sleep(0.1)
    await asyncio.to_thread(mount.stop)
    assert not os.path.ismount(folder)


@needs_fuse
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can be another user")
@pytest.mark.parametrize(("mount", "seen"), [(False, None), (True, b"hello")], indirect=["mount"])
@pytest.mark.release
async def test_other_users_read_roots_mount_only_if_it_is_for_all_and_change_nothing(
    mount: PoolMount, drive: Drive, folder: Path, seen: bytes | None
) -> None:
    await drive.ask("PUT", "/a.txt", b"hello")
    await asyncio.to_thread(start, mount, drive)

    async def other(*command: str) -> bytes | None:
        """Its output; None: it may not."""
        done = await asyncio.to_thread(
            subprocess.run, command, cwd=folder, capture_output=True, user=65534, group=65534, extra_groups=[]
        )
        return done.stdout if done.returncode == 0 else None

    assert await other("cat", "a.txt") == seen
    assert await other("touch", "b.txt") is None
    assert await other("rm", "-f", "a.txt") is None
    assert (await drive.ask("GET", "/a.txt")).body == b"hello"
    await asyncio.to_thread(mount.stop)


@needs_fuse
@pytest.mark.release
async def test_what_the_pool_refuses_is_named_and_goes_to_no_other_folder(
    mount: PoolMount, drive: Drive, folder: Path, tmp_path: Path
) -> None:
    name = "no" + "\u202e" * 30  # too long once it is escaped
    await asyncio.to_thread(start, mount, drive)
    await asyncio.to_thread((folder / name).write_bytes, b"hello")
    async with asyncio.timeout(LIMIT_SECONDS):
        while not (failures := mount.new_failures()):
            await asyncio.sleep(0.1)
    await asyncio.to_thread(mount.stop)
    assert "cannot be a name" in failures[name]
    assert mount.unsaved() == [name]
    assert (mount.cache.files / name).read_bytes() == b"hello"
    assert not pool_mount(folder, tmp_path, "public").unsaved()


async def list_then_replace(mount: PoolMount, drive: Drive, folder: Path, later: bytes) -> Path:
    await drive.ask("PUT", "/a", b"the old")
    await asyncio.to_thread(start, mount, drive)
    assert await asyncio.to_thread(os.listdir, folder) == ["a"]
    await drive.ask("PUT", "/a", later)
    return folder / "a"


def read(path: Path, mode: str = "rb") -> bytes:
    with path.open(mode) as file:
        return file.read()


def append(path: Path) -> None:
    with path.open("ab") as file:
        time.sleep(0.1)  # the kernel forgets the length of the listing, and asks rclone for that of the open file
        os.fstat(file.fileno())
        file.write(b"+")


async def stored_after(later: bytes, mount: PoolMount, drive: Drive) -> bytes:
    async with asyncio.timeout(LIMIT_SECONDS):
        while (stored := (await drive.ask("GET", "/a")).body) == later or mount.unsaved():
            await asyncio.sleep(0.1)
    await asyncio.to_thread(mount.stop)
    return stored


@pytest.fixture
def listed_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rclone, "_FLAGS", (*rclone._FLAGS, "--dir-cache-time=1h", "--low-level-retries=1"))


@pytest.fixture
def no_old_versions(drive: Drive, monkeypatch: pytest.MonkeyPatch) -> None:
    async def versions(path: str) -> list[Item]:
        return [await drive.node.tree.stat(path)]

    monkeypatch.setattr(drive.node.tree, "versions", versions)


other_lengths = pytest.mark.parametrize("later", [b"new, and much longer", b"new"], ids=["longer", "shorter"])


@needs_fuse
@other_lengths
@pytest.mark.parametrize("mode", ["rb", "r+b"])
async def test_a_file_replaced_since_it_was_listed_is_read_and_appended_to_as_it_was(
    mount: PoolMount, drive: Drive, folder: Path, later: bytes, mode: str, listed_once: None
) -> None:
    path = await list_then_replace(mount, drive, folder, later)
    assert await asyncio.to_thread(read, path, mode) == b"the old"
    await asyncio.to_thread(append, path)
    assert await stored_after(later, mount, drive) == b"the old+"


@needs_fuse
@pytest.mark.parametrize("mode", ["rb", "r+b"])
@pytest.mark.release
async def test_a_file_that_grew_is_not_read_in_part_when_the_listed_version_is_gone(
    mount: PoolMount, drive: Drive, folder: Path, mode: str, listed_once: None, no_old_versions: None
) -> None:
    path = await list_then_replace(mount, drive, folder, b"new, and much longer")
    with pytest.raises(OSError, match="Input/output error"):
        await asyncio.to_thread(read, path, mode)
    await asyncio.to_thread(mount.stop)


@needs_fuse
@pytest.mark.release
async def test_a_change_to_a_file_that_cannot_be_read_is_named(
    mount: PoolMount, drive: Drive, folder: Path, listed_once: None, no_old_versions: None
) -> None:
    await asyncio.to_thread(append, await list_then_replace(mount, drive, folder, b"new, and much longer"))
    async with asyncio.timeout(LIMIT_SECONDS):
        while not (failures := mount.new_failures()):
            await asyncio.sleep(0.1)
    await asyncio.to_thread(mount.stop)
    assert "the change may be lost" in failures["a"]
    assert (await drive.ask("GET", "/a")).body == b"new, and much longer"


@needs_fuse
@other_lengths
@pytest.mark.release
async def test_a_replaced_file_is_read_whole_and_appended_to_once_it_is_listed_again(
    mount: PoolMount, drive: Drive, folder: Path, later: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rclone, "_FLAGS", (*rclone._FLAGS, "--dir-cache-time=1s"))
    path = await list_then_replace(mount, drive, folder, later)
    await until(lambda: asyncio.to_thread(os.path.getsize, path), equals=len(later), pause_seconds=0.1)
    assert await asyncio.to_thread(read, path) == later
    await asyncio.to_thread(append, path)
    assert await stored_after(later, mount, drive) == later + b"+"


@needs_fuse
@pytest.mark.parametrize(
    ("flag", "left"), [(os.O_APPEND, bytes(7) + b"+mine, too"), (os.O_TRUNC, b"+mine, too")], ids=["append", "rewrite"]
)
@pytest.mark.parametrize("later", [b"the old", b"new, and much longer", None])
async def test_a_change_that_a_crash_has_cut_off_is_set_aside_and_mixed_with_no_version(
    mount: PoolMount, drive: Drive, folder: Path, flag: int, left: bytes, later: bytes | None
) -> None:
    def write_and_crash() -> None:
        descriptor = os.open(folder / "a", os.O_WRONLY | flag)
        os.write(descriptor, b"+")
        os.write(descriptor, b"mine, too")
        assert mount._process is not None
        mount._process.kill()
        mount._process.wait()
        with pytest.raises(OSError, match="not connected"):
            os.close(descriptor)

    await drive.ask("PUT", "/a", b"the old")
    await asyncio.to_thread(start, mount, drive)
    await asyncio.to_thread(write_and_crash)
    if later is None:
        await drive.ask("DELETE", "/a")
    elif later != b"the old":
        await drive.ask("PUT", "/a", later)
    assert {name: place.read_bytes() for name, place in mount.cache.set_aside_unfinished()} == {"a": left}
    assert not mount.unsaved()
    await asyncio.to_thread(start, mount, drive)
    assert await asyncio.to_thread(lambda: [each.read_bytes() for each in folder.iterdir()]) == [later] * bool(later)
    await asyncio.to_thread(mount.stop)


@needs_fuse
@pytest.mark.release
async def test_a_read_only_mount_uses_no_copy_that_an_earlier_mount_has_left(
    mount: PoolMount, drive: Drive, folder: Path, tmp_path: Path
) -> None:
    await drive.ask("PUT", "/a", b"the old")
    await asyncio.to_thread(start, mount, drive)
    await asyncio.to_thread((folder / "a").write_bytes, b"")
    assert await stored_after(b"the old", mount, drive) == b""
    await drive.ask("PUT", "/a", b"new")
    read_only = pool_mount(folder, tmp_path, is_read_only=True)
    try:
        await asyncio.to_thread(start, read_only, drive)
        assert await asyncio.to_thread(read, folder / "a") == b"new"
    finally:
        await asyncio.to_thread(read_only.stop)


def leave_unsaved(cache: Cache, names: list[str]) -> None:
    note = json.dumps({"Dirty": True, "Size": 1, "Fingerprint": "0,", "Rs": [{"Pos": 0, "Size": 1}]})
    for name in names:
        for path, text in ((cache.files / name, "x"), (cache.folder / "vfsMeta/ralnode" / name, note)):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)


@needs_fuse
@pytest.mark.release
async def test_a_mount_has_time_to_take_up_the_files_that_the_last_one_has_left(
    mount: PoolMount, drive: Drive, monkeypatch: pytest.MonkeyPatch
) -> None:
    leave_unsaved(mount.cache, [str(number) for number in range(60)])
    monkeypatch.setattr(rclone, "START_SECONDS_MAX", 0)
    await asyncio.to_thread(start, mount, drive)
    async with asyncio.timeout(LIMIT_SECONDS):
        while len(await drive.node.tree.list("")) < 60:
            await asyncio.sleep(0.1)
    await asyncio.to_thread(mount.stop)
    assert (await drive.ask("GET", "/59")).body == b"x"


@needs_fuse
@pytest.mark.release
def test_a_read_only_mount_does_not_wait_for_what_a_writable_one_has_left(
    mount: PoolMount, folder: Path, tmp_path: Path
) -> None:
    leave_unsaved(mount.cache, ["a"])
    assert not pool_mount(folder, tmp_path, is_read_only=True).unsaved()
    assert mount.unsaved() == ["a"]


@pytest.mark.release
def test_a_folder_may_be_renamed_while_unsaved_files_are_counted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def gone_just_now(path):
        if Path(path).name == "old":
            raise FileNotFoundError(path)
        return scandir(path)

    cache, scandir = Cache(tmp_path), os.scandir
    leave_unsaved(cache, ["old/a", "other/b"])
    with monkeypatch.context() as patch:
        patch.setattr(os, "scandir", gone_just_now)
        assert cache.unsaved() == ["other/b"]


@needs_fuse
@pytest.mark.release
async def test_two_spellings_of_a_name_are_two_files(mount: PoolMount, drive: Drive, folder: Path) -> None:
    """rclone 1.73 takes them for one unless it is told."""
    names = ["caf\u00e9", "cafe\u0301"]
    await asyncio.to_thread(start, mount, drive)
    for name in names:
        await asyncio.to_thread((folder / name).write_bytes, name.encode())
    assert await asyncio.to_thread(read, folder / names[0]) == names[0].encode()
    assert sorted(await asyncio.to_thread(os.listdir, folder)) == sorted(names)
    await asyncio.to_thread(mount.stop)


@needs_fuse
@pytest.mark.release
def test_a_drive_that_does_not_answer_is_no_mount(mount: PoolMount, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ralnode_command_mount.rclone.process.START_SECONDS_MAX", 0.3)
    with pytest.raises(UnavailableError, match="does not answer"):
        mount.start("http://127.0.0.1:1/", "ann", SECRET)

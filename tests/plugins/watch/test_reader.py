"""The reader stores a user's private files as that user, and gives the node nothing else."""

import os
import random
import signal
import socket
import subprocess
import tempfile
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path

import pytest
from pools.home_nodes import Home, know_each_other
from pools.watch_lab import Lab, watch_lab
from services.reader_process import ANNA, NODE, OTTO, ReaderProcess, write_as
from waits import until, wait_for

from ralnode.api import RefusedError
from ralnode.api.problems import WATCH_FAILED
from ralnode.engine.blockmap.block_rows import LINKED
from ralnode.files.ingest.file_index import Presence
from ralnode.internal.system import reader_protocol as protocol
from ralnode.namespace.model.rows import decode_facts
from ralnode_watch.files import MissingError
from ralnode_watch.messages import WatchParams
from ralnode_watch.privacy import WithheldError
from ralnode_watch.problems import problems_of
from ralnode_watch.reader.client import ReaderConnection, ReaderError, ReaderFiles
from ralnode_watch.registry import FolderRegistry

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]
PEM = b"-----BEGIN OPENSSH PRIVATE KEY-----\n"


@contextmanager
def running_reader(node_uid=0):
    with tempfile.TemporaryDirectory() as place:
        Path(place).chmod(0o755)
        reader = ReaderProcess(Path(place, "socket"), Path(place, "ralnode.grants"), node_uid).start()
        try:
            yield reader
        finally:
            reader.stop()


@pytest.fixture(scope="module")
def reader():
    with running_reader() as started:
        yield started


@pytest.fixture
def annas(lab, reader):
    os.chown(lab.path, ANNA, ANNA)
    lab.path.chmod(0o700)
    reader.grant(lab.path)
    lab.reader = reader.address
    lab.start(is_new=True)
    return lab


@pytest.fixture
def folder(tmp_path, reader):
    write_as(ANNA, tmp_path, {"folder/in/file": b"inside", "outside/file": b"outside"})
    reader.grant(tmp_path / "folder")
    return tmp_path / "folder"


@pytest.fixture
def connection(reader, folder):
    with closing(ReaderConnection(reader.address, folder)) as made:
        yield made


def read(connection, path):
    with os.fdopen(connection.ask("open", path)[1], "rb") as file:
        return file.read()


async def test_private_files_are_stored_and_no_permission_changes(annas):
    files = {"diary": b"1", "d/large": random.Random(1).randbytes(3_000_000), "d/empty": b""}
    write_as(ANNA, annas.path, files | {"d/x.tmp": b"", "d/.ralignore": b"*.tmp\n.ralignore"})
    (annas.path / "link").symlink_to("/etc/passwd")
    os.lchown(annas.path / "link", ANNA, ANNA)
    before = {each: each.lstat().st_ctime_ns for each in annas.path.rglob("*")}
    await annas.settle()
    rows = await annas.rows()
    assert await annas.pool() == files
    assert (decode_facts(rows["diary"].facts).mode, decode_facts(rows["link"].facts).target) == (0o600, "/etc/passwd")
    assert {each: each.lstat().st_ctime_ns for each in annas.path.rglob("*")} == before
    assert any("stored as a link" in line for line in annas.warnings())
    await until(annas.node.engine.is_listed)
    assert not annas.node.engine.table.count(LINKED), "the node could not open a linked file"


async def test_saves_and_renames_are_seen_at_once_in_directories_that_only_the_owner_may_enter(annas):
    write_as(ANNA, annas.path, {"d/passwords": b"0", os.fsdecode(b"d/\xf6"): b"odd"})
    await annas.settle()
    for text in (b"1", b"2"):
        write_as(ANNA, annas.path, {"d/new": text})
        (annas.path / "d/new").replace(annas.path / "d/passwords")
        await annas.settle()
    assert len(await annas.versions("d/passwords")) == 3
    (annas.path / "d").rename(annas.path / "e")
    await annas.settle()
    pool = await annas.pool()
    assert (pool["e/passwords"], len(pool), annas.left_out()) == (b"2", 2, {})
    assert not annas.watcher.state().polling_reason


async def test_keys_and_other_users_files_are_listed_until_they_are_asked_for(annas, reader):
    keys = {".ssh/id": b"k", "d/.gnupg/key": b"k", ".netrc": b"k", "server.key": PEM}
    ottos = {"ottos": b"o", "his/file": b"o"}
    write_as(ANNA, annas.path, keys | {"mine": b"m"})
    write_as(OTTO, annas.path, ottos)
    write_as(OTTO, annas.path, {"public": b"p"}, 0o644)
    await annas.settle()
    assert await annas.pool() == {"mine": b"m"}
    assert annas.left_out() == {
        **dict.fromkeys([".ssh", "d/.gnupg", ".netrc", "server.key"], "private key"),
        **dict.fromkeys(["ottos", "his", "public"], "other user"),
    }
    assert not list(problems_of(annas.watcher, annas.watcher.state()))

    reader.grant(annas.path, includes_other_users=True)
    await annas.settle()
    assert await annas.pool() == {"mine": b"m", "public": b"p"}
    assert annas.left_out()["ottos"] == annas.left_out()["his"] == "unreadable"

    reader.grant(annas.path, includes_private_keys=True, includes_other_users=True, overrides_permissions=True)
    await annas.settle()
    assert (await annas.pool(), annas.left_out()) == (keys | ottos | {"mine": b"m", "public": b"p"}, {})


@pytest.mark.parametrize("fault", ["down", "hangs", "killed while it scans", "killed while it reads"])
async def test_a_failing_reader_shows_in_the_status_and_never_as_deleted_files(lab, monkeypatch, fault):
    with running_reader() as reader:
        os.chown(lab.path, ANNA, ANNA)
        write_as(ANNA, lab.path, {"d/a": b"a"})
        reader.grant(lab.path)
        lab.reader = reader.address
        lab.start(is_new=True)
        await lab.settle()
        write_as(ANNA, lab.path, {"d/a": b"edited"})
        with monkeypatch.context() as patch:
            if fault == "down":
                reader.stop()
            elif fault == "hangs":
                reader.signal(signal.SIGSTOP)
                patch.setattr(lab.watcher.files._reader, "_address", replace(reader.address, answer_seconds=0.05))
            else:
                name = "lstat" if "scans" in fault else "_open"
                call = getattr(ReaderFiles, name)
                patch.setattr(ReaderFiles, name, lambda *arguments: (reader.stop(), call(*arguments))[1])
            for _ in range(3):
                await lab.settle()
        (problem,) = problems_of(lab.watcher, lab.watcher.state())
        assert problem.kind == WATCH_FAILED and "ralnode-reader" in problem.text
        assert lab.node.file_index.get(lab.folder.index_key, b"d/a").presence is Presence.HERE
        reader.stop()
        reader.start()
        await lab.settle()
        assert (await lab.pool(), list(problems_of(lab.watcher, lab.watcher.state()))) == ({"d/a": b"edited"}, [])


async def test_a_folder_without_a_grant_is_read_directly(lab, reader):
    lab.reader = reader.address
    lab.start(is_new=True)
    await lab.store({"a": b"a"})
    assert (await lab.pool(), lab.watcher.grant) == ({"a": b"a"}, None)


@pytest.mark.parametrize(("overrides", "capabilities"), [(False, 0), (True, 4)])
def test_the_reading_process_is_the_owners_and_has_the_folder_as_its_root(reader, folder, overrides, capabilities):
    reader.grant(folder, overrides_permissions=overrides)
    wait_for(lambda: not reader.children())
    with closing(ReaderConnection(reader.address, folder)) as connection:
        assert read(connection, b"in/file") == b"inside"
        (child,) = reader.children()
        status = dict(line.split(":", 1) for line in Path(f"/proc/{child}/status").read_text().splitlines())
        assert status["Uid"].split() == status["Gid"].split() == [str(ANNA)] * 4
        assert (int(status["CapPrm"], 16), status["Groups"].split()) == (capabilities, [])
        assert Path(f"/proc/{child}/root").samefile(folder)
        connection.release()
        wait_for(lambda: not reader.children())


@pytest.mark.parametrize(
    "path", [b"../outside/file", b"in/../../outside/file", b"/in/file", b"in/.", b"in\0/file", b""]
)
def test_a_path_that_does_not_lead_straight_down_is_refused(connection, path):
    with pytest.raises(ReaderError, match="malformed"):
        read(connection, path)


def test_links_special_files_and_directories_are_not_opened(connection, folder):
    for name, target in {"up": "../outside", "far": folder.parent / "outside/file", "near": "in/file"}.items():
        (folder / name).symlink_to(target)
    (folder / ".ralignore").symlink_to("in/file")
    os.mkfifo(folder / "pipe")
    for action, path in [
        *(("open", path) for path in (b"up/file", b"far", b"near", b"pipe", b"in")),
        ("list", b"up"),
        ("open ignore file", b""),
    ]:
        with pytest.raises(OSError, match=r"not a file|Not a directory|symbolic link"):
            connection.ask(action, path)


def test_the_reader_itself_withholds_what_was_not_granted(connection, folder):
    write_as(ANNA, folder, {".ssh/id": b"k", "key": PEM, "node/cluster.secret": b"s", "node/storage.lock": b""})
    write_as(OTTO, folder, {"ottos": b"o"}, 0o644)
    for action, path in [("list", b".ssh"), *(("open", each) for each in (b".ssh/id", b"key", b"ottos", b"node/x"))]:
        with pytest.raises(WithheldError):
            connection.ask(action, path)


def test_patterns_that_vanish_after_the_listing_do_not_make_their_directory_missing(reader, folder):
    with closing(ReaderFiles(reader.address, folder, reader.grant(folder))) as files:
        assert files.read_ignore_file(b"in") == b""


def test_a_swapped_folder_is_refused_and_an_unmounted_one_is_missing(connection, folder):
    folder.rename(folder.with_name("away"))
    with pytest.raises(MissingError):
        connection.reconnect()
    folder.symlink_to("outside")
    with pytest.raises(ReaderError, match="a link"):
        connection.reconnect()
    folder.unlink()
    folder.mkdir()
    with pytest.raises(MissingError):
        connection.reconnect()
    (folder / "roots").touch()
    with pytest.raises(ReaderError, match="no longer belongs to anna"):
        connection.reconnect()


def test_a_mount_is_entered_only_if_it_was_granted(connection, reader, folder):
    if subprocess.run(["mount", "--bind", folder.with_name("outside"), folder / "in"], check=False).returncode:
        pytest.skip("this machine allows no mounts")
    try:
        with pytest.raises(WithheldError, match="mounted"):
            read(connection, b"in/file")
        reader.grant(folder, mounts=["in"])
        connection.release()
        assert read(connection, b"in/file") == b"outside"
    finally:
        subprocess.run(["umount", "--lazy", folder / "in"], check=True)


def test_only_a_folder_that_root_has_granted_is_opened(reader, folder):
    for address, path in [
        (reader.address, folder.with_name("outside")),
        (reader.address, folder / "in"),
        (replace(reader.address, grants=Path("other.grants")), folder),
    ]:
        with pytest.raises(ReaderError, match="root has not opened it"):
            ReaderConnection(address, path).reconnect()
    reader.address.grants.chmod(0o666)
    with pytest.raises(ReaderError, match="others than root"):
        ReaderConnection(reader.address, folder).reconnect()


@pytest.mark.parametrize("data", [b"\xff\xff\xff\xff", b"\0\0\0\2[]", b"\0\0\0\2{}", b"\0\0\0\1\xff"])
def test_a_malformed_message_ends_only_its_connection(reader, connection, data):
    with socket.socket(socket.AF_UNIX) as raw:
        raw.connect(str(reader.address.socket))
        raw.sendall(data)
        assert "malformed" in protocol.receive(raw, 1000)[0]["refused"]
    assert read(connection, b"in/file") == b"inside"


def test_only_the_nodes_user_is_answered_and_it_needs_no_rights_of_its_own(folder):
    def read_as(uid):
        os.seteuid(uid)
        try:
            with closing(ReaderConnection(reader.address, folder)) as connection:
                return read(connection, b"in/file")
        finally:
            os.seteuid(0)

    with running_reader(NODE) as reader:
        reader.grant(folder)
        reader.address.socket.chmod(0o666)
        assert read_as(NODE) == b"inside"
        for uid in (ANNA, OTTO, 0):
            with pytest.raises(ReaderError, match="has stopped"):
                read_as(uid)


async def test_a_request_to_the_node_cannot_widen_a_grant(lab, reader, folder):
    registry = FolderRegistry(lab.node)
    registry.reader = reader.address
    with pytest.raises(RefusedError, match="root decides"):
        await registry.add(WatchParams(str(folder), private_keys=True))
    assert not lab.node.watchers


@pytest.mark.release(reason="a failure would refuse a write, and lose nothing")
async def test_a_file_larger_than_this_machine_goes_to_its_peers(tmp_path, reader):
    home, film = Home(tmp_path), random.Random(1).randbytes(24_000_000)
    async with home.node("laptop", "20 MB") as laptop, home.node("nas") as nas, home.node("attic") as attic:
        await until(lambda: know_each_other(laptop, nas, attic))
        write_as(ANNA, tmp_path, {"watched/film": film})
        lab = Lab(laptop, tmp_path)
        lab.reader = reader.address
        reader.grant(lab.path)
        lab.start(is_new=True)
        try:
            await lab.settle()
            assert (lab.watcher.left_out(), await lab.pool() == {"film": film}) == ([], True)
        finally:
            lab.stop()


async def test_a_file_that_is_renamed_or_gets_another_mode_needs_no_room_a_second_time(tmp_path, reader):
    write_as(ANNA, tmp_path, {"watched/film": random.Random(1).randbytes(24_000_000)})
    async with watch_lab(tmp_path, "40 MB") as lab:
        lab.reader = reader.address
        reader.grant(lab.path)
        lab.start(is_new=True)
        await lab.settle()
        (lab.path / "film").chmod(0o400)
        await lab.settle()
        assert (lab.watcher.left_out(), decode_facts((await lab.rows())["film"].facts).mode) == ([], 0o400)
        (lab.path / "film").rename(lab.path / "movie")
        await lab.settle()
        assert (lab.watcher.left_out(), await lab.pool() == {"movie": (lab.path / "movie").read_bytes()}) == ([], True)

        before = (lab.path / "movie").stat()
        with (lab.path / "movie").open("r+b") as file:
            file.write(b"other content under the same size and date")
        os.utime(lab.path / "movie", ns=(before.st_atime_ns, before.st_mtime_ns))
        await lab.settle()
        assert lab.left_out() or (await lab.pool())["movie"].startswith(b"other content")


def test_an_open_connection_obeys_each_change_of_its_grant(reader, connection, folder):
    write_as(ANNA, folder, {".ssh/id": b"k"})
    reader.grant(folder, includes_private_keys=True)
    assert read(connection, b".ssh/id") == b"k"
    reader.grant(folder.with_name("outside"))
    assert read(connection, b".ssh/id") == b"k", "the grant of another folder does not disturb it"
    reader.grant(folder)
    with pytest.raises(WithheldError):
        read(connection, b".ssh/id")
    reader.address.grants.unlink()
    with pytest.raises(ReaderError, match="root has not opened it"):
        read(connection, b"in/file")


@pytest.mark.parametrize(("owner", "data", "mode"), [(OTTO, b"secret", 0o644), (ANNA, PEM, 0o600)])
async def test_patterns_that_the_grant_withholds_are_not_read_and_their_directory_is_reported(annas, owner, data, mode):
    write_as(ANNA, annas.path, {"a": b"a", "d/secret": b"s"})
    write_as(owner, annas.path, {"d/.ralignore": data}, mode)
    await annas.settle()
    assert (await annas.pool(), annas.left_out()) == ({"a": b"a"}, {"d": "unreadable"})
    assert ".ralignore" in annas.watcher.left_out()[0].detail

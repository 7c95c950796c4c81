"""An open file follows a rename of a folder above it. So do the other changes of a mount for SMB, if rights have moved."""

import errno
import os
import stat
from contextlib import ExitStack, contextmanager

import pytest
from mounting.clients import MIB, RawMount, contents, fails_with, opened, wait_until_known, write_synced
from mounting.mounts import Mount, needs_fuse
from pools.home_nodes import Home
from pools.spawned_pool import Pool
from waits import wait_for

from ralnode.namespace.model.encodings import SHARES
from ralnode.namespace.model.shares import Share, write_share
from ralnode.namespace.renames.rights import Followers, effect_of, grantees_in
from ralnode_command_mount import messages
from ralnode_command_mount.client.connection import NodeConnection, NodeRefusal
from ralnode_command_mount.node.server import MountServer
from ralnode_command_mount.node.validation import check_values

pytestmark = pytest.mark.slow

FILE = messages.Attributes(stat.S_IFREG | 0o644, 1)


@contextmanager
def connected(node):
    with RawMount(node) as raw:
        raw.ask(messages.Hello("", False, messages.FEATURES))
        yield raw


def names(node, folder):
    with connected(node) as raw:
        code, answer = raw.ask(messages.List(folder))
        return None if code else [entry[0] for entry in answer[0]]


def put(node, path, content=b"text"):
    """Store a file without the kernel, as another mount would."""
    with connected(node) as raw:
        assert raw.ask(messages.Commit(1, path, FILE, len(content)), content)[0] == 0


def rename(node, old, new):
    node.ask("mv", old=old, new=new)


@needs_fuse
@pytest.mark.parametrize("renamer", ["mv", "another machine"])
def test_open_files_become_the_next_versions_in_the_renamed_folder(home, name, renamer):
    node, old = home.here.node, home.here / name / "old"
    (old / "deep").mkdir(parents=True)
    (old / "deep/idle").write_bytes(b"first")
    with opened(old / "deep/idle") as idle, opened(old / "film", "wb") as film, opened(old / "new", "wb") as new:
        write_synced(film, 0, b"a" * 2 * MIB)
        new.write(b"text")
        if renamer == "mv":
            rename(node, f"{name}/old", f"{name}/moved")
        else:
            wait_until_known(home.there.node, f"{name}/old/film", node)
            (home.there / name / "old").rename(home.there / name / "moved")
            wait_for(lambda: names(node, name) == ["moved"])
        os.fchmod(idle.fileno(), 0o600)
        write_synced(idle, 0, b"F")
        write_synced(film, 2 * MIB, b"b")
        rename(node, f"{name}/moved", f"{name}/last")
        write_synced(film, 2 * MIB + 1, b"c")
    assert names(node, name) == ["last"]
    assert node.read(f"{name}/last") == {"deep/idle": b"First", "film": b"a" * 2 * MIB + b"bc", "new": b"text"}
    assert stat.S_IMODE((home.here / name / "last/deep/idle").stat().st_mode) == 0o600


@needs_fuse
def test_a_file_that_is_opened_after_the_old_name_was_made_again_belongs_to_the_new_folder(home, name):
    node, old = home.here.node, home.here / name / "old"
    old.mkdir()
    (old / "log").write_bytes(b"one")
    with opened(old / "log") as earlier, opened(old / "secret", "wb") as secret:
        earlier.write(b"O")
        secret.write(b"text")
        rename(node, f"{name}/old", f"{name}/moved")
        put(node, f"{name}/old/log", b"one")
        with opened(old / "log") as later:
            write_synced(later, 2, b"E")
        assert contents(old) == {"log": b"onE"}
    assert node.read(name) == {"old/log": b"onE", "moved/log": b"One", "moved/secret": b"text"}


@needs_fuse
def test_a_conflict_copy_is_made_in_the_renamed_folder_and_is_written_again(home, name):
    node, old = home.here.node, home.here / name / "old"
    old.mkdir()
    with opened(old / "note", "wb") as note:
        rename(node, f"{name}/old", f"{name}/moved")
        put(node, f"{name}/moved/note", b"theirs")
        put(node, f"{name}/old/other")
        write_synced(note, 0, b"mine")
        write_synced(note, 4, b" too")
        assert contents(old) == {"other": b"text"}
    assert sorted(node.read(f"{name}/moved").values()) == [b"mine too", b"theirs"]


@needs_fuse
def test_the_renames_of_the_mount_itself_count_once_and_also_lead_into_a_wastebasket(home, name):
    node, top = home.here.node, home.here / name
    for folder in ("a", "b", "c"):
        (top / folder).mkdir()
    with opened(top / "a/f", "wb") as file:
        (top / "b").rename(top / "x")
        (top / "a").rename(top / "b")
        write_synced(file, 0, b"1")
        (top / "b/f").rename(top / "c/g")
        write_synced(file, 1, b"2")
        (top / "c").rename(top / ".Trash")
        write_synced(file, 2, b"3")
        assert node.read(name) == {".Trash/g": b"123"}
        rename(node, f"{name}/.Trash", f"{name}/back")
        write_synced(file, 3, b"4")
    assert node.read(name) == {"back/g": b"1234"}


@needs_fuse
def test_renaming_the_new_folder_of_the_old_name_does_not_take_an_earlier_file_along(home, name):
    node, top = home.here.node, home.here / name
    (top / "a").mkdir()
    with opened(top / "a/f", "wb") as file:
        rename(node, f"{name}/a", f"{name}/b")
        put(node, f"{name}/a/other")
        (top / "a").rename(top / "c")
        file.write(b"mine")
    assert node.read(name) == {"b/f": b"mine", "c/other": b"text"}


@needs_fuse
def test_an_open_file_does_not_follow_a_move_into_a_wastebasket_that_is_made_elsewhere(home, name):
    (home.here / name / "a").mkdir()
    with opened(home.here / name / "a/f", "wb") as file:
        rename(home.here.node, f"{name}/a", f"{name}/.Trash")
        file.write(b"mine")
    assert home.here.node.read(name) == {"a/f": b"mine"}


@needs_fuse
@pytest.mark.parametrize("is_renamed", [True, False], ids=["renamed", "deleted"])
def test_a_program_does_not_make_its_working_folder_again_without_its_permissions(home, name, is_renamed):
    node, private, outside = home.here.node, home.here / f"{name}/private", home.here / f"{name}/outside"
    private.mkdir(0o700)
    outside.write_text("secret")
    with ExitStack() as stack:
        folder = os.open(private, os.O_DIRECTORY)
        stack.callback(os.close, folder)
        if is_renamed:
            rename(node, f"{name}/private", f"{name}/renamed")
        else:
            node.ask("rm", path=f"{name}/private")
        for create in (
            lambda: os.close(os.open("file", os.O_CREAT | os.O_WRONLY, dir_fd=folder)),
            lambda: os.mkdir("folder", dir_fd=folder),
            lambda: os.symlink("target", "link", dir_fd=folder),
            lambda: os.rename(outside, "moved", dst_dir_fd=folder),
        ):
            with fails_with(errno.ESTALE):
                create()
    assert names(node, name) == (["outside", "renamed"] if is_renamed else ["outside"])


@needs_fuse
def test_a_confined_mount_follows_its_own_folder_also_after_a_restart_but_no_move_out_of_it():
    with Pool() as pool:
        node = pool.machine("attic").start()
        put(node, "top/app/sub/first")
        with Mount(node, "--folder=top/app") as mount, opened(mount / "log", "wb") as log:
            with opened(mount / "sub/kept", "wb") as kept:
                rename(node, "top/app/sub", "top/outside")
                kept.write(b"kept")
            rename(node, "top/app", "top/renamed")
            write_synced(log, 0, b"1")
            node.stop()
            node.start()
            write_synced(log, 1, b"2")
        assert node.read("top") == {"outside/first": b"text", "renamed/log": b"12", "renamed/sub/kept": b"kept"}


@needs_fuse
def test_an_open_file_follows_the_renames_from_before_and_after_a_crash_of_the_node():
    with Pool() as pool:
        node = pool.machine("attic").start()
        put(node, "top/a/first")
        rename(node, "top/a", "top/earlier")
        put(node, "top/a/second")
        with Mount(node) as mount, opened(mount / "top/a/letter", "wb") as letter:
            rename(node, "top/a", "top/b")
            node.kill()
            node.start()
            rename(node, "top/b", "top/c")
            write_synced(letter, 0, b"mine")
        assert node.read("top") == {"earlier/first": b"text", "c/second": b"text", "c/letter": b"mine"}


@needs_fuse
def test_a_mount_for_smb_goes_on_writing_in_its_renamed_folder(home, name):
    node, old, new = home.here.node, f"{name}/family", f"{name}/Household"
    put(node, f"{old}/first")
    node.ask("smb_shares", shares=[{"name": "family", "first_folder": old, "folder": old}])
    with Mount(node, f"--folder={old}", name="smb", env={"MOUNT_FOR_SMB": "1"}) as mount:
        with opened(mount / "film.part", "wb") as film:
            write_synced(film, 0, b"a" * 2 * MIB)
            node.ask("mv", old=old, new=new, with_rights=True)
            film.write(b"b")
            (mount / "film.part").rename(mount / "film")
            write_synced(film, 1, b"c")
        (mount / "later").mkdir()
    assert (names(node, name), names(node, new)) == (["Household"], ["film", "first", "later"])
    assert node.read(f"{new}/film") == b"bc" + b"a" * (2 * MIB - 2)


class Served:
    """A node in this process, with its socket for mounts."""

    def __init__(self, node, socket):
        self.node, self.socket, self.mounts = node, socket, []

    async def connect(self, folder="", **options):
        self.mounts.append(NodeConnection(lambda: self.socket, messages.Hello(folder, False, **options)))
        await self.mounts[-1].connect()
        return self.mounts[-1]

    async def put(self, path):
        await (await self.connect()).ask(messages.Commit(1, path, FILE, 0))

    async def share(self, folder):
        await self.node.namespace.change(
            lambda batch: write_share(batch, f"{SHARES}/{folder}", Share("00", folder, folder))
        )

    async def move(self, old, new, followers=Followers.EVERYBODY):
        def work(batch):
            batch.move(old, new, effect=effect_of(batch.table, grantees_in(batch.table), old, new, followers))

        await self.node.namespace.change(work)

    async def files(self):
        return await self.node.namespace.read(lambda txn: sorted(path for path, _ in txn.everything("")))


@pytest.fixture
async def served():
    with Pool() as pool:
        folder = pool.machine("attic").folder
        async with Home(folder).node("data", "400 MB") as node:
            server = MountServer(node, folder / "s.fs")
            await server.listen()
            found = Served(node, folder / "s.fs")
            yield found
            for mount in found.mounts:
                mount.close()
            await server.close()


async def anchor_of(mount, path):
    return messages.Located.from_wire((await mount.ask(messages.Locate(path))).value).anchor


async def test_other_changes_over_smb_follow_only_rights_and_only_until_the_old_name_is_used_again(served):
    for folder in ("shared", "plain"):
        await served.put(f"{folder}/first")
    await served.share("shared")
    smb, ordinary = await served.connect(follows_renames=True), await served.connect()
    await served.move("shared", "Shared 2")
    await served.move("plain", "Plain 2")
    await smb.ask(messages.Make("plain/stays", FILE))
    await smb.ask(messages.Make("shared/follows", FILE))
    anchor = await anchor_of(smb, "shared/open")
    with pytest.raises(NodeRefusal) as refused:
        await smb.ask(messages.Rename("plain/stays", "shared/first", True))
    assert refused.value.errno == errno.EEXIST  # the program could not see what it would replace
    await ordinary.ask(messages.Make("shared/other", FILE))
    await smb.ask(messages.Make("shared/later", FILE))
    await smb.ask(messages.Commit(1, "shared/open", FILE, 0, anchor=anchor))
    followed = ["Shared 2/first", "Shared 2/follows", "Shared 2/open"]
    assert await served.files() == ["Plain 2/first", *followed, "plain/stays", "shared/later", "shared/other"]


async def test_a_share_that_stays_behind_or_begins_later_does_not_follow(served):
    for folder in ("a", "b"):
        await served.put(f"{folder}/first")
        await served.share(folder)
    left_behind = await served.connect("a", follows_renames=True)
    for_users = await served.connect(follows_renames=True, serves_smb_users=True)
    await served.move("a", "a2", Followers.USERS)
    await served.move("b", "b2")
    await for_users.ask(messages.Make("a/user", FILE))
    await left_behind.ask(messages.Make("own", FILE))
    await (await served.connect("b", follows_renames=True)).ask(messages.Make("own", FILE))
    assert await served.files() == ["a/own", "a2/first", "a2/user", "b/own", "b2/first"]


async def test_an_anchor_leads_a_confined_mount_to_no_foreign_folder(served):
    await served.put("private/first")
    mount = await served.connect("app")
    await mount.ask(messages.Commit(1, "f", FILE, 0, anchor=messages.Anchor("private", "", 0)))
    assert await served.files() == ["app/f", "private/first"]
    for anchor in (("app", "../private", 0), ("app", "", -1), ("", ".ralnode renames", 0), ("app", "\ud800", 0)):
        with fails_with(errno.EINVAL):
            check_values(messages.Commit(2, "f", FILE, 0, anchor=messages.Anchor(*anchor)))


@pytest.mark.parametrize("size_bytes", [0, 3 * MIB])
async def test_a_rename_in_the_middle_of_a_commit_is_followed(served, monkeypatch, size_bytes):
    await served.put("old/first")
    mount = await served.connect()
    anchor = await anchor_of(mount, "old/second")
    prepare, renames = type(served.node.namespace).prepare, [("old", "new")]

    async def rename_meanwhile(namespace, path):
        await prepare(namespace, path)
        if renames:
            await served.move(*renames.pop())

    monkeypatch.setattr(type(served.node.namespace), "prepare", rename_meanwhile)
    await mount.ask(messages.Commit(2, "old/second", FILE, size_bytes, anchor=anchor))
    assert await served.files() == ["new/first", "new/second"]

"""What is being written through a mount for SMB follows an administrator's rename of its folder."""

import errno
import stat
from contextlib import contextmanager

import pytest
from mounting.clients import MIB, RawMount, opened, write_synced
from mounting.mounts import Mount, needs_fuse
from pools.home_nodes import Home
from pools.spawned_pool import Pool

from ralnode_command_mount import messages
from ralnode_command_mount.client.connection import NodeConnection
from ralnode_command_mount.node.server import MountServer

pytestmark = pytest.mark.slow

FILE = messages.Attributes(stat.S_IFREG | 0o644, 1)


@pytest.fixture(scope="module")
def node():
    with Pool() as pool:
        yield pool.machine("attic").start()


@contextmanager
def connected(node, folder="", *, follows_renames=True):
    with RawMount(node) as raw:
        raw.ask(messages.Hello(folder, False, messages.FEATURES, follows_renames))
        yield raw


def commit(raw, path, draft=1):
    assert raw.ask(messages.Commit(draft, path, FILE, 4), b"text")[0] == 0


def rename(node, old, new):
    node.ask("mv", old=old, new=new, with_rights=True)


def names(node, folder):
    with connected(node) as raw:
        code, answer = raw.ask(messages.List(folder))
        return None if code else [entry[0] for entry in answer[0]]


@needs_fuse
def test_open_files_are_stored_in_the_renamed_folder(node):
    with Mount(node, "--folder=family", env={"MOUNT_FOR_SMB": "1"}) as mount:
        with opened(mount / "film", "wb") as film, opened(mount / "note", "wb") as note:
            write_synced(film, 0, b"a" * 2 * MIB)
            note.write(b"text")
            rename(node, "family", "Household")
            write_synced(film, 2 * MIB, b"b" * MIB)
        (mount / "later").mkdir()
    assert (names(node, "family"), names(node, "Household")) == (None, ["film", "later", "note"])
    assert node.read("Household") == {"film": b"a" * 2 * MIB + b"b" * MIB, "note": b"text"}


def test_once_the_old_name_is_used_again_only_earlier_drafts_follow(node):
    with connected(node) as raw, connected(node, follows_renames=False) as ordinary:
        commit(raw, "a/first")
        assert raw.ask(messages.Reserve(2, "a/open", 4, 4, 4))[0] == 0
        rename(node, "a", "b")
        commit(ordinary, "a/other")
        commit(raw, "a/open", draft=2)
        commit(raw, "a/later", draft=3)
    assert (names(node, "a"), names(node, "b")) == (["later", "other"], ["first", "open"])


def test_a_later_share_of_the_old_name_does_not_follow_and_a_move_replaces_nothing_unseen(node):
    with connected(node) as raw:
        commit(raw, "c/first")
        commit(raw, "outside", draft=2)
        rename(node, "c", "d")
        assert raw.ask(messages.Rename("outside", "c/first", True))[0] == errno.EEXIST
    with connected(node, "c") as stranger:
        commit(stranger, "own")
    assert (names(node, "c"), names(node, "d")) == (["own"], ["first"])


@pytest.mark.parametrize("size_bytes", [0, 3 * MIB])
async def test_a_rename_in_the_middle_of_a_commit_is_followed(monkeypatch, size_bytes):
    with Pool() as pool:
        folder = pool.machine("attic").folder
        async with Home(folder).node("data", "400 MB") as node:
            await (server := MountServer(node, folder / "s.fs")).listen()
            mount = NodeConnection(lambda: folder / "s.fs", messages.Hello("", False, follows_renames=True))
            await mount.ask(messages.Commit(1, "old/first", FILE, 0))
            prepare, renames = type(node.namespace).prepare, [("old", "new")]

            async def rename_meanwhile(namespace, path):
                await prepare(namespace, path)
                if renames:
                    paths = renames.pop()
                    await node.namespace.change(lambda batch: batch.move(*paths))

            monkeypatch.setattr(type(node.namespace), "prepare", rename_meanwhile)
            await mount.ask(messages.Commit(2, "old/second", FILE, size_bytes))
            assert (await node.tree.stat("new/second")).size_bytes == size_bytes
            assert (await mount.ask(messages.Stat("old"))).value is None
            mount.close()
            await server.close()

"""Permissions on their way from a disk through the pool and back."""

import errno
import io
import os
import tarfile

import pytest
from pools.home_nodes import Home
from pools.local_adds import add_path

from ralnode.api import Facts, PeerError
from ralnode.cli.download_writer import unpack
from ralnode.control.downloads import Downloads
from ralnode.dag.tar import write_tar
from ralnode.encoding import dagcbor
from ralnode.files.ingest import AddOptions
from ralnode.namespace.model.rows import decode_facts, encode_facts
from ralnode.protocol.frames import Frame, FrameReader, Tag, TransferEntry

MODES = {"d": 0o700, "d/key": 0o600, "d/plain": 0o644, "d/ro": 0o555, "d/ro/run": 0o750, "d/empty": 0o710}
FRAMES = [
    TransferEntry("", "directory", mode=0o750).encode(),
    TransferEntry("ro", "directory", mode=0o500).encode(),
    TransferEntry("ro/key", "file", 1, mode=0o4600).encode(),
    Frame(Tag.DATA, b"x"),
    Frame(Tag.FILE_END),
]


def make_files(top):
    for name in ("d/key", "d/plain", "d/ro/run"):
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_text(name)
    (top / "d/empty").mkdir()
    for name, mode in MODES.items():
        (top / name).chmod(mode)


@pytest.fixture(params=[pytest.param("watch", marks=pytest.mark.needs_plugin("watch")), "add"])
async def node(tmp_path, request):
    if request.param == "watch":
        from pools.watch_lab import watch_lab  # noqa: PLC0415 - the plugin may be absent

        async with watch_lab(tmp_path) as lab:
            make_files(lab.path)
            await lab.settle()
            yield lab.node
    else:
        async with Home(tmp_path).node("pi", "100 MB") as node:
            make_files(tmp_path / "local")
            await node.publish(await add_path(node.ingest, tmp_path / "local/d", AddOptions("d")))
            yield node


async def modes(node, reference="d"):
    data = b"".join([piece async for piece in write_tar(await node.api.open(reference), "d")])
    with tarfile.open(fileobj=io.BytesIO(data)) as tar:
        return {each.name: each.mode for each in tar}


async def put(tree, path, data):
    async def source():
        yield data

    return await tree.put(path, [await tree.stage(source())])


@pytest.mark.slow
async def test_modes_outlive_edits_moves_and_copies(node):
    tree = node.tree
    assert await modes(node) == await modes(node, "d@2999-01-01") == MODES
    assert (await put(tree, "d/key", b"edit")).facts.mode == 0o600
    await put(tree, "d/key.tmp", b"saved")
    await tree.move("d/key.tmp", "d/key")
    await tree.copy(await tree.set_facts("d/key", Facts(5)), "d/key", Facts(6))
    await tree.make_folder("d")
    await tree.set_facts("d", Facts(5))
    await tree.mark_folder("d/ro")
    await tree.copy(await tree.move("d", "e"), "f")
    assert await modes(node, "f") == MODES


@pytest.mark.slow
async def test_a_mode_does_not_keep_an_emptied_folder_in_s3_listings(node):
    await node.tree.delete("d/ro/run")
    assert (await node.tree.stat("d/ro")).is_vacant
    assert not (await node.tree.stat("d/empty")).is_vacant


def test_only_unusual_modes_are_appended_to_the_released_fields():
    assert encode_facts(Facts(5, mode=0o644)) == dagcbor.encode([5])
    assert encode_facts(Facts(5, mode=0)) == dagcbor.encode([5, False, "", "", "", [], 0])
    assert decode_facts(dagcbor.encode([5, False, "", "", "", [], "?"])) == Facts(5)


def test_unpacking_never_opens_a_private_file_to_others(tmp_path):
    def on_disk():
        return [each.stat().st_mode & 0o7777 for each in sorted(tmp_path.rglob("*"))]

    meanwhile = []
    unpack(FRAMES, tmp_path / "out", lambda _: meanwhile.extend(on_disk()))
    assert meanwhile == [0o700, 0o700, 0o600]
    assert on_disk() == [0o750, 0o500, 0o600]


def test_a_failure_leaves_no_read_only_folder_behind(tmp_path):
    with pytest.raises(PeerError):
        unpack([*FRAMES, TransferEntry("cut", "file", 1).encode()], tmp_path / "out", lambda _: None)
    assert not list(tmp_path.iterdir())


def test_a_file_system_without_modes_gets_the_files(tmp_path, monkeypatch):
    def refuse(*_):
        raise OSError(errno.EPERM, "not permitted")

    monkeypatch.setattr(os, "fchmod", refuse)
    refused = []
    unpack(FRAMES, tmp_path / "out", lambda _: None, mode_refused=refused.append)
    assert (tmp_path / "out/ro/key").read_bytes() == b"x"
    assert refused == ["ro", ""]


@pytest.mark.slow
async def test_undelete_brings_back_the_modes_of_folders(node):
    await node.tree.remove("d")
    await node.tree.restore("d")
    assert await modes(node) == MODES


class Recording(bytearray):
    """The body of an answer on the control socket."""

    async def begin(self, _media_type):
        pass

    async def end(self, data):
        self.extend(data)


@pytest.mark.slow
async def test_a_download_reaches_the_disk_with_its_modes(node, tmp_path):
    await Downloads(node).read({"ref": "d"}, None, answer := Recording())
    unpack(list(FrameReader().feed(answer))[:-1], tmp_path / "d", lambda _: None)
    unusual = {name: mode for name, mode in MODES.items() if mode != 0o644}
    assert {name: (tmp_path / name).stat().st_mode & 0o777 for name in unusual} == unusual


@pytest.mark.slow
@pytest.mark.needs_plugin("watch")
async def test_log_distinguishes_new_permissions_from_new_content(tmp_path):
    from pools.watch_lab import watch_lab  # noqa: PLC0415 - the plugin may be absent

    async with watch_lab(tmp_path) as lab:
        for data, mode in ((b"one", 0o644), (None, 0o600), (b"other", 0o640)):
            if data:
                lab.write("f", data)
            (lab.path / "f").chmod(mode)
            await lab.settle()
        answer = await lab.node.tree.history("f")
    assert [each.what for each in answer.versions] == ["changed", "changed", "added"]
    assert [each.is_mode_change for each in answer.versions] == [False, True, False]

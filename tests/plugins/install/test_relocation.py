"""A node moves whole or not at all, and at no moment can two copies of it run."""

from __future__ import annotations

import errno
import itertools
import os
import shlex
import shutil
import tempfile
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from ralnode.api import ConfigError, LocalError, NotFoundError, RefusedError, UnavailableError
from ralnode.api.limits import MIB
from ralnode.identity.data_dir import DataDir
from ralnode.identity.identity import open_identity, store_secret, stored_id
from ralnode.identity.move_marker import refuse_if_moved
from ralnode.internal.system.account import Owner
from ralnode_install import relocation
from ralnode_install.relocation import move_node

FILES = {"segments/000001.car": b"blocks", "index.db-wal": b"log", "pins.sqlite": b""}
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


class Killed(BaseException):
    pass


def make_node(folder: Path) -> bytes:
    (folder / "segments").mkdir(parents=True)
    for name, data in FILES.items():
        (folder / name).write_bytes(data)
    return open_identity(folder).id


def contents(folder: Path) -> dict[str, bytes]:
    return {name: (folder / name).read_bytes() for name in FILES if (folder / name).exists()}


def can_run(folder: Path) -> bool:
    """Judge by the key alone, as earlier releases do."""
    try:
        return stored_id(folder) is not None
    except ConfigError:
        return False


@pytest.fixture
def two_disks(monkeypatch: pytest.MonkeyPatch) -> None:
    link = os.link

    def within_a_folder(source: Path, target: Path, **options: Any) -> None:
        if source.parent != target.parent:
            raise OSError(errno.EXDEV, "another disk")
        link(source, target, **options)

    monkeypatch.setattr(os, "link", within_a_folder)


def is_killed_at(call_index: int, source: Path, target: Path) -> bool:
    """Move with every change to the disk failing from the given one on, so that no cleanup runs either."""
    calls = itertools.count()

    def mortal(function: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any, **options: Any) -> Any:
            if next(calls) >= call_index:
                raise Killed
            return function(*arguments, **options)

        return call

    with pytest.MonkeyPatch.context() as patch:
        for name in ("mkdir", "link", "replace", "unlink", "rmdir", "fsync", "pread"):
            patch.setattr(os, name, mortal(getattr(os, name)))
        try:
            move_node(source, target)
        except Killed:
            return True
    return False


@pytest.mark.slow
@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize("then", ["new", "old", "third"])
@pytest.mark.parametrize("disks", [1, 2])
def test_a_move_killed_at_any_point_can_be_finished_undone_or_redirected(
    tmp_path: Path, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, disks: int, then: str
) -> None:
    monkeypatch.setattr(os, "fsync", lambda descriptor: None)
    if disks == 2:
        request.getfixturevalue("two_disks")
    runnable = set()
    for call_index in itertools.count():
        old, new, final = (tmp_path / str(call_index) / name for name in ("old", "new", then))
        me, expected = make_node(old), dict(FILES)
        if not is_killed_at(call_index, old, new):
            break
        runnable.add((can_run(old), can_run(new)))
        if can_run(old):  # and it does run before the next attempt
            assert contents(old) == FILES
            (old / "index.db-wal").unlink()
            del expected["index.db-wal"]
        move_node(old, final)
        assert (stored_id(final), contents(final)) == (me, expected)
        assert not any(map(can_run, {old, new} - {final}))
    assert runnable == {(True, False), (False, False), (False, True)}


def test_a_finished_copy_is_offered_when_the_old_disk_dies(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def die(_path: Path) -> None:
        raise Killed

    old, new = tmp_path / "old", tmp_path / "new"
    me = make_node(old)
    with monkeypatch.context() as patch, pytest.raises(Killed):
        patch.setattr(shutil, "rmtree", die)
        move_node(old, new)
    shutil.rmtree(old)
    with pytest.raises(ConfigError, match="use the copy") as refusal:
        move_node(old, new)
    pending, key = shlex.split(str(refusal.value).rpartition(": mv ")[2])
    Path(pending).replace(key)
    assert (stored_id(new), contents(new)) == (me, FILES)


def test_the_old_folder_is_emptied_and_says_where_the_node_went(tmp_path: Path) -> None:
    make_node(tmp_path / "old")
    (tmp_path / "old/ballast.1").touch()
    move_node(tmp_path / "old", tmp_path / "new")
    assert not (tmp_path / "new/ballast.1").exists(), "a sparse copy would reserve nothing"
    assert {path.name for path in (tmp_path / "old").iterdir()} == {"identity.key", "lock"}
    with pytest.raises(ConfigError, match=f"has moved to {tmp_path}/new"), DataDir(tmp_path / "old"):
        pass


@pytest.mark.usefixtures("two_disks")
def test_holes_stay_holes_and_need_no_room(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    make_node(tmp_path / "old")
    with (tmp_path / "old/segments/000001.car").open("r+b") as file:
        file.seek(8 * MIB)
        file.write(os.urandom(MIB + 5))
        file.truncate(24 * MIB)
    before = contents(tmp_path / "old")
    monkeypatch.setattr(shutil, "disk_usage", lambda path: SimpleNamespace(free=MIB))
    with pytest.raises(RefusedError, match="larger disk"):
        move_node(tmp_path / "old", tmp_path / "new")
    assert can_run(tmp_path / "old") and not contents(tmp_path / "new")
    monkeypatch.setattr(shutil, "disk_usage", lambda path: SimpleNamespace(free=20 * MIB))
    move_node(tmp_path / "old", tmp_path / "new")
    assert contents(tmp_path / "new") == before
    assert (tmp_path / "new/segments/000001.car").stat().st_blocks * 512 < 2 * MIB


def test_a_node_is_not_moved_into_memory(tmp_path: Path) -> None:
    make_node(tmp_path)
    with tempfile.TemporaryDirectory(dir="/dev/shm") as target, pytest.raises(RefusedError, match="in memory"):
        move_node(tmp_path, Path(target))
    assert can_run(tmp_path)


def test_a_running_node_is_not_moved(tmp_path: Path) -> None:
    make_node(tmp_path / "old")
    with DataDir(tmp_path / "old"), pytest.raises(UnavailableError, match=f"process {os.getpid()}"):
        move_node(tmp_path / "old", tmp_path / "new")
    assert not (tmp_path / "new").exists()


@pytest.mark.parametrize(
    ("target", "reason"),
    [("other", "another node"), ("other/segments", "not empty"), ("old/below", "inside"), (".", "inside")],
)
def test_nothing_is_overwritten(tmp_path: Path, target: str, reason: str) -> None:
    nodes = {name: make_node(tmp_path / name) for name in ("old", "other")}
    with pytest.raises(RefusedError, match=reason):
        move_node(tmp_path / "old", tmp_path / target)
    for name, node in nodes.items():
        assert (stored_id(tmp_path / name), contents(tmp_path / name)) == (node, FILES)


def test_a_link_in_the_folder_is_named_and_not_followed(tmp_path: Path) -> None:
    make_node(tmp_path / "old")
    (tmp_path / "old/segments/more").symlink_to(tmp_path)
    with pytest.raises(RefusedError, match="segments/more"):
        move_node(tmp_path / "old", tmp_path / "new")


def test_a_node_that_has_only_joined_keeps_its_cluster(tmp_path: Path) -> None:
    with pytest.raises(NotFoundError):
        move_node(tmp_path / "old", tmp_path / "new")
    store_secret(tmp_path / "old", b"s" * 32)
    move_node(tmp_path / "old", tmp_path / "new")
    assert open_identity(tmp_path / "new").cluster_secret == b"s" * 32


@pytest.fixture
def unfinished(tmp_path: Path) -> tuple[Path, Path]:
    old, new = tmp_path / "old", tmp_path / "new"
    make_node(old)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(relocation, "_finish", lambda target, owner: None)
        move_node(old, new)
    return old, new


@pytest.mark.parametrize("flaw", ["no key", "node", pytest.param("owner", marks=[needs_root, pytest.mark.slow])])
def test_guards_against_deleting_for_a_suspicious_marker(unfinished: tuple[Path, Path], flaw: str) -> None:
    old, new = unfinished
    marker = old / "identity.key"
    if flaw == "no key":
        (new / "identity.moving").unlink()
    elif flaw == "node":
        marker.write_text(marker.read_text().replace('"node": "', '"node": "x'))
    else:
        os.chown(marker, 1000, 1000)
    with pytest.raises((RefusedError, ConfigError)):
        move_node(new, new)
    assert contents(old) == FILES


def test_guards_the_old_marker_of_an_unfinished_move(unfinished: tuple[Path, Path]) -> None:
    with pytest.raises(ConfigError, match="not finished") as refusal:
        refuse_if_moved(unfinished[0])
    assert "remove" not in str(refusal.value)


def test_guards_another_node_in_a_reused_destination(tmp_path: Path) -> None:
    make_node(tmp_path / "old")
    move_node(tmp_path / "old", tmp_path / "new")
    shutil.rmtree(tmp_path / "new")
    other = make_node(tmp_path / "new")
    with pytest.raises(ConfigError, match="is not there"):
        move_node(tmp_path / "old", tmp_path / "third")
    assert stored_id(tmp_path / "new") == other


@pytest.mark.parametrize("target", ["old", "new"])
@pytest.mark.parametrize("name", ["film.mkv", "photos/cat.jpg"])
def test_guards_the_users_files_in_the_data_folder(tmp_path: Path, target: str, name: str) -> None:
    make_node(tmp_path / "old")
    file = tmp_path / "old" / name
    file.parent.mkdir(exist_ok=True)
    file.touch()
    with pytest.raises(RefusedError, match=Path(name).parts[0]):
        move_node(tmp_path / "old", tmp_path / target, Owner(990, 990))
    assert file.stat().st_uid == os.geteuid()


@needs_root
@pytest.mark.slow
@pytest.mark.parametrize(("call", "target"), [("mkdir", "new"), ("chown", "old")])
def test_guards_against_a_folder_that_becomes_a_link(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, call: str, target: str
) -> None:
    for name in ("old", "other"):
        make_node(tmp_path / name)
    segments, real = tmp_path / "old/segments", getattr(os, call)

    def swap_after(path: Path, *arguments: Any, **options: Any) -> None:
        real(path, *arguments, **options)
        if Path(path).name == "segments":
            segments.rename(tmp_path / "aside")
            segments.symlink_to(tmp_path / "other/segments")

    monkeypatch.setattr(os, call, swap_after)
    with pytest.raises(LocalError, match="a link"):
        move_node(tmp_path / "old", tmp_path / target, Owner(990, 990))
    found = (tmp_path / "other/segments/000001.car").stat()
    assert (found.st_uid, found.st_nlink) == (0, 1)


def test_a_plugins_files_move_only_if_it_declares_them(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    old, new, declared = tmp_path / "old", tmp_path / "new", ["other.db"]
    monkeypatch.setattr(relocation, "load_plugins", lambda: SimpleNamespace(data_files=lambda: declared))
    make_node(old)
    (old / "tapes.db-wal").write_bytes(b"tapes")
    with pytest.raises(RefusedError, match=r"does not know: tapes\.db-wal"):
        move_node(old, new)
    declared.append("tapes.db*")
    move_node(old, new)
    assert ((new / "tapes.db-wal").read_bytes(), contents(new)) == (b"tapes", FILES)
    assert not (old / "tapes.db-wal").exists()

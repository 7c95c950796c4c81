"""Root's commands leave a stopped node's folder to its owner, and follow no link that the owner has put there."""

import os
import shutil
from contextlib import suppress

import pytest
from command_line.cli_process import Cli
from harness.privileges import NOBODY
from pools.spawned_node import SOURCE
from pools.spawned_pool import Pool

from ralnode.api import ConfigError, RefusedError
from ralnode.identity.data_dir import KEY_FILE, DataDir

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")


def give_away(folder):
    for path in (folder, *folder.rglob("*")):
        os.lchown(path, NOBODY, NOBODY)


def owners(folder):
    return {(path.lstat().st_uid, path.lstat().st_gid) for path in folder.rglob("*")}


@pytest.mark.slow
@pytest.mark.needs_plugin("backup")
def test_every_command_of_root_leaves_the_files_to_the_folders_owner():
    with Pool() as pool:
        nas = pool.machine("nas").start()
        nas.add("letter", b"Dear family")
        nas.stop()
        give_away(nas.data)
        for damaged in ("index.db", "segments/NODE", "segments/GENERATION"):
            (nas.data / damaged).unlink()
        backup = nas.folder / "backup.tar"
        for command in (["rebuild-index"], ["backup", "-o", backup], ["restore", backup, "--force"]):
            Cli([*SOURCE], nas.folder).ok("--config", nas.config, *command)
            assert owners(nas.data) == {(NOBODY, NOBODY)}, command


def test_a_command_that_fails_also_hands_over_what_an_earlier_one_has_left(tmp_path):
    (tmp_path / KEY_FILE).touch()
    give_away(tmp_path)
    (tmp_path / "segments").mkdir()
    (tmp_path / "segments/NODE").touch()
    with pytest.raises(KeyboardInterrupt), DataDir(tmp_path):
        raise KeyboardInterrupt
    assert owners(tmp_path) == {(NOBODY, NOBODY)}


@pytest.mark.parametrize("mode", [0o700, 0o777])
def test_a_folder_that_was_named_by_mistake_keeps_roots_files(tmp_path, mode):
    give_away(tmp_path)
    tmp_path.chmod(mode)
    (tmp_path / "secret").touch()
    for _ in range(2):
        with suppress(ConfigError), DataDir(tmp_path):
            pass
    assert [path.name for path in tmp_path.iterdir() if path.stat().st_uid == 0] == ["secret"]


def plant_symbolic_link(target, link):
    link.symlink_to(target)
    os.lchown(link, NOBODY, NOBODY)


@pytest.fixture
def places(tmp_path):
    folder, outside = tmp_path / "data", tmp_path / "outside"
    (folder / "segments").mkdir(parents=True)
    give_away(folder)
    outside.mkdir()
    (outside / "file").write_text("root's")
    return folder, outside


@pytest.mark.parametrize("plant", [plant_symbolic_link, os.link])
@pytest.mark.parametrize("name", ["lock", "reserve", "segments/NODE"])
def test_root_refuses_a_folder_with_a_planted_link(places, plant, name):
    folder, outside = places
    plant(outside / "file", folder / name)
    with pytest.raises(RefusedError, match=f"{folder / name} is a link"), DataDir(folder):
        pass
    assert ((outside / "file").read_text(), owners(outside)) == ("root's", {(0, 0)})


def test_links_that_appear_meanwhile_give_nothing_away(places):
    folder, outside = places
    with DataDir(folder):
        os.link(outside / "file", folder / "hard")
        plant_symbolic_link(outside / "file", folder / "soft")
        shutil.rmtree(folder / "segments")
        plant_symbolic_link(outside, folder / "segments")
    assert (outside.stat().st_uid, owners(outside)) == (0, {(0, 0)})


def test_a_link_that_root_has_made_is_accepted_and_stays_roots(places):
    folder, outside = places
    (folder / "elsewhere").symlink_to(outside)
    with DataDir(folder):
        pass
    assert ((folder / "elsewhere").lstat().st_uid, owners(outside)) == (0, {(0, 0)})

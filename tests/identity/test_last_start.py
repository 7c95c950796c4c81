"""A changed `data_dir` founds no new pool, while several nodes on one machine stay possible."""

from __future__ import annotations

import os
import shlex
import shutil
from pathlib import Path

import pytest

from ralnode.api import ConfigError
from ralnode.cli.main import main
from ralnode.core.config.effective import load
from ralnode.identity import last_start
from ralnode.identity.identity import open_identity

USUAL = ".config/ralnode/ralnode.toml"


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.setattr(last_start, "SYSTEM_DATA_DIR", tmp_path / "service")
    (tmp_path / USUAL).parent.mkdir(parents=True)
    return tmp_path


def start(home: Path, data_dir: str = "", file: str = USUAL, flag: str | None = None, **environ: str) -> bytes:
    (home / file).write_text(f'[node]\ndata_dir = "{home / data_dir}"' if data_dir else "")
    environ["HOME"] = str(home)
    config = load(environ, {"node.data_dir": flag}, home / file)
    last_start.check_data_dir(config, environ)
    node = open_identity(config.node.data_dir).id
    last_start.record_start(config, environ)
    return node


@pytest.mark.parametrize("file", [USUAL, "named.toml"])
@pytest.mark.parametrize(("before", "after"), [("", "disk 1"), ("disk 1", "disk 2"), ("disk 1", "")])
@pytest.mark.needs_plugin("install")
def test_a_changed_folder_is_refused_with_a_command_that_works(home: Path, file: str, before: str, after: str) -> None:
    me = start(home, before, file)
    with pytest.raises(ConfigError) as caught:
        start(home, after, file)
    assert main(shlex.split(str(caught.value).split("here: ralnode ")[1].split(". To start")[0])) == 0
    assert start(home, after, file) == me
    with pytest.raises(ConfigError, match="has moved"):
        start(home, before, file)


def test_a_node_of_a_release_without_records_is_noticed(home: Path) -> None:
    open_identity(home / ".local/share/ralnode")
    with pytest.raises(ConfigError, match="ralnode move-data"):
        start(home, "disk")
    open_identity(home / "state")
    with pytest.raises(ConfigError, match="sudo ralnode install"):
        start(home, "disk", STATE_DIRECTORY=str(home / "state"))


def test_named_folders_configurations_and_units_are_other_nodes(home: Path) -> None:
    me = start(home)
    others = {
        start(home, flag=str(home / "a")),
        start(home, RALNODE_DATA_DIR=str(home / "b")),
        start(home, "c", "c.toml"),
        start(home, STATE_DIRECTORY=str(home / "d")),
    }
    assert len(others - {me}) == 4
    assert start(home) == me


def test_a_folder_may_be_renamed_or_deleted_by_hand(home: Path) -> None:
    me = start(home, "a")
    (home / "a").rename(home / "b")
    assert start(home, "b") == me
    shutil.rmtree(home / "b")
    assert start(home, "c") != me


@pytest.mark.needs_plugin("install")
def test_a_disk_that_is_missing_after_a_move_founds_no_pool(home: Path) -> None:
    start(home, "a")
    assert main(["move-data", str(home / "a"), str(home / "b")]) == 0
    (home / "b").rename(home / "unmounted")
    with pytest.raises(ConfigError, match="not mounted"):
        start(home, "b")

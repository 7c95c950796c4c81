"""`--exclude` as people type it."""

from pathlib import Path

import pytest

from ralnode.api import UsageError
from ralnode.cli.exclude_checks import select_paths
from ralnode.cli.main import main


@pytest.fixture(autouse=True)
def _home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / "code/build").mkdir(parents=True)
    (tmp_path / "app/app").mkdir(parents=True)


@pytest.mark.parametrize("command", ["cid", pytest.param("watch add", marks=pytest.mark.needs_plugin("watch"))])
@pytest.mark.parametrize("pattern", ["./build", "code/build/", "./code/build", "~/code/build", "{}/code/build"])
def test_a_shell_path_is_refused_with_the_pattern_to_write(command, pattern, tmp_path, capsys):
    assert main(["--socket", "none", *command.split(), "code", "--exclude", pattern.format(tmp_path)]) == 64
    assert "Write --exclude /build." in capsys.readouterr().err


@pytest.mark.parametrize("folder", ["app", ".", ".."])
def test_gitignore_patterns_pass(folder):
    patterns = ["app", "app/x", "/build", "later/x", "**/x", "*", "!*.py", "~*", ""]
    assert select_paths(patterns, [Path(folder)]) == [Path(folder)]


def test_patterns_apply_to_what_the_shell_expanded(capsys):
    paths = list(map(Path, ["a.jpg", "a.tmp", "app", "code", "x/y"]))
    assert select_paths(["*.tmp", "app/", "x/y"], paths) == [Path("a.jpg"), Path("code")]
    assert "left out: a.tmp (excluded)" in capsys.readouterr().err
    with pytest.raises(UsageError, match="every path"):
        select_paths(["*.tmp"], [Path("a.tmp")])

"""`ralnode install` of the real executable in one file, into a tree: the folder it makes is a whole ralnode."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from tests.frozen.conftest import Frozen, FrozenNode
else:
    Frozen = FrozenNode = Any

pytestmark = pytest.mark.needs_plugin("install")
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root may install")


def run(program: Path, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
    environ = {"HOME": "/nonexistent", "PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LANG": "C.UTF-8"}
    return subprocess.run([program, *arguments], env=environ, capture_output=True, text=True, timeout=50, check=False)


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    """With the user in it, so that no tool is needed to make one."""
    etc = tmp_path / "tree/etc"
    etc.mkdir(parents=True)
    (etc / "passwd").write_text("ralnode:x:990:990::/var/lib/ralnode:/usr/sbin/nologin\n")
    (etc / "group").write_text("ralnode:x:990:\n")
    return tmp_path / "tree"


@pytest.mark.release(reason="CI covers this peripheral feature with shorter tests")
@needs_root
def test_the_folder_that_one_file_makes_runs_a_node(one_file: Path, tree: Path) -> None:
    done = run(one_file, "install", "--root", tree)
    assert done.returncode == 0, done
    program = tree / "opt/ralnode/ralnode"
    assert program.stat().st_size < one_file.stat().st_size / 2
    assert run(program, "version", "--json").stdout == run(one_file, "version", "--json").stdout
    plugins = [run(each, "plugins", "--json").stdout for each in (program, one_file)]
    assert plugins[0] == plugins[1]
    assert '"refused": []' in plugins[0]
    again = run(program, "install", "--root", tree)
    assert again.returncode == 0 and not re.search(r"^done: ", again.stdout, re.MULTILINE), again
    assert run(program, "uninstall", "--root", tree).returncode == 0
    assert not program.parent.exists()
    assert (tree / "etc/ralnode/ralnode.toml").exists()


@needs_root
def test_a_file_that_lies_beside_its_unpacked_folder_is_installed_as_a_folder_too(
    one_file: Path, tree: Path, tmp_path: Path
) -> None:
    """That is the case for /tmp/ralnode."""
    download = shutil.copy(one_file, tmp_path)
    done = run(Path("/usr/bin/env"), f"TMPDIR={tmp_path}", download, "install", "--root", tree)
    assert done.returncode == 0, done
    assert (tree / "opt/ralnode/ralnode").stat().st_size < one_file.stat().st_size / 2


def test_without_root_nothing_is_installed_and_the_remedy_is_printed(executable: Path) -> None:
    """As nobody, if we are root."""
    with tempfile.TemporaryDirectory(prefix="ral-", dir="/tmp") as folder:
        Path(folder).chmod(0o777)
        line: list[str | Path] = [executable, "install", "--root", folder]
        if os.geteuid() == 0:
            line = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", *line]
        done = subprocess.run(line, env={"PATH": "/usr/bin:/bin"}, capture_output=True, text=True, check=False)
        assert done.returncode == 77, done
        assert re.search(r"sudo /\S+/ralnode install --root", done.stderr)
        assert list(Path(folder).iterdir()) == []


def test_a_dry_run_prints_every_step_for_any_user(executable: Path, tree: Path) -> None:
    done = run(executable, "install", "--dry-run", "--root", tree)
    assert done.returncode == 0, done
    assert re.search(r"would copy ralnode \S+ \S+ to .*/opt/ralnode", done.stdout)
    assert not (tree / "opt").exists()


@needs_root
def test_data_is_purged_only_by_the_name_of_this_machine(executable: Path, tree: Path) -> None:
    run(executable, "install", "--root", tree)
    kept = tree / "var/lib/ralnode/blocks"
    kept.parent.mkdir(parents=True)
    kept.touch()
    for words in ([], ["--confirm", "another"]):
        assert run(executable, "uninstall", "--purge-data", "--root", tree, *words).returncode == 77
        assert kept.exists()
        assert (tree / "opt/ralnode/ralnode").exists()
    assert (
        run(executable, "uninstall", "--purge-data", "--root", tree, "--confirm", os.uname().nodename).returncode == 0
    )
    assert not kept.exists()


HOOK = "\nfrom ralnode.api import hookimpl\n@hookimpl\ndef provide_planner(): return None\n"
EARLIER_BUILD = "0.0.9 2026-01-01T00:00:00Z"
IN_NEW_BUILD = f"import os, sys\nif open(sys._MEIPASS + '/share/build').read() != {EARLIER_BUILD!r}: "


@pytest.fixture
def build_record(executable: Path, tree: Path) -> Path:
    """Install the executable into the tree as an earlier build, and return the file that names the installed build."""
    if run(Path("unshare"), "--mount", "--net", "true").returncode:
        pytest.skip("only a root who may make namespaces can check the plugins of a tree")
    assert run(executable, "install", "--root", tree).returncode == 0
    record = tree / "opt/ralnode/_internal/share/build"
    record.write_text(EARLIER_BUILD)
    return record


@pytest.mark.release(reason="CI covers this peripheral feature with shorter tests")
def test_an_upgrade_that_would_lose_a_plugin_changes_nothing(executable: Path, tree: Path, build_record: Path) -> None:
    plugin = tree / "etc/ralnode/plugins/ralnode_mine.py"
    plugin.touch()
    before = set(tree.rglob("*"))
    for fault, complaint in (("import gone", "No module named 'gone'"), ("os._exit(9)", "status 9")):
        plugin.write_text(IN_NEW_BUILD + fault + HOOK)
        done = run(executable, "install", "--root", tree)
        assert done.returncode == 77 and complaint in " ".join(done.stderr.split()), done
        assert build_record.read_text() == EARLIER_BUILD and set(tree.rglob("*")) == before


def test_an_upgrade_tries_plugins_without_rights_and_only_notes_one_that_never_loaded(
    executable: Path, tree: Path, build_record: Path
) -> None:
    plugins = tree / "etc/ralnode/plugins"
    (plugins / "ralnode_talker.py").write_text("print('{ hello')" + HOOK)
    (plugins / "ralnode_broken.py").write_text(
        "import os, socket\n"
        "raise ValueError(os.getuid(), os.getgroups(), os.path.exists('/home'), os.statvfs('/etc').f_flag & os.ST_RDONLY,"
        f" os.readlink('/proc/self/ns/net') == {str(Path('/proc/self/ns/net').readlink())!r})"
    )
    done = run(executable, "install", "--root", tree)
    assert done.returncode == 0 and "(990, [], False, 1, False)" in done.stdout and "talker" not in done.stdout, done
    assert build_record.read_text() != EARLIER_BUILD

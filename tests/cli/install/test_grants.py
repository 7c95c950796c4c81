"""The service gets to read a watched folder, nobody else gains anything, and all of it can be undone."""

import os
import subprocess

import pytest

from ralnode.cli.install import access, acl, datafolder
from ralnode.cli.install.grants import Service
from ralnode.cli.install.layout import Layout
from ralnode.node.add.tree import scan

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]


def test_access_is_read_only_covers_later_files_and_is_taken_back(tmp_path, monkeypatch):
    def may(right, name, uid=900, gid=900):
        return subprocess.run(["test", right, name], cwd=folder, user=uid, group=gid, extra_groups=[]).returncode == 0

    layout, folder = Layout(tmp_path), tmp_path / "home/100% mine"
    monkeypatch.setattr(access, "_HIDDEN", (str(tmp_path),))
    layout.config_dir.mkdir(parents=True)
    layout.at("/etc/passwd").write_text("ralnode:x:900:900::/:/bin/false\n")
    folder.mkdir(0o750, parents=True)
    (folder / ".ssh").mkdir(0o700)
    for name in ("private", "../outside", ".ssh/key"):
        (folder / name).touch(0o600)
    (folder / "link").symlink_to("../outside")
    service = Service(layout, layout.config)
    assert service.grant(folder) == []
    (folder / "later").touch()
    (folder / "later private").touch(0o600)
    assert may("-r", "private") and may("-r", "later")
    assert not (may("-w", "private") or may("-w", ".") or may("-r", "link") or may("-r", ".ssh/key"))
    service.grant(folder)
    assert may("-r", "later private") and not may("-r", "later private", 901, 0)

    service.update_sandbox()
    (drop_in,) = datafolder.made(layout)
    assert f'BindReadOnlyPaths="-{tmp_path}/home/100%% mine"' in drop_in.read_text()
    assert [step.is_done() for _, step in datafolder.steps(layout)] == [True], "install keeps it"

    assert service.revoke(folder) == []
    service.update_sandbox()
    assert not datafolder.made(layout) and not may("-r", "later")
    assert not any("acl" in name for each in (folder, *folder.iterdir()) for name in os.listxattr(each))
    assert (folder / "private").stat().st_mode & 0o777 == 0o600


def test_a_private_file_is_stored_as_private_after_a_grant(tmp_path):
    tmp_path.chmod(0o700)
    (tmp_path / "diary").touch(0o600)
    (tmp_path / "shared").touch(0o640)
    acl.grant_tree(tmp_path, 900)
    assert (tmp_path / "diary").stat().st_mode & 0o777 == 0o640
    assert [item.mode for item in scan(tmp_path, hidden=False)] == [0o700, 0o600, 0o640]


@pytest.mark.parametrize(
    ("name", "text"), [("ssh_host_key", "-----BEGIN OPENSSH PRIVATE KEY-----\n"), (".pgpass", "*"), (".netrc", "*")]
)
def test_keys_keep_the_mode_that_their_programs_demand(tmp_path, name, text):
    (tmp_path / name).touch(0o600)
    (tmp_path / name).write_text(text)
    acl.grant_tree(tmp_path, 900)
    assert (tmp_path / name).stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize("mode", [0o777, 0o1777, 0o1775])
def test_new_files_in_a_shared_folder_are_not_writable_by_others(tmp_path, mode):
    tmp_path.chmod(mode)
    acl.grant_tree(tmp_path, 900)
    (tmp_path / "later").touch()
    assert (tmp_path / "later").stat().st_mode & 0o777 == 0o644
    assert tmp_path.stat().st_mode & 0o7777 == mode


def test_access_that_a_key_folder_has_inherited_is_taken_back(tmp_path):
    acl.grant_tree(tmp_path, 900)
    (tmp_path / ".ssh").mkdir()
    acl.revoke_tree(tmp_path, 900)
    assert not any("acl" in name for name in os.listxattr(tmp_path / ".ssh"))

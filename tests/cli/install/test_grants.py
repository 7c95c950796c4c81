"""The service gets to read a watched folder, nobody else gains anything, and all of it can be undone."""

import os
import subprocess

import pytest

from ralnode.cli.install import access, datafolder
from ralnode.cli.install.grants import Service
from ralnode.cli.install.layout import Layout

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

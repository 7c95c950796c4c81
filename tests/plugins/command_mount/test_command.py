"""The choices and refusals of `ralnode mount` that need no mounted file system."""

from pathlib import Path

import pytest
from mounting.mounts import needs_fuse

from ralnode.api import LocalError, NotFoundError, RefusedError, UnavailableError
from ralnode.cli.main import main
from ralnode_command_mount.command import _reason_against_node
from ralnode_command_mount.fuse import device
from ralnode_command_mount.rclone.session import key_name
from ralnode_command_mount.rclone.settings import reason_for_rclone
from ralnode_command_mount.unit import quoted


@pytest.mark.parametrize(
    "name",
    ["UID", "UMASK", "CONFIG", "CONFIG_PASS", "CONFIG_WORK_TYPE", "S3_REGION", "DRIVE_SCOPE", "PROGRESS", "FAST_LIST"],
)
def test_a_setting_for_other_uses_of_rclone_does_not_force_the_fallback(name):
    assert reason_for_rclone({f"RCLONE_{name}": "1", "EXCLUDE": "1"}) == ""


@pytest.mark.parametrize(
    "name",
    ["EXCLUDE", "FILTER_FROM", "MAX_AGE", "READ_ONLY", "DIR_PERMS", "WEBDAV_URL", "CONFIG_RALNODE_URL", "S3X", "NEW"],
)
def test_a_setting_that_may_concern_the_mount_forces_the_fallback(name):
    assert reason_for_rclone({f"RCLONE_{name}": "1", "RCLONE_UID": "1"}) == f"RCLONE_{name} is set"


def test_only_an_older_node_gets_the_fallback_and_a_broken_one_is_named():
    class Node:
        def __init__(self, why):
            self.why = why

        def post(self, *_):
            raise NotFoundError(f"the node does not know POST /v1/mount; {self.why}")

    assert "earlier release" in _reason_against_node(Node("is it older than this command?"))
    with pytest.raises(UnavailableError, match="serve a mount: the plugin mount was refused: no module"):
        _reason_against_node(Node("the plugin mount was refused: no module"))


@pytest.mark.parametrize(
    ("flags", "said"),
    [([], "RCLONE_EXCLUDE is set, so this needs rclone"), (["--shared"], "cannot honour --shared")],
    ids=["no rclone", "shared"],
)
def test_the_fallback_refuses_what_it_cannot_do(flags, said, tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("RCLONE_EXCLUDE", "private")
    monkeypatch.setattr("shutil.which", {"fusermount3": "fusermount3"}.get)
    monkeypatch.setattr("os.geteuid", lambda: 0)
    assert main(["--socket", "none", "mount", str(tmp_path / "pool"), *flags]) != 0
    assert said in " ".join(capsys.readouterr().err.split()) and not (tmp_path / "pool").exists()


def test_a_missing_fuse3_is_named_with_its_package(monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(UnavailableError, match="sudo apt install fuse3"):
        device.fusermount()


@pytest.mark.slow
@needs_fuse
def test_a_folder_in_use_is_left_alone(tmp_path):
    (tmp_path / "file").touch()
    with pytest.raises(RefusedError, match="choose an empty folder"):
        device.prepare_mount_point(tmp_path)
    with pytest.raises(LocalError):
        device.prepare_mount_point(tmp_path / "file")


@pytest.mark.parametrize(
    ("word", "expected"),
    [
        ("/mnt/pool", "/mnt/pool"),
        ("my photos", '"my photos"'),
        ('a"b', '"a\\"b"'),
        ("50%$x", "50%%$$x"),
        ("a\\", '"a\\\\"'),
    ],
)
def test_units_name_any_folder(word, expected):
    assert quoted(word) == expected


def test_each_folder_has_a_key_of_its_own():
    folders = ["/mnt/a-b", "/mnt/a/b", "/mnt/фото", "/mnt/кино", "/mnt/" + "a" * 90, "/mnt/" + "a" * 91]
    names = {key_name(Path(each)) for each in folders}
    assert len(names) == len(folders)
    assert max(map(len, names)) <= 64


@pytest.mark.parametrize("has_profile", [True, False])
def test_a_refusal_names_apparmor_where_that_confines_fusermount(has_profile, tmp_path, monkeypatch):
    program = tmp_path / "fusermount3"
    program.write_text("#!/bin/sh\necho 'fusermount3: mount failed: Permission denied' >&2; exit 1\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(device, "_APPARMOR_PROFILE", program if has_profile else tmp_path / "none")
    with pytest.raises(LocalError, match="Permission denied") as raised:
        device.mount(tmp_path, [])
    assert ("AppArmor" in str(raised.value)) == has_profile

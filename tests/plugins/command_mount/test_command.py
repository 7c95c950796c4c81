"""The choices and refusals of `ralnode mount` and of commands that meet a mount."""

from unittest.mock import Mock

import pytest
from mounting.mounts import Mount, needs_fuse

from ralnode.api import LocalError, NotFoundError, RefusedError, UnavailableError
from ralnode.cli.system import find_fusermount
from ralnode_command_mount.command import _find_socket
from ralnode_command_mount.fuse import device
from ralnode_command_mount.unit import quoted


def test_a_node_that_serves_no_mounts_is_named_with_its_reason():
    node = Mock(post=Mock(side_effect=NotFoundError("the plugin mount was refused: no module")))
    with pytest.raises(UnavailableError, match=r"cannot serve a mount.*the plugin mount was refused: no module"):
        _find_socket(node)


def test_a_missing_fuse3_is_named_with_its_package(monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(UnavailableError, match="sudo apt install fuse3"):
        find_fusermount()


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


@pytest.mark.release
@needs_fuse
def test_node_may_name_only_this_machine(home):
    attic = home.here.node
    done = attic.attempt("mount", attic.folder / "other", "--node", "cellar")
    assert done.returncode and b"leave --node out" in done.stderr and not (attic.folder / "other").exists()
    with Mount(attic, "--node", "attic", name="own") as mount:
        assert (mount / ".snapshots").is_dir()


@pytest.mark.release
@needs_fuse
def test_moving_a_file_from_the_mount_into_the_pool_does_not_delete_it(home):
    nas = home.here.node
    nas.add("only copy", b"precious", "--copies", "1")
    with Mount(nas, name="native") as mount:
        done = nas.attempt("add", "--move", "--copies", "1", mount / "only copy")
        assert b"may be the pool itself" in b" ".join((done.stdout + done.stderr).split())
    assert nas.read("only copy") == b"precious"

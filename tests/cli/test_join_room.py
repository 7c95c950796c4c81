"""`ralnode join` says where the node keeps its data and how much it shares, and checks the capacity that it is given."""

import shutil

import pytest

from ralnode.cli import systemd_service
from ralnode.cli.main import main
from ralnode.identity.data_dir import DataDir
from ralnode.identity.join_code import JoinCode
from ralnode.node import join_command
from ralnode.util.quantities import format_size

CODE = JoinCode(bytes(range(32)), ()).encode()


@pytest.fixture
def folder(tmp_path, monkeypatch):
    """Return the data folder of the commands that run in this process."""
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("RALNODE_DATA_DIR", str(tmp_path / "data"))
    monkeypatch.setenv("RALNODE_SOCKET", str(tmp_path / "none"))
    return tmp_path / "data"


def printed(capsys):
    return " ".join(capsys.readouterr().out.split())


@pytest.mark.parametrize("size", ["5MB", "0GB"])
def test_a_capacity_that_is_too_small_is_refused_before_the_join(folder, capsys, size):
    assert main(["join", CODE, "--capacity", size]) == 77
    assert "Choose at least 10.0 MB" in " ".join(capsys.readouterr().err.split())
    assert not folder.exists()


def test_the_option_wins_over_the_configured_capacity_of_a_node_that_has_never_run(folder, monkeypatch):
    monkeypatch.setenv("RALNODE_CAPACITY", "50MB")
    assert main(["join", CODE, "--capacity", "70MB"]) == 0
    with DataDir(folder) as data:
        assert data.wanted_capacity(50_000_000) == 70_000_000


@pytest.mark.parametrize("floor", ["1MB", "900000TB"])
def test_a_disk_without_room_above_the_floor_gets_that_setting_named(folder, capsys, monkeypatch, floor):
    monkeypatch.setenv("RALNODE_DISK_FLOOR", floor)
    assert main(["join", CODE]) == 0
    assert ("less free space than the setting `disk_floor`" in printed(capsys)) == (floor != "1MB")


@pytest.mark.parametrize(("size", "fits"), [("20MB", True), ("900000TB", False)])
def test_a_node_that_has_not_started_gets_the_free_space_of_its_disk_named(folder, capsys, size, fits):
    assert main(["join", CODE, "--capacity", size]) == 0
    text = printed(capsys)
    assert "will keep its data in" in text and "left for it" in text
    assert ("only as much as fits" in text) != fits


@pytest.mark.slow
def test_a_service_that_got_less_than_was_asked_for_says_so(new_node, folder, monkeypatch, capsys):
    node = new_node("--name", "attic")
    code = node.ask("invite")["code"]
    node.end()
    data = node.folder / "data"
    monkeypatch.setenv("RALNODE_DATA_DIR", str(data))
    monkeypatch.delenv("RALNODE_SOCKET")
    monkeypatch.setattr(join_command, "node_client", lambda _ctx: node.client)
    monkeypatch.setattr(systemd_service, "start", lambda _environ: bool(node.start()))
    assert main(["join", code, "--capacity", "900000TB"]) == 0
    text, got_bytes = printed(capsys), node.ask("capacity")["capacity_bytes"]
    assert got_bytes < shutil.disk_usage(data).total
    assert f"shares {format_size(got_bytes)}" in text
    assert f"Of the {format_size(9 * 10**17)} that were asked for" in text and "data_dir" in text

    room = node.cli.ok("join", code, "--capacity", "80MB", "--json").json["room"]
    assert (room["data_dir"], room["capacity_bytes"], room["wanted_bytes"]) == (str(data), 80_000_000, 80_000_000)


@pytest.mark.parametrize("is_laptop", [False, True])
def test_only_a_laptop_is_told_that_it_can_erase_everything_although_it_keeps_no_copies(folder, capsys, is_laptop):
    options = ["--no-storage"] if is_laptop else []
    assert main(["join", CODE, *options]) == 0
    warning = "A laptop keeps no copies for others. Like every member, this machine can read and erase everything"
    assert (warning in printed(capsys)) == is_laptop

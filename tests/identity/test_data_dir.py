"""What survives a restart, and who may use a data directory."""

import json
import os
from pathlib import Path

import pytest

from ralnode.api import Address, ConfigError, LocalError, UnavailableError
from ralnode.identity.data_dir import BOOT_FILE, LOCK_FILE, NODE_FILE, RESERVE_FILE, DataDir

MB = 10**6


def test_it_is_made_for_its_owner_alone(tmp_path: Path) -> None:
    with DataDir(tmp_path / "a" / "b"):
        assert (tmp_path / "a" / "b").stat().st_mode & 0o777 == 0o700


def test_a_second_node_is_refused_and_the_first_is_named(tmp_path: Path) -> None:
    with DataDir(tmp_path), pytest.raises(UnavailableError, match=rf"process {os.getpid()}\) uses it") as caught:
        DataDir(tmp_path).__enter__()
    assert caught.value.exit_code == 69
    with DataDir(tmp_path):
        pass


def test_a_directory_that_cannot_be_used_says_what_to_do(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(LocalError, match="set \\[node\\] data_dir"):
        DataDir(tmp_path / "file").__enter__()


def test_a_full_disk_is_a_plain_sentence(tmp_path: Path) -> None:
    (tmp_path / LOCK_FILE).symlink_to("/dev/full")
    with pytest.raises(LocalError, match=r"No space left on device\. Nothing was changed\. Make room") as caught:
        DataDir(tmp_path).__enter__()
    assert caught.value.exit_code == 74


def test_a_directory_that_every_user_may_write_to_is_refused(tmp_path: Path) -> None:
    tmp_path.chmod(0o777)
    with pytest.raises(ConfigError, match=f"mode 0777.*chmod o-w {tmp_path}$") as caught:
        DataDir(tmp_path).__enter__()
    assert caught.value.exit_code == 78
    assert not list(tmp_path.iterdir())
    tmp_path.chmod(0o755)
    with DataDir(tmp_path):
        pass


def test_the_boot_nonce_grows_even_when_the_clock_goes_back_or_the_file_is_lost(tmp_path: Path) -> None:
    nonces = []
    for _ in range(3):
        with DataDir(tmp_path) as data:
            nonces.append(data.next_boot_nonce())
    (tmp_path / BOOT_FILE).write_text(str(2**60))
    with DataDir(tmp_path) as data:
        nonces.append(data.next_boot_nonce())
    assert nonces == sorted(set(nonces))
    assert nonces[3] == 2**60 + 1
    for damaged in ("", "x" * 30, str(2**63), "9" * 19):
        (tmp_path / BOOT_FILE).write_text(damaged)
        with DataDir(tmp_path) as data:
            assert nonces[0] < data.next_boot_nonce() < 2**60, "the clock is its floor"


def test_a_boot_nonce_needs_no_room_on_the_disk(tmp_path: Path) -> None:
    """On a full one a file can be written over in place, and neither grow nor be replaced."""
    found = []
    for _ in range(2):
        with DataDir(tmp_path) as data:
            nonce = data.next_boot_nonce()
        assert json.loads((tmp_path / BOOT_FILE).read_text()) == nonce
        found.append((tmp_path / BOOT_FILE).stat())
    assert (found[0].st_ino, found[0].st_size) == (found[1].st_ino, found[1].st_size)


def test_room_for_the_next_start_is_kept_while_no_node_runs(tmp_path: Path) -> None:
    reserve = tmp_path / RESERVE_FILE
    for _ in range(2):
        with DataDir(tmp_path):
            assert not reserve.exists()
            with pytest.raises(UnavailableError):
                DataDir(tmp_path).__enter__()
            assert not reserve.exists()
        assert reserve.stat().st_blocks * 512 >= 32 * 1024


def test_a_configured_capacity_wins_when_it_is_new_and_a_command_until_then(tmp_path: Path) -> None:
    def start(configured: int | None) -> int | None:
        with DataDir(tmp_path) as data:
            return data.wanted_capacity(configured)

    assert start(None) is None
    assert start(100 * MB) == 100 * MB
    with DataDir(tmp_path) as data:
        data.declare_capacity(70 * MB)
    assert start(100 * MB) == 70 * MB, "the owner's command is newer than the file"
    assert start(120 * MB) == 120 * MB
    assert start(None) == 120 * MB


BAD = (-1, 0.5, 2**63, 2**70, "much", None, [], {}, [["a", 2**70]], [["a"]], [5], True)


@pytest.mark.parametrize("name", ["capacity_bytes", "configured_bytes", "draining", "hints"])
def test_no_stored_value_keeps_a_node_from_starting(name: str, tmp_path: Path) -> None:
    with DataDir(tmp_path) as data:
        data.next_boot_nonce(), data.wanted_capacity(100 * MB), data.declare_draining(False)
        data.remember_hints([Address("a", 1)])
    sound = json.loads((tmp_path / NODE_FILE).read_text())
    assert name in sound
    for value in BAD:
        (tmp_path / NODE_FILE).write_text(json.dumps({**sound, name: value}))
        with DataDir(tmp_path) as data:
            assert 0 < data.next_boot_nonce() < 2**63
            assert data.wanted_capacity(100 * MB) == 100 * MB
            assert data.is_draining() in (False, True) and data.hints() in ([], [Address("a", 1)])
            assert all(name in note for note in data.notes)
            assert data.notes or name == "configured_bytes" or value == [] or value is True


def test_addresses_are_remembered_latest_first_without_repeats(tmp_path: Path) -> None:
    one, two = Address("a", 1), Address("fd00::1", 2)
    with DataDir(tmp_path) as data:
        data.remember_hints([one])
        data.remember_hints([two, one])
    with DataDir(tmp_path) as data:
        assert data.hints() == [two, one]
        data.remember_hints([Address("h", port) for port in range(1, 100)])
        assert len(data.hints()) == 64


@pytest.mark.parametrize("text", ["", "{", "[1]", "\x00", None])
def test_a_lost_or_damaged_file_stops_no_start(text: str | None, tmp_path: Path) -> None:
    with DataDir(tmp_path) as data:
        assert data.is_first_start
        data.declare_capacity(100 * MB)
        data.next_boot_nonce()
    (tmp_path / NODE_FILE).unlink() if text is None else (tmp_path / NODE_FILE).write_text(text)
    with DataDir(tmp_path) as data:
        assert not data.is_first_start, "so that nobody takes half of the disk for what its owner wants"
        assert data.wanted_capacity(None) is None
        assert text is None or "is damaged and not used" in data.notes[0]
        assert data.wanted_capacity(150 * MB) == 150 * MB, "as configured"

"""What the demo's nodes are given: their environment, their room."""

from pathlib import Path

import pytest

from ralnode.identity.data_dir_record import DataDirRecord
from ralnode_command_demo.processes import COPIES, OWN_BYTES, SPARE, _environment, capacities


def test_the_nodes_note_nothing_outside_of_their_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STATE_DIRECTORY", "/var/lib/ralnode")
    monkeypatch.setenv("RALNODE_CAPACITY", "1GB")
    found = _environment(tmp_path)
    assert "RALNODE_CAPACITY" not in found
    assert DataDirRecord.of(tmp_path / "data", found)._place == tmp_path / "ralnode"


@pytest.mark.parametrize("node_count", range(3, 21))
@pytest.mark.parametrize("data_bytes", [0, 10_000_000, 300_000_000])
def test_whichever_node_is_lost_the_rest_has_room_for_two_copies(node_count: int, data_bytes: int) -> None:
    given = capacities(node_count, data_bytes)
    assert len(set(given)) == node_count, "no two give the same"
    for lost in range(node_count):
        rest = [size - OWN_BYTES for place, size in enumerate(given) if place != lost]
        whole = data_bytes * SPARE
        assert sum(min(size, whole) for size in rest) >= COPIES * whole - node_count

"""What commands that change a node's data do for the service of this machine."""

from __future__ import annotations

from pathlib import Path

import pytest
from harness.privileges import as_plain_user

from ralnode.cli import systemd_service


def test_another_node_than_the_services_is_left_to_its_owner() -> None:
    for name in ("RALNODE_CONFIG", "RALNODE_DATA_DIR", "RALNODE_SOCKET"):
        assert not systemd_service.start({name: "/somewhere/else"})


def test_where_no_systemd_runs_nothing_is_started(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(systemd_service, "_SYSTEMD_RUNS", tmp_path / "none")
    assert not systemd_service.start({})


def test_a_plain_user_starts_no_service(monkeypatch: pytest.MonkeyPatch) -> None:
    with as_plain_user() as folder:
        monkeypatch.setattr(systemd_service, "_SYSTEMD_RUNS", folder)
        monkeypatch.setattr(systemd_service.system, "systemctl", lambda *_: pytest.fail("systemctl was called"))
        assert not systemd_service.start({})

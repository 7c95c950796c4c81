"""What commands that change a node's data do for the service of this machine."""

from __future__ import annotations

import os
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


@pytest.mark.slow
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_what_root_writes_belongs_to_the_services_user_afterwards(tmp_path: Path) -> None:
    (tmp_path / "cluster.secret").write_bytes(bytes(32))
    outside = tmp_path.parent / "outside"
    outside.touch()
    (tmp_path / "link").symlink_to(outside)
    os.chown(tmp_path, 65534, 65534)
    systemd_service.chown_to_folder_owner(tmp_path)
    assert (tmp_path / "cluster.secret").stat().st_uid == 65534
    assert outside.stat().st_uid == 0


def test_a_plain_user_starts_no_service_and_gives_nothing_away(monkeypatch: pytest.MonkeyPatch) -> None:
    with as_plain_user() as folder:
        monkeypatch.setattr(systemd_service, "_SYSTEMD_RUNS", folder)
        monkeypatch.setattr(systemd_service.system, "systemctl", lambda *_: pytest.fail("systemctl was called"))
        assert not systemd_service.start({})
        folder.chmod(0)  # so that even a look at its files would fail
        systemd_service.chown_to_folder_owner(folder)

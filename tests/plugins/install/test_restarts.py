"""What `install` says about the pool after an upgrade. tests/system/scenarios/installing.sh restarts real services."""

import sys
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from ralnode.api import Health, Liveness, UnavailableError
from ralnode.cli.client import NodeClient
from ralnode.internal.system.layout import Layout
from ralnode.internal.system.units import program_for_units
from ralnode_install import restarts


@pytest.mark.parametrize(("versions", "is_mixed"), [(["0.7.0", "0.6.0"], True), (["0.7.0", "0.7.0", ""], False)])
def test_an_upgrade_is_under_way_while_the_machines_run_different_releases(monkeypatch, tmp_path, versions, is_mixed):
    status = SimpleNamespace(nodes=[SimpleNamespace(version=each) for each in versions])
    monkeypatch.setattr(NodeClient, "ask", Mock(side_effect=[status, UnavailableError("no node is running")]))
    assert restarts.has_mixed_releases(Layout(tmp_path)) == is_mixed
    assert not restarts.has_mixed_releases(Layout(tmp_path))


def test_a_pool_that_is_not_ready_for_the_next_upgrade_names_its_offline_machine(monkeypatch, tmp_path):
    states = {"attic": Liveness.ALIVE, "garage": Liveness.DEAD, "shed": Liveness.LEFT}
    nodes = [SimpleNamespace(name=name, host=name, liveness=state) for name, state in states.items()]
    status = SimpleNamespace(nodes=nodes, storing_nodes=nodes, health=Health.AT_RISK, sentence="Copying 5 folders.")
    monkeypatch.setattr(NodeClient, "ask", Mock(return_value=status))
    monkeypatch.setattr(restarts, "_RECOVERY_SECONDS_MAX", 0)
    assert "Start garage and shed, and continue once" in restarts.wait_for_pool(Layout(tmp_path))


@pytest.mark.parametrize("installed", ["opt/ralnode/ralnode", "usr/lib/ralnode/ralnode"])
def test_a_unit_names_the_installed_program_and_never_the_download_that_writes_it(monkeypatch, tmp_path, installed):
    layout = Layout(tmp_path)
    monkeypatch.setattr(sys, "frozen", True, raising=False)
    monkeypatch.setattr(sys, "executable", "/home/owner/ralnode")
    assert program_for_units(layout) == ["/home/owner/ralnode"]
    (tmp_path / installed).parent.mkdir(parents=True)
    (tmp_path / installed).touch()
    assert program_for_units(layout) == [str(tmp_path / installed)]

"""Stopping the nodes' units, as `uninstall` and `install --new-node` do."""

from subprocess import CompletedProcess

import pytest

from ralnode.cli import system
from ralnode_install import node_units


@pytest.mark.parametrize("state", ["enabled", "disabled"])
def test_the_service_is_stopped_whether_or_not_it_starts_at_boot(monkeypatch, state):
    disabled = []

    def systemctl(line, **_options):
        verb = line[1]
        if verb == "list-unit-files" and f"--state={state}" not in line:
            return CompletedProcess(line, 1, "", "")  # systemctl fails if no unit file matches
        if verb == "disable":
            disabled.extend(line[2:])
        return CompletedProcess(line, 0, state if verb == "show" else "ralnode.service loaded", "")

    monkeypatch.setattr(system, "run", systemctl)
    assert ("ralnode.service" in node_units.enabled()) == (state == "enabled")
    node_units.stop_for_good()
    assert "ralnode.service" in disabled
